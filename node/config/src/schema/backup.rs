//! Schema of `backup`.

use std::time::Duration;

use super::{Form, hours, key, millis};

section! {
    struct BackupKeys {
        /// Have the leader write snapshots of the metadata, and the log between them, to the backends. They are
        /// encrypted with the cluster secret. Objects leave room for them in a quota, which never refuses them.
        /// Defaults to `true`, and to `false` below feature level 11.
        enabled: Option<bool> = key(Form::Flag).local();
        /// The least time between snapshots, unless the log outgrows the last one.
        pub interval: Duration = key(Form::Time(millis(1000), hours(24 * 366))).default("24h").local();
        /// How long a change may wait to be written. Each write is one request per copy, so a request budget
        /// can lengthen this.
        pub log_interval: Duration = key(Form::Time(millis(1000), hours(24))).default("30s").local();
        /// How far back a restore returns everything. Deleted and overwritten objects, and the backups, are kept this
        /// long unless space runs short. With less than `garbage.min_age`, that applies to the objects.
        /// Defaults to `24h`, and to `0s` below feature level 11.
        restore_window: Option<Duration> = key(Form::TimeOrOff(hours(24 * 3660))).local();
        /// Keep the backups this long if `restore_window` is shorter. Older ones lack the objects deleted since.
        pub retention: Duration = key(Form::Time(millis(0), hours(24 * 3660))).default("72h").local();
        /// How many backends get each file.
        pub copies: usize = key(Form::Count(1, 16)).default("2").local();
        /// The backends to use, in order of preference. Defaults to all, in the order of `backends`; beside node
        /// disks, one provider comes first.
        pub backends: Option<Vec<String>> = key(Form::Texts).local();
    }

    /// Automatic metadata backups.
    #[derive(Clone, Debug)]
    pub struct BackupConfig {
        /// Whether the leader writes backups.
        pub enabled: bool,
        /// Whether `enabled` is unset.
        pub is_enabled_by_default: bool,
        /// How far back a restore returns everything.
        pub restore_window: Duration,
        /// Whether `restore_window` is unset.
        pub has_default_window: bool,
    }
}
