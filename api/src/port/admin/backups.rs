/// A backup being streamed to an admin.
#[derive(Clone, Debug)]
pub struct Backup<S> {
    /// Index of the last log entry included. The admin confirms the backup with it.
    pub index: u64,
    /// Its bytes. A stream that ends without an error was whole.
    pub content: S,
}
