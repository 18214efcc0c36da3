//! Schema of `history`.

use std::time::Duration;

use super::{Form, hours, key};

section! {
    struct HistoryKeys {
        /// How long deleted and overwritten objects stay recoverable, in buckets without their own window.
        /// Off if unset or `0s`.
        window: Option<Duration> = key(Form::TimeOrOff(hours(24 * 366))).live();
    }
}
