//! What unset keys of history, metadata backups and scrubbing mean, and what they meant in earlier releases.
//!
//! These keys have no default in the schema. Stored settings omit default values, so a changed default would drop a
//! given value from them, and a leader of an earlier release would turn the protection off.

use std::time::Duration;

use super::maintenance::{DEFAULT_SCRUB_BATCH, DEFAULT_SCRUB_INTERVAL, scrub};
use crate::BackupConfig;
use crate::render::document::document;
use crate::render::statement::statement;
use crate::schema::RootKeys;
use crate::schema::backup::BackupKeys;
use crate::schema::maintenance::IntegrityKeys;
use crate::schema::tree::Section;
use crate::settings::old_formats::v0_7::FormerSettings;

const HISTORY_WINDOW: Duration = Duration::from_hours(24);
const RESTORE_WINDOW: Duration = Duration::from_hours(24);
const SCRUB_PERIOD: Duration = Duration::from_hours(720);

pub(super) fn history_window(root: &RootKeys) -> Duration {
    root.history.window.unwrap_or(HISTORY_WINDOW)
}

pub(super) fn backup(keys: &BackupKeys) -> BackupConfig {
    BackupConfig::from_keys(
        keys,
        keys.enabled.unwrap_or(true),
        keys.enabled.is_none(),
        keys.restore_window.unwrap_or(RESTORE_WINDOW),
        keys.restore_window.is_none(),
    )
}

pub(super) fn scrubs(keys: &IntegrityKeys) -> bool {
    keys.enabled.unwrap_or(true)
}

/// Settings that choose their own pace keep it. A default that is written out is not stored, so it chooses nothing.
pub(super) fn scrub_period(keys: &IntegrityKeys) -> Option<Duration> {
    let has_own_pace = *keys.scrubber_interval != DEFAULT_SCRUB_INTERVAL
        || ![0, DEFAULT_SCRUB_BATCH].contains(&*keys.scrubber_batch_size);
    let default = (scrubs(keys) && !has_own_pace).then_some(SCRUB_PERIOD);
    keys.scrubber_period.or(default)
}

/// `stored` is the tree without the values that earlier releases do not store.
pub(super) fn former(stored: &Section, root: &RootKeys) -> FormerSettings {
    let integrity = &root.integrity;
    FormerSettings {
        history_window: root.history.window.unwrap_or_default(),
        scrub: scrub(
            integrity,
            *integrity.enabled == Some(true),
            *integrity.scrubber_period,
        ),
        scrub_period: *integrity.scrubber_period,
        statement: statement(stored),
        document: document(stored),
    }
}
