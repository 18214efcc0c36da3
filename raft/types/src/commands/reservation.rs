use crate::codec::record;
use crate::ids::{BackendId, EpochId};

record! {
    /// Asks for room under the quota of a backend. It never lowers what was granted.
    #[derive(Copy)]
    pub struct Reserve {
        /// The backend.
        1 => backend: BackendId,
        /// An open epoch of the session that sends it.
        2 => epoch: EpochId,
        /// Counts the commands on this reservation from 1, so that one which was overtaken is refused.
        3 => serial: u64,
        /// Bytes of all attempts of the epoch on the backend, with the one that waits for the answer.
        4 => claimed: u64,
        /// Bytes that are wanted beyond these, for attempts to come. Fewer are granted near the limit.
        5 => spare: u64,
        /// The quota. The settings are sealed, so apply cannot look it up.
        6 => limit: u64,
        /// Revision of the settings that state this quota; refused if others hold.
        7 => settings: u64,
    }
}

record! {
    /// Gives back what is idle of a reservation. It never raises what was granted.
    #[derive(Copy)]
    pub struct TrimReservation {
        /// The backend.
        1 => backend: BackendId,
        /// An epoch of the session that sends it, open or closing.
        2 => epoch: EpochId,
        /// See [`Reserve::serial`].
        3 => serial: u64,
        /// Bytes of all attempts of the epoch on the backend. It begins no other without reserving anew.
        4 => claimed: u64,
    }
}
