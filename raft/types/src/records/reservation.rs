use crate::codec::record;

record! {
    /// What an epoch may write to a backend that has a quota. Bytes are totals since the epoch was opened.
    #[derive(Copy, Default)]
    pub struct ReservationRecord {
        /// The attempts of the epoch add up to no more than this.
        1 => granted: u64,
        /// What they added up to when its session last said so.
        2 => claimed: u64,
        /// What of them has become a replica or garbage, and is counted there.
        3 => spent: u64,
        /// Of the last command of its session that changed it.
        4 => serial: u64,
        /// Index of the entry in which another epoch asked for what is idle, until the session answers.
        5 => recalled: Option<u64>,
    }
}

impl ReservationRecord {
    /// Bytes that may lie on the backend, now or later, and are in no counter.
    pub const fn reserved(&self) -> u64 {
        self.granted.saturating_sub(self.spent)
    }

    /// Those of them that no attempt is known to need: the most that a recall brings back.
    pub fn idle(&self) -> u64 {
        self.granted.saturating_sub(self.claimed.max(self.spent))
    }
}
