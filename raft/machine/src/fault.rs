use raft_types::keys::{KeyError, Table};
use raft_types::{DecodeError, UnknownLevel};
use thiserror::Error;

use crate::port::StorageFault;

/// The state could not be read. Not an answer: the node that meets this stops, or fails the request.
#[derive(Debug, Error)]
pub enum Fault {
    /// The store failed.
    #[error(transparent)]
    Storage(#[from] StorageFault),
    /// A row is not what its table holds: the state is damaged, or of a later version.
    #[error("corrupt row in table {}", table.name())]
    Row {
        /// The table.
        table: Table,
        /// What is wrong with the value.
        source: DecodeError,
    },
    /// A key does not have the layout of its table.
    #[error("corrupt key in table {}", table.name())]
    Key {
        /// The table.
        table: Table,
        /// What is wrong with the key.
        source: KeyError,
    },
    /// A row refers to another one that does not stand.
    #[error("row {id} not found in table {}", table.name())]
    Dangling {
        /// The table in which a row is missing.
        table: Table,
        /// The missing row.
        id: String,
    },
    /// From here on the state is of a release that this one does not know.
    #[error(transparent)]
    Level(#[from] UnknownLevel),
    /// A sequence of ids is exhausted.
    #[error("{0} ids are exhausted")]
    Exhausted(&'static str),
}

/// The node cannot apply an entry and must stop: going on would make its state differ from the others'.
#[derive(Debug, Error)]
pub enum Halt {
    /// The entry was written by a later version of this program.
    #[error("unsupported command envelope version {0}")]
    UnknownVersion(u32),
    /// The entry holds something that this version of the program does not know.
    #[error("cannot decode the command")]
    Undecodable(#[source] DecodeError),
    /// The state could not be read.
    #[error(transparent)]
    Fault(#[from] Fault),
}
