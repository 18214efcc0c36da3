//! The trait of all keys, and the macro that declares most of them.

use bytes::Bytes;

use super::{KeyError, KeyReader, Table};
use crate::codec::Record;

/// The key of a row of one table.
pub trait RowKey: Sized {
    /// The table that the row stands in.
    const TABLE: Table;

    /// The value of the row.
    type Record: Record;

    /// Appends the components, without the table.
    fn write_components(&self, out: &mut Vec<u8>);

    /// Reads the components back; the caller checks that nothing follows.
    fn read_components(reader: &mut KeyReader<'_>) -> Result<Self, KeyError>;

    /// The whole key.
    fn to_bytes(&self) -> Bytes {
        // The longest fixed layout is 41 bytes; object keys are mostly shorter than this too.
        let mut out = Vec::with_capacity(96);
        out.push(Self::TABLE.number());
        self.write_components(&mut out);
        Bytes::from(out)
    }

    /// Reads a whole key back.
    fn parse(key: &[u8]) -> Result<Self, KeyError> {
        let mut reader = KeyReader::new(key);
        if reader.byte()? != Self::TABLE.number() {
            return Err(KeyError::Table);
        }
        let parsed = Self::read_components(&mut reader)?;
        reader.end()?;
        Ok(parsed)
    }
}

/// Declares a key as `Name in Table { components } holds Record`.
macro_rules! row_key {
    (
        $(#[$meta:meta])*
        $name:ident in $table:ident { $( $(#[$part_meta:meta])* $part:ident: $type:ty, )* } holds $record:ty
    ) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name { $( $(#[$part_meta])* pub $part: $type, )* }

        #[allow(unused_variables, reason = "a table of one row has no components")]
        impl $crate::keys::RowKey for $name {
            const TABLE: $crate::keys::Table = $crate::keys::Table::$table;

            type Record = $record;

            fn write_components(&self, out: &mut Vec<u8>) {
                $( $crate::keys::KeyPart::write(&self.$part, out); )*
            }

            fn read_components(
                reader: &mut $crate::keys::KeyReader<'_>,
            ) -> Result<Self, $crate::keys::KeyError> {
                Ok(Self { $( $part: $crate::keys::KeyPart::read(reader)?, )* })
            }
        }
    };
}

pub(crate) use row_key;
