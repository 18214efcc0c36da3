//! Schema of `garbage`, `sessions` and `uploads`: timing of background work. Normally only tests change
//! these.

use std::time::Duration;

use super::{Form, POSITIVE_TIME, hours, key, millis, seconds};

section! {
    struct GarbageKeys {
        /// Minimum time between data becoming unreferenced and its deletion.
        pub min_age: Duration = key(Form::Time(seconds(0), hours(24))).default("5m");
        /// Time after which unreferenced data is deleted even if an earlier read is still running. That read
        /// continues from the remaining data or fails.
        pub max_age: Duration = key(Form::Time(millis(1), hours(24 * 30))).default("24h");
        /// How long a metadata backup stays fully restorable: data that becomes unreferenced after the backup is
        /// kept for this long, or until a newer backup is made. Has no effect without backups.
        pub backup_hold: Duration = key(Form::TimeOrOff(hours(24 * 30))).default("48h");
        /// How often the deletion jobs check for work.
        pub interval: Duration = key(Form::Time(millis(10), hours(1))).default("10s");
        /// How long deletions at providers and shared directories wait after a start of all nodes. If unset, 20 minutes,
        /// or 2 hours under a request budget. With less, a copy of the cluster can delete what its original serves.
        /// Set the same value on every node.
        cold_start_wait: Option<Duration> = key(Form::TimeOrOff(hours(24))).local();
    }

    /// Garbage collection of unreferenced data.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct GarbageSettings {}
}

section! {
    struct SessionKeys {
        /// How long a node can be silent before its session is fenced, so that its leftover writes can be swept.
        pub silent_after: Duration = key(POSITIVE_TIME).default("1h");
        /// Age at which a node starts a new epoch (the key prefix it writes under).
        pub epoch_max_age: Duration = key(POSITIVE_TIME).default("24h");
        /// Number of writes after which a node starts a new epoch.
        pub epoch_max_attempts: u64 = key(Form::Count(1, 10_000_000)).default("100000");
        /// Time after which a closing epoch is fenced even if uploads are still running in it.
        pub epoch_close_timeout: Duration = key(POSITIVE_TIME).default("168h");
        /// Time from the fencing of an epoch to the sweep that deletes its unfinished files and uploads, and counts its
        /// finished replicas without metadata. A backend that is short of space is also swept at once.
        pub second_sweep_after: Duration = key(POSITIVE_TIME).default("24h");
    }

    /// Fencing of sessions and rotation of epochs.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct SessionSettings {}
}

section! {
    struct UploadKeys {
        /// How long a completed multipart upload is remembered, so that a retried CompleteMultipartUpload gets the
        /// same response. A change applies to uploads completed after it.
        pub completed_retention: Duration = key(POSITIVE_TIME).default("24h");
    }

    /// Multipart uploads.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct UploadSettings {}
}
