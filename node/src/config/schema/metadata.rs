//! Schema of `metadata`: snapshot triggers and Raft log retention. Normally only tests change these.

use super::{Form, Key, hours, millis};

/// A snapshot after every entry would still be a node that works.
const ENTRIES: Form = Form::Count(1, u64::MAX);
const BYTES: Form = Form::Size(1, u64::MAX);

pub(super) const METADATA: &[Key] = &[
    Key::new(
        "snapshot_entries",
        ENTRIES,
        "Number of new log entries that triggers a snapshot.",
    )
    .default("200000")
    .local(),
    Key::new(
        "snapshot_size",
        BYTES,
        "Size of new log entries that triggers a snapshot.",
    )
    .default("256MiB")
    .local(),
    Key::new(
        "snapshot_interval",
        Form::Time(millis(1), hours(24)),
        "Minimum time between snapshots.",
    )
    .default("60s")
    .local(),
    Key::new(
        "log_entries",
        ENTRIES,
        "Number of log entries retained after a snapshot covers them, so that a lagging node can catch up without a snapshot.",
    )
    .default("1000000")
    .local(),
    Key::new(
        "log_size",
        BYTES,
        "Maximum size of those retained entries.",
    )
    .default("1GiB")
    .local(),
    Key::new(
        "check_interval",
        Form::Time(millis(1), hours(1)),
        "How often these limits are checked.",
    )
    .default("1s")
    .local(),
];
