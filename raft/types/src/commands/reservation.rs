use crate::codec::record;
use crate::ids::{BackendId, EpochId};

record! {
    /// Reserves capacity within a backend's quota. Never shrinks the reservation.
    #[derive(Copy)]
    pub struct Reserve {
        /// The backend.
        1 => backend: BackendId,
        /// An open epoch of the sending session.
        2 => epoch: EpochId,
        /// Numbers the commands for this reservation from 1, so that a stale one is rejected.
        3 => serial: u64,
        /// Total bytes of the epoch's attempts on the backend, including the one waiting for this reservation.
        4 => claimed: u64,
        /// Additional bytes requested for future attempts. Fewer are granted near the limit.
        5 => spare: u64,
        /// The quota. The settings are sealed, so apply cannot look it up.
        6 => limit: u64,
        /// The settings revision that defines this quota. Rejected unless it is current.
        7 => settings: u64,
    }
}

record! {
    /// Returns the unused part of a reservation. Never grows the reservation.
    #[derive(Copy)]
    pub struct TrimReservation {
        /// The backend.
        1 => backend: BackendId,
        /// An epoch of the sending session, open or closing.
        2 => epoch: EpochId,
        /// See [`Reserve::serial`].
        3 => serial: u64,
        /// Total bytes of the epoch's attempts on the backend. A further attempt must reserve again.
        4 => claimed: u64,
    }
}
