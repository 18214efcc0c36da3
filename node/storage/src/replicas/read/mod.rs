//! Reads and verifies stored blobs.
//!
//! `pieces` describes the range to read. `reader` streams it from the `cache`, a store of `chunks`, a replica or the
//! `shards`, and fails over between them.
//! `verify` and `checked` check a whole replica, for scrubbing and repair.

pub(super) mod cache;
pub(super) mod checked;
pub(super) mod chunks;
pub(super) mod hedge;
pub(super) mod key_table;
pub(super) mod offline;
pub(super) mod pieces;
pub(super) mod reader;
pub(super) mod shards;
pub(super) mod verify;
