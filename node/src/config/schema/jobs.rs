//! Schema of `garbage`, `sessions` and `uploads`: timing of background work. Normally only tests change
//! these.

use super::{Form, Key, POSITIVE_TIME, hours, millis, seconds};

pub(super) const GARBAGE: &[Key] = &[
    Key::new("min_age", Form::Time(seconds(0), hours(24)), "Minimum time between data becoming unreferenced and its deletion.")
        .default("5m"),
    Key::new("max_age", Form::Time(millis(1), hours(24 * 30)), "Time after which unreferenced data is deleted even if an earlier read is still running. That read continues from the remaining data or fails.")
        .default("24h"),
    Key::new("backup_hold", Form::Time(seconds(0), hours(24 * 30)), "How long a metadata backup stays fully restorable: data that becomes unreferenced after the backup is kept for this long, or until a newer backup is made. Has no effect without backups.")
        .default("48h"),
    Key::new("interval", Form::Time(millis(10), hours(1)), "How often the deletion jobs check for work.")
        .default("10s"),
];

pub(super) const SESSIONS: &[Key] = &[
    Key::new(
        "silent_after",
        POSITIVE_TIME,
        "How long a node can be silent before its session is fenced, so that its leftover writes can be swept.",
    )
    .default("1h"),
    Key::new(
        "epoch_max_age",
        POSITIVE_TIME,
        "Age at which a node starts a new epoch (the key prefix it writes under).",
    )
    .default("24h"),
    Key::new(
        "epoch_max_attempts",
        Form::Count(1, 10_000_000),
        "Number of writes after which a node starts a new epoch.",
    )
    .default("100000"),
    Key::new(
        "epoch_close_timeout",
        POSITIVE_TIME,
        "Time after which a closing epoch is fenced even if uploads are still running in it.",
    )
    .default("168h"),
    Key::new(
        "second_sweep_after",
        POSITIVE_TIME,
        "Time between the two sweeps of a fenced epoch; the second catches writes that arrived late.",
    )
    .default("24h"),
];

pub(super) const UPLOADS: &[Key] = &[Key::new(
    "completed_retention",
    POSITIVE_TIME,
    "How long a completed multipart upload is remembered, so that a retried CompleteMultipartUpload gets the same response. A change applies to uploads completed after it.",
)
.default("24h")];
