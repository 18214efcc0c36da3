//! GET, HEAD and LIST, of the present or of an earlier state.

pub mod alias;
pub(super) mod body;
pub(super) mod find;
pub(super) mod list;
pub(super) mod past;
pub(super) mod read;
pub(super) mod read_ahead;
mod source;
