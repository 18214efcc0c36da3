//! The types that grow with each feature level.
//!
//! Release 0.3.0 published exhaustive types of the same names. Those keep their paths and variants, have the same
//! encoding, and convert into these with `From`.
//!
//! Released records cannot grow either: store new data in a new row, and send it in a new command.

pub use crate::commands::command::Command;
#[doc(hidden)]
pub use crate::commands::command::{Batch, Mirror};
pub use crate::commands::envelope::{Envelope, Numbered, Proposal};
pub use crate::feature_level::feature::Feature;
pub use crate::keys::row::{OutcomeKey, PersonKey, RevisionKey, Row};
pub use crate::keys::table::Table;
pub use crate::outcome::{DeleteResult, Deletions, Outcome};
pub use crate::records::document_kind::DocumentKind;
pub use crate::rejection::Rejection;
