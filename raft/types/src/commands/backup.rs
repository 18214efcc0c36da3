use crate::codec::record;

record! {
    /// Starts a backup that will include the state at this entry. Data that becomes unreferenced from now on is
    /// retained for it.
    #[derive(Copy)]
    pub struct BeginBackup {
    }
}

record! {
    /// Records that a backup is complete and stored at its destination. Data that became unreferenced after its
    /// snapshot is retained for a bounded time.
    #[derive(Copy)]
    pub struct CompleteBackup {
        /// Index of the last entry in its state.
        1 => index: u64,
    }
}
