use bytes::Bytes;

use crate::codec::{choice, record};

record! {
    /// Changes the row of a background job. Name, reason and cursor have at most
    /// [`limits::JOB_FIELD`](crate::limits::JOB_FIELD) bytes each.
    pub struct ControlJob {
        /// Name of the job.
        1 => job: String,
        /// The change.
        2 => change: JobChange,
    }
}

choice! {
    /// A change of a job's row.
    pub enum JobChange {
        /// Stops the job from starting new work, and records the reason.
        1 => Pause(String),
        /// Resumes the job.
        2 => Resume,
        /// Runs the job without waiting for its schedule.
        3 => Run,
        /// Advances the job's scan cursor.
        4 => MoveCursor(MoveCursor),
    }
}

record! {
    /// A compare-and-set of a cursor, so that a deposed leader cannot move it back.
    pub struct MoveCursor {
        /// The expected current cursor. Rejected on a mismatch.
        1 => from: Bytes,
        /// The new cursor.
        2 => to: Bytes,
    }
}
