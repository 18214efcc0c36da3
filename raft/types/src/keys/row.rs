//! The key trait that covers all tables, and the keys that the released trait cannot describe.

use bytes::Bytes;

use super::table::Table;
use super::{KeyError, KeyPart, KeyReader, RowKey};
use crate::PrincipalName;
use crate::Record;
use crate::ids::SessionId;
use crate::outcome::Outcome;
use crate::records::{PersonRecord, RevisionRecord};

/// The key of a row in any table. Every [`RowKey`] is one.
pub trait Row: Sized {
    /// The row's value.
    type Record: Record;

    /// The table of the row.
    fn table() -> Table;

    /// The whole key.
    fn encode_key(&self) -> Bytes;

    /// Reads a whole key back.
    fn decode_key(key: &[u8]) -> Result<Self, KeyError>;
}

impl<K: RowKey> Row for K {
    type Record = K::Record;

    fn table() -> Table {
        K::TABLE.into()
    }

    fn encode_key(&self) -> Bytes {
        self.to_bytes()
    }

    fn decode_key(key: &[u8]) -> Result<Self, KeyError> {
        Self::parse(key)
    }
}

/// Declares a key as `Name in Table { components } holds Record`. A key's layout never changes, so it is exhaustive.
macro_rules! row {
    (
        $(#[$meta:meta])*
        $name:ident in $table:ident { $( $(#[$part_meta:meta])* $part:ident: $type:ty, )* } holds $record:ty
    ) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name { $( $(#[$part_meta])* pub $part: $type, )* }

        impl Row for $name {
            type Record = $record;

            fn table() -> Table {
                Table::$table
            }

            fn encode_key(&self) -> Bytes {
                let mut out = Vec::with_capacity(1 + size_of::<Self>());
                Table::$table.write(&mut out);
                $( self.$part.write(&mut out); )*
                out.into()
            }

            fn decode_key(key: &[u8]) -> Result<Self, KeyError> {
                let mut reader = KeyReader::new(key);
                if reader.byte()? != Table::$table.number() {
                    return Err(KeyError::Table);
                }
                let decoded = Self { $( $part: KeyPart::read(&mut reader)?, )* };
                reader.end()?;
                Ok(decoded)
            }
        }
    };
}

pub(crate) use row;

row! {
    /// The outcome of a command whose sequence number is not settled.
    OutcomeKey in Outcomes {
        /// The session.
        session: SessionId,
        /// The sequence number.
        seq: u64,
    } holds Outcome
}

row! {
    /// The last entry that changed a small table.
    RevisionKey in Revisions {
        /// The table.
        table: Table,
    } holds RevisionRecord
}

row! {
    /// A person who has signed on.
    PersonKey in People {
        /// The user name, which is derived from the issuer and the subject.
        name: PrincipalName,
    }
    holds PersonRecord
}
