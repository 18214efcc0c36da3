//! The exhaustive types of release 0.3.0, which [`current`] supersedes. They never change.

mod envelope;
mod features;
mod outcome;
#[cfg(test)]
mod tests;

pub use envelope::{Envelope, Numbered, Proposal};
pub use features::{Feature, FeatureV2};
pub use outcome::{DeleteResult, Deletions};

pub use crate::commands::command::released::Command;
use crate::key_part::{KeyError, KeyPart, KeyReader};
pub use crate::keys::table::released::Table;
pub use crate::outcome::released::Outcome;
pub use crate::rejection::released::Rejection;
use crate::{BlobAttempt, current};

impl Command {
    /// The name in metrics, logs and rejections.
    pub const fn name(&self) -> &'static str {
        self.variant_name()
    }

    /// See [`current::Command::attempts`].
    pub fn attempts(&self) -> Vec<BlobAttempt> {
        current::Command::from(self.clone()).attempts()
    }
}

impl Table {
    /// The name in documentation, metrics and reports.
    pub const fn name(self) -> &'static str {
        match current::Table::from_number(self.number()) {
            Some(table) => table.name(),
            None => unreachable!(),
        }
    }
}

impl KeyPart for Table {
    fn write(&self, out: &mut Vec<u8>) {
        current::Table::from(*self).write(out);
    }

    fn read(reader: &mut KeyReader<'_>) -> Result<Self, KeyError> {
        let table = current::Table::read(reader)?;
        table.released().ok_or(KeyError::Range(table.number().into()))
    }
}
