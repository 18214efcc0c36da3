use serde::Serialize;

/// What an admin asks of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobAction {
    /// A newer release knows.
    Unknown,
    /// It begins no more work, whoever leads.
    Pause,
    /// It goes on.
    Resume,
    /// It does not wait for its next turn.
    Run,
}

/// Pauses, resumes or wakes a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControlJob {
    /// Its name.
    pub job: String,
    /// What it is to do.
    pub action: JobAction,
}

/// Work that is held back, or that has failed and is tried again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Hold {
    /// The backend that it is about.
    pub backend: Option<String>,
    /// Why, for people.
    pub reason: String,
    /// How many items at least; 0 where they were not counted.
    pub items: u64,
}

/// A background job. What it has done is counted by the leader, from its election.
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
    /// Passes that have ended.
    pub passes: u64,
    /// When the last one did, in milliseconds since 1970.
    pub last_pass_ms: Option<u64>,
    /// Items that it has dealt with.
    pub items: u64,
    /// Bytes that it has moved or freed.
    pub bytes: u64,
    /// Items that are left, where it knows.
    pub remaining: Option<u64>,
    /// What it holds back.
    pub held: Vec<Hold>,
}
