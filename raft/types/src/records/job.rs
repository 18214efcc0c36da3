use bytes::Bytes;

use crate::codec::record;

record! {
    /// What of a background job outlives a leader.
    #[derive(Default)]
    pub struct JobRecord {
        /// Whether it begins no work.
        1 => paused: bool,
        /// Why, for operators; empty unless it is paused.
        2 => pause_reason: String,
        /// How often an operator has asked it to run at once.
        3 => runs_requested: u64,
        /// How far its walk has come; opaque to the state machine.
        4 => cursor: Bytes,
    }
}
