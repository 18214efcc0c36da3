use bytes::Bytes;

use crate::codec::{choice, record};

record! {
    /// Changes the row of a background job. Name, reason and cursor have at most
    /// [`limits::JOB_FIELD`](crate::limits::JOB_FIELD) bytes each.
    pub struct ControlJob {
        /// Name of the job.
        1 => job: String,
        /// What changes.
        2 => change: JobChange,
    }
}

choice! {
    /// A change of a job's row.
    pub enum JobChange {
        /// It begins no more work, for this reason.
        1 => Pause(String),
        /// It goes on.
        2 => Resume,
        /// It does not wait for its next turn.
        3 => Run,
        /// Its walk has moved on.
        4 => MoveCursor(MoveCursor),
    }
}

record! {
    /// A compare-and-set of a cursor, so that a deposed leader moves none back.
    pub struct MoveCursor {
        /// The cursor that the proposer has seen; refused if it is another.
        1 => from: Bytes,
        /// The new one.
        2 => to: Bytes,
    }
}
