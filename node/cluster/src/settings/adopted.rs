//! Applies changes to the cluster settings on a running node.
//!
//! The settings change when a node reloads a modified file or an admin replaces them. Each node detects this
//! independently. Changes that need a restart are listed by `holdfast admin status`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use node_common::chain;
use node_common::findings::Code;
use node_config::{ClusterSettings, Problems, SettingChange};
use node_storage::jobs::{
    BackgroundTask, LocalNodeStatus, SettingsStatus, SharedSettingsStatus, StatePoll, StepError,
};
use node_storage::node_report::Drift;
use node_storage::objects::Access;
use node_storage::replicas::Backends;
use raft::Admission;
use raft_types::keys::Table;
use tokio::sync::{Mutex, watch};

use crate::old_formats::v0_6;
use crate::settings::agreement::{Agreed, Agreement, SettingsError};
use crate::settings::buckets::{self, BucketsError};
use crate::settings::validator::unshared;
use crate::settings::{standalone, storage_policy};

/// Poll interval for settings changes.
const INTERVAL: Duration = Duration::from_millis(250);

/// Why settings were not fully applied. If they are readable, their permissions are already in effect.
#[derive(Debug, thiserror::Error)]
pub enum AdoptError {
    /// The settings could not be determined.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// A configured bucket could not be created.
    #[error(transparent)]
    Buckets(#[from] BucketsError),
    /// Comparing the settings failed.
    #[error("cannot compare the settings")]
    Compare(#[from] Problems),
}

/// The settings in use.
#[derive(Debug)]
pub struct Adopted {
    agreement: Arc<Agreement>,
    access: Arc<Access>,
    backends: Arc<Backends>,
    settings_status: SharedSettingsStatus,
    /// Whether the newest settings cannot be read here. Requests are refused then.
    unreadable: AtomicBool,
    /// Whether instances may join through this node.
    admission: watch::Sender<Admission>,
    /// Locked during a change, to serialize changes.
    texts: Mutex<Texts>,
}

#[derive(Debug)]
struct Texts {
    /// The settings that this node started with.
    started_with: ClusterSettings,
    /// The settings in this node's file.
    file: ClusterSettings,
    /// Whether this node has yet to follow the step to `Feature::DefaultProtection`.
    awaits_default_protection: bool,
}

impl Adopted {
    /// Starts from the settings that the node was assembled with.
    pub fn new(
        agreement: Arc<Agreement>,
        access: Arc<Access>,
        backends: Arc<Backends>,
        settings_status: SharedSettingsStatus,
        admission: watch::Sender<Admission>,
        file: &ClusterSettings,
        started_with: &ClusterSettings,
    ) -> Self {
        admission.send_replace(admission_under(started_with));
        Self {
            agreement,
            access,
            backends,
            settings_status,
            unreadable: AtomicBool::new(false),
            admission,
            texts: Mutex::new(Texts {
                started_with: started_with.clone(),
                file: file.clone(),
                awaits_default_protection: !started_with.has_default_protection(),
            }),
        }
    }

    /// Whether this node can read the settings of the cluster.
    pub fn are_readable(&self) -> bool {
        !self.unreadable.load(Ordering::Relaxed)
    }

    /// The agreement that the settings come from.
    pub fn agreement(&self) -> &Agreement {
        &self.agreement
    }

    /// Proposes the file's current settings to the cluster, then applies whichever settings are in effect.
    ///
    /// # Errors
    /// The settings were not applied, or only in part.
    pub async fn offer(&self, file: &ClusterSettings) -> Result<Agreed, AdoptError> {
        let mut texts = self.texts.lock().await;
        let before = self.admission.borrow().clone();
        if let closed @ Admission::Closed(_) = admission_under(file) {
            // Close admission first, so that no node joins that could not use these settings.
            self.admission.send_replace(closed);
        }
        let agreed = match self.agreement.reach(file).await {
            Ok(agreed) => agreed,
            Err(error) => {
                self.admission.send_replace(before);
                return Err(error.into());
            }
        };
        texts.file = file.clone();
        self.adopt(&texts).await?;
        let is_partial = file.file.is_managed() || file.file.is_standalone;
        let is_in_step = is_partial && self.settings_status.load().drift.is_empty();
        let is_accepted = self.agreement.is_accepted(file).map_err(SettingsError::from)?;
        let is_applied = is_in_step || is_accepted || file.file.held_users.get().is_some();
        Ok(if is_applied { Agreed::Own } else { agreed })
    }

    /// Applies the cluster settings if they differ from those in use, or if a new feature level changes their meaning.
    pub async fn follow(&self) -> Result<(), AdoptError> {
        let mut texts = self.texts.lock().await;
        if texts.awaits_default_protection
            && self
                .agreement
                .has_default_protection()
                .map_err(SettingsError::from)?
        {
            // First, so that nothing starts that the file turns off. A failure must not hold up revocations.
            let stored = self.agreement.store_given_values(&texts.file).await;
            self.adopt(&texts).await?;
            stored?;
            texts.awaits_default_protection = false;
        }
        if self.agreement.revision().map_err(SettingsError::from)? != self.settings_status.load().revision {
            self.adopt(&texts).await?;
        }
        Ok(Box::pin(self.agreement.seed(&texts.file)).await?)
    }

    async fn adopt(&self, texts: &Texts) -> Result<(), AdoptError> {
        let tables = self.agreement.metadata.local();
        let present = self.agreement.settings_in(&tables);
        self.unreadable.store(present.is_err(), Ordering::Relaxed);
        let (revision, present) = present?;
        // Update permissions before any step that can fail, so that revocations always take effect on this node.
        self.access.renew(
            self.agreement
                .granted(&tables, revision, &present)
                .map_err(SettingsError::from)?,
        );
        drop(tables);
        // Before the policy lets a new backend take writes.
        self.backends.quotas().adopt(revision, present.quotas());
        let policy = storage_policy(&present, &self.agreement.metadata.handle().identity().name);
        // A reloaded file has no caller to warn.
        for warning in super::redundancy::weakened(&self.backends.policy(), &policy) {
            tracing::warn!(revision, warning, "the new settings lower redundancy");
        }
        self.backends.set_policy(policy);
        self.backends.set_min_spread(present.min_spread);
        self.admission.send_replace(admission_under(&present));
        // The buckets were created before the settings were proposed, but an owner may have deleted one since.
        buckets::ensure(&self.agreement.metadata, &present).await?;
        let file = self
            .agreement
            .at_level(&texts.file)
            .map_err(SettingsError::from)?;
        let drift = drift(&present, &file)?;
        let later = texts.started_with.changes_to(&present)?;
        let later = later.into_iter().filter(|change| change.at_restart);
        self.settings_status.store(Arc::new(SettingsStatus {
            revision,
            drift,
            awaiting_restart: later.map(|change| change.key).collect(),
        }));
        tracing::info!(revision, "applied cluster settings");
        Ok(())
    }
}

/// Whether other nodes can work with these settings.
fn admission_under(settings: &ClusterSettings) -> Admission {
    match unshared(settings) {
        None => Admission::Open,
        Some(backend) => Admission::Closed(format!(
            "backend {} is node-local; in a multi-node cluster every node must be able to access every \
             backend, and a directory needs shared: true",
            backend.name
        )),
    }
}

/// Whether a file should be corrected for this difference. `admin backends cache` changes the cache's size without it,
/// and the keys of `alerts` that it omits are left to `admin cluster alerts`.
pub(super) fn is_drift(change: &SettingChange) -> bool {
    let is_omitted_alert_key = change.key.starts_with("alerts.") && change.after.is_none();
    change.key != "cache.size" && !is_omitted_alert_key
}

/// Where a node's file differs from the settings. Of a managed file or the environment, only the given keys count.
fn drift(present: &ClusterSettings, file: &ClusterSettings) -> Result<Vec<Drift>, Problems> {
    let source = &file.file;
    // An admin cannot update a demo's embedded configuration. Only an edit that failed is worth reporting.
    if source.is_demo && !source.has_conflict.load(Ordering::Relaxed) {
        return Ok(Vec::new());
    }
    let partial = if source.is_managed() {
        match present.with_keys(&source.cluster_keys) {
            Ok(partial) => Some(partial),
            // Other settings may depend on an entry that the file's list lacks.
            Err(_) => return Ok(conflicting_sections(present, &source.cluster_keys)),
        }
    } else if source.is_standalone {
        present.edited(|json| standalone::overlay(json, source)).ok()
    } else {
        None
    };
    let file = partial.as_ref().unwrap_or(file);
    let mut changes = present.changes_to(file)?;
    changes.retain(|change| !v0_6::is_implied(&change.key, present, file));
    changes.retain(is_drift);
    if partial.is_none() && !present.credentials.is_empty() {
        mark_node_keys(&mut changes, file);
    }
    Ok(changes.into_iter().map(as_drift).collect())
}

/// A whole file's provider credentials are node keys. Its settings lack them, although the file sets them.
fn mark_node_keys(changes: &mut [SettingChange], file: &ClusterSettings) {
    let whole = file.with_credentials_of(file);
    let given = whole
        .and_then(|whole| file.changes_to(&whole))
        .unwrap_or_default();
    for change in changes {
        if given.iter().any(|node_key| node_key.key == change.key) {
            change.after = Some("set as a node key".to_owned());
        }
    }
}

/// Compares each top-level key on its own, for `keys` that are invalid together with the settings.
fn conflicting_sections(present: &ClusterSettings, keys: &serde_json::Value) -> Vec<Drift> {
    let mut found = Vec::new();
    for (key, value) in keys.as_object().into_iter().flatten() {
        let alone = present.edited(|json| node_config::merge(&mut json[key], value));
        match alone.and_then(|alone| present.changes_to(&alone)) {
            Ok(changes) => found.extend(changes.into_iter().map(as_drift)),
            Err(_) => found.push(Drift {
                key: key.clone(),
                cluster: Some("different".to_owned()),
                file: Some("set".to_owned()),
            }),
        }
    }
    found
}

fn as_drift(change: SettingChange) -> Drift {
    Drift {
        key: change.key,
        cluster: change.before,
        file: change.after,
    }
}

/// Polls the cluster settings and applies their changes.
#[derive(Debug)]
pub struct KeepAdopted {
    adopted: Arc<Adopted>,
    status: Arc<LocalNodeStatus>,
    last_failure: Option<String>,
    poll: StatePoll,
}

impl KeepAdopted {
    /// A task that keeps `adopted` current, and reports failures to `status`.
    pub fn new(adopted: Arc<Adopted>, status: Arc<LocalNodeStatus>) -> Self {
        Self {
            poll: StatePoll::woken_by(Table::Settings, &adopted.agreement.metadata),
            adopted,
            status,
            last_failure: None,
        }
    }
}

impl BackgroundTask for KeepAdopted {
    const NAME: &'static str = "apply-settings";
    const STARTS_AT_ONCE: bool = true;

    async fn wait(&mut self) {
        self.poll.next(&self.adopted.agreement.metadata, INTERVAL).await;
    }

    /// A failure has its own log line and status code, so the runner does not count it as a failed job.
    async fn step(&mut self) -> Result<(), StepError> {
        let before = self.adopted.settings_status.load().revision;
        let failure = self.adopted.follow().await.err().map(|error| chain(&error));
        if self.adopted.settings_status.load().revision != before {
            self.status.settings_applied.notify_one();
            self.status.report_due.notify_one();
        }
        // Log each cause once.
        if let Some(why) = &failure
            && failure != self.last_failure
        {
            tracing::error!(error = why, "cannot apply the cluster settings on this node");
        }
        let problem = failure
            .as_ref()
            .map(|why| format!("it cannot apply the cluster settings: {why}"));
        self.status.set_problem(Code::SettingsNotApplied, problem);
        if failure.is_none() {
            self.poll.set_idle();
        }
        self.last_failure = failure;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alerts_are_drift_only_if_the_file_states_others() {
        let settings = |more: &str| {
            let yaml = format!("backends: [{{name: disk, path: /srv/holdfast}}]\n{more}");
            ClusterSettings::read(&yaml).unwrap()
        };
        let webhook = "alerts: {url: 'https://a.example/1'}";
        let all = "alerts: {url: 'https://a.example/1', format: ntfy, heartbeat_url: 'https://b.example/2'}";
        for (cluster, file, count) in [
            (all, "", 0),
            (all, webhook, 0),
            (all, "alerts: {url: 'https://c.example/3'}", 1),
            ("", webhook, 1),
        ] {
            let found = drift(&settings(cluster), &settings(file)).unwrap();
            assert_eq!(found.len(), count, "{cluster} / {file}");
        }
    }

    #[test]
    fn cache_size_is_never_drift() {
        let settings = |more: &str| {
            let yaml = format!("backends: [{{name: disk, path: /srv/holdfast}}]\n{more}");
            ClusterSettings::read(&yaml).unwrap()
        };
        for (cluster, file, count) in [
            ("cache: {size: auto}", "", 0),
            ("", "cache: {size: auto}", 0),
            ("cache: {size: 1GiB}", "cache: {size: auto}", 0),
            ("cache: {size: auto}", "disk_reserve: 1GiB", 1),
        ] {
            let found = drift(&settings(cluster), &settings(file)).unwrap();
            assert_eq!(found.len(), count, "{cluster} / {file}");
        }
    }

    #[test]
    fn credentials_of_a_whole_file_are_not_reported_as_unset() {
        let settings = |more: &str| {
            let backend = format!("name: p1, endpoint: 'https://s3.test', bucket: b{more}");
            ClusterSettings::read(&format!("backends: [{{{backend}}}]\n")).unwrap()
        };
        let present = settings(", access_key_id: ID, secret_access_key: secret");
        let mut file = settings("");
        file.file = Arc::new(node_config::FileSource {
            cluster_keys: present.to_json().unwrap(),
            ..node_config::FileSource::default()
        });
        let found = drift(&present, &file).unwrap();
        let key = found.iter().find(|one| one.key == "backends[p1].access_key_id");
        assert_eq!(key.unwrap().file.as_deref(), Some("set as a node key"));
    }

    #[test]
    fn a_spelled_out_default_is_no_drift() {
        let settings = |more: &str| {
            let user = format!(
                "name: shop, access_key_id: id, secret_access_key: secret-of-shop, allowed_buckets: [data]{more}"
            );
            ClusterSettings::read(&format!(
                "backends: [{{name: disk, path: /srv}}]\nusers: [{{{user}}}]\n"
            ))
            .unwrap()
        };
        for (more, count) in [(", create_buckets: false", 0), (", create_buckets: true", 1)] {
            assert_eq!(
                drift(&settings(more), &settings("")).unwrap().len(),
                count,
                "{more}"
            );
        }
    }
}
