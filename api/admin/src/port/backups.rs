/// A backup being streamed to an admin.
#[derive(Clone, Debug)]
pub struct Backup<S> {
    /// Index of the last log entry included. The admin confirms the backup with it.
    pub index: u64,
    /// The backup's bytes. If the stream ends without an error, the backup is complete.
    pub content: S,
}
