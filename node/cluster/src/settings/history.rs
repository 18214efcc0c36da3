//! `history.window` at a cluster's first start, and the warning about shortening it.

use node_common::human::span;
use node_config::ClusterSettings;
use node_storage::metadata::Metadata;
use raft_machine::{history, queries};
use raft_types::history::{HistoryChange, HistoryKey, Window};
use raft_types::{Command, Feature};

use crate::settings::agreement::SettingsError;

/// Gives a new cluster and its configured buckets their window before this node serves a client. The `history` job
/// applies later changes, and repeats what a pending rebuild rejects here.
pub async fn ensure_default(metadata: &Metadata, settings: &ClusterSettings) -> Result<(), SettingsError> {
    if settings.history_window.is_zero() || !queries::has_feature(&metadata.local(), Feature::History)? {
        return Ok(());
    }
    let default = HistoryKey::DEFAULT.bucket;
    if !history::record(&metadata.local(), default)?.has_own_window {
        let window = Window {
            millis: settings.history_window.as_millis() as u64,
            is_protected: false,
        };
        metadata
            .execute(Command::history(default, HistoryChange::SetWindow(window)))
            .await?;
    }
    for bucket in &settings.buckets {
        let Some((id, _)) = queries::bucket_by_name(&metadata.local(), &bucket.name)? else {
            continue;
        };
        let record = history::record(&metadata.local(), id)?;
        if record.window_millis == 0 && !record.has_own_window {
            metadata
                .execute(Command::history(id, HistoryChange::FollowDefault))
                .await?;
        }
    }
    Ok(())
}

/// What a shorter default window loses.
pub fn shortened(old: &ClusterSettings, new: &ClusterSettings) -> Option<String> {
    let before = span(old.history_window.as_millis() as u64);
    let after = span(new.history_window.as_millis() as u64);
    let (change, age) = if new.history_window.is_zero() {
        ("off", String::new())
    } else {
        (after.as_str(), format!(" more than {after} ago"))
    };
    (new.history_window < old.history_window).then(|| {
        format!(
            "history.window goes from {before} to {change}: buckets without their own window lose for good what was \
             deleted or overwritten{age}, unless a snapshot holds it"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shorter_window_warns() {
        let [off, hour, day, unset] = ["history: {window: 0s}", "history: {window: 1h}", "history: {window: 24h}", ""].map(|keys| {
            ClusterSettings::read(&format!(
                "backends: [{{name: one, type: memory}}]\n\
                 users: [{{access_key_id: FIRSTUSERKEY, secret_access_key: first-secret-0123456789, allowed_buckets: ['*']}}]\n\
                 {keys}"
            ))
            .unwrap()
        });
        assert!(shortened(&day, &hour).unwrap().contains("more than 1 h"));
        assert!(shortened(&day, &off).unwrap().contains("to off"));
        assert_eq!(shortened(&hour, &day), None);
        assert!(day.required_features().contains(&Feature::History));
        assert_eq!(shortened(&day, &unset), None);
        assert!(shortened(&unset, &off).unwrap().contains("to off"));
        assert!(!unset.required_features().contains(&Feature::History));
    }
}
