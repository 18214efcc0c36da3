//! Schema of `history`.

use std::time::Duration;

use super::{Form, hours, key};

section! {
    struct HistoryKeys {
        /// How long deleted and overwritten objects stay recoverable, in buckets without their own window.
        /// `0s` turns history off. Defaults to `24h`, and to off below feature level 11.
        window: Option<Duration> = key(Form::TimeOrOff(hours(24 * 366))).live();
    }
}
