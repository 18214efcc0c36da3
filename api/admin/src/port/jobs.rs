use serde::Serialize;

/// An operation on a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobAction {
    /// A value from a newer release.
    Unknown,
    /// Start no new work, even after a leader change.
    Pause,
    /// Resume a paused job.
    Resume,
    /// Run now instead of waiting for the schedule.
    Run,
}

/// Pauses, resumes or triggers a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControlJob {
    /// Its name.
    pub job: String,
    /// The operation.
    pub action: JobAction,
}

/// Work that is deferred, or that failed and will be retried.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Hold {
    /// The affected backend.
    pub backend: Option<String>,
    /// Human-readable reason.
    pub reason: String,
    /// Lower bound on the number of items; 0 if not counted.
    pub items: u64,
}

/// A background job. The leader keeps the counters, starting from its election.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Job {
    /// Its name.
    pub name: String,
    /// The node that runs it.
    pub node: String,
    /// Why it is paused, if it is.
    pub paused: Option<String>,
    /// Whether it is in the middle of a pass.
    pub running: bool,
    /// Completed passes.
    pub passes: u64,
    /// When the last pass completed, in milliseconds since 1970.
    pub last_pass_ms: Option<u64>,
    /// Items processed.
    pub items: u64,
    /// Bytes moved or freed.
    pub bytes: u64,
    /// Items remaining, if known.
    pub remaining: Option<u64>,
    /// Deferred work.
    pub held: Vec<Hold>,
}
