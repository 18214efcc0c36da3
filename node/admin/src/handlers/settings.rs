//! `settings show` and `settings apply`. Applying is a compare-and-swap, so concurrent changes are never overwritten.

use std::sync::Arc;
use std::time::Duration;

use api_admin::AdminCaller;
use api_admin::proto::{ApplyMode, ApplySettingsRequest, Difference, Settings, SettingsApplied};
use node_cluster::attachment::open::enter_backend;
use node_cluster::attachment::standalone_disk::check_disk;
use node_cluster::settings::agreement::SettingsError;
use node_cluster::settings::standalone::check_root;
use node_cluster::settings::validator::InvalidSettings;
use node_cluster::warnings;
use node_common::{audit, chain};
use node_config::{BackendKind, ClusterSettings, SettingChange};
use node_storage::replicas::was_removed;
use raft_machine::queries;
use raft_time::ExponentialBackoff;
use raft_types::records::SettingsRecord;
use tokio::time::Instant;

use crate::base::error::Error;
use crate::base::roles::Permission;
use crate::base::service::{AdminService, is_recent, name_of};
use crate::handlers::tenants::name_refused;
use crate::{LONGEST_WAIT, LOOK_EVERY};

/// Nodes report new settings as soon as they have applied them, which usually takes milliseconds.
const ADOPTION_POLL: ExponentialBackoff = ExponentialBackoff::new(Duration::from_millis(5), LOOK_EVERY);

impl AdminService {
    pub(crate) fn current_settings(&self) -> Result<Arc<ClusterSettings>, Error> {
        let present = self.agreement.shared_in(&self.metadata.local());
        Ok(present.map_err(refused)?.1)
    }

    pub(crate) async fn settings(&self) -> Result<Settings, Error> {
        let (present, taken_by) = self.present().await?;
        let settings = self.agreement.open(&present).map_err(unreadable)?;
        Ok(Settings {
            revision: present.revision,
            taken_ms: present.taken.0,
            taken_by,
            yaml: settings
                .shown()
                .map_err(|problems| Error::Internal(problems.to_string()))?,
        })
    }

    pub(crate) async fn apply_settings(
        &self,
        admin: &AdminCaller,
        request: ApplySettingsRequest,
    ) -> Result<SettingsApplied, Error> {
        let (present, taken_by) = self.present().await?;
        let old = self.agreement.open(&present).map_err(unreadable)?;
        let is_managed = self.config.lock().cluster.file.is_managed();
        let new = self.revised(&old, &request.yaml)?;
        if present.revision != request.seen && new.document() != old.document() {
            return Err(Error::Changed(format!(
                "the settings are no longer at revision {}: {taken_by} changed them, and the current revision is \
                 {}; start again from `holdfast admin cluster settings show`",
                request.seen, present.revision
            )));
        }
        check_root(&self.config.lock().cluster, &new).map_err(|why| Error::Refused(why.to_owned()))?;
        check_disk(&self.config.lock(), &new).map_err(Error::Refused)?;
        if new.history_window < old.history_window {
            Permission::SHORTEN_WINDOW.require_in(admin, &self.metadata.local())?;
        }
        self.agreement.validate_document(&new).map_err(refused)?;
        let changes = old
            .changes_to(&new)
            .map_err(|problems| Error::Internal(problems.to_string()))?;
        if is_managed {
            Box::pin(self.try_backends(&old, &new, &changes, request.mode())).await?;
        }
        self.warn_of_effect(&old, &new, None).await?;
        self.warn_of_inactive_quotas(&old, &new)?;
        let mut applied = SettingsApplied {
            revision: present.revision,
            at_restart: changes
                .iter()
                .filter(|change| change.at_restart)
                .map(|change| change.key.clone())
                .collect(),
            changes: changes.into_iter().map(difference).collect(),
            waiting_for: Vec::new(),
        };
        if request.mode() == ApplyMode::Preview {
            self.agreement.check_names(&new).await.map_err(refused)?;
            return Ok(applied);
        }
        applied.revision = self.commit_settings(&present, &new).await?;
        audit!(INFO, "admin.settings.apply", %admin, revision = applied.revision, "admin replaced the cluster settings");
        let wait = Duration::from_millis(request.wait_ms).min(LONGEST_WAIT);
        applied.waiting_for = self.until_adopted(applied.revision, wait).await?;
        Box::pin(self.attach_added_again(&old, &new)).await?;
        Ok(applied)
    }

    /// An edit of `quota_bytes` has no effect while the entry keeps the id of an earlier bucket.
    fn warn_of_inactive_quotas(&self, old: &ClusterSettings, new: &ClusterSettings) -> Result<(), Error> {
        let view = self.metadata.local();
        for (name, own) in &new.bucket_policies {
            if old.bucket_policies.get(name) != Some(own)
                && let Some((id, _)) = queries::bucket_by_name(&view, name)?
            {
                warnings::add(own.inactive_quota_warning(name, id));
            }
        }
        Ok(())
    }

    /// Nodes never attach the name of a removed backend by themselves, because its entry may be a leftover. An entry
    /// that an admin adds is not. Node disks have commands of their own.
    async fn attach_added_again(&self, old: &ClusterSettings, new: &ClusterSettings) -> Result<(), Error> {
        for backend in &new.backends {
            let name = &backend.name;
            let is_added = backend.node().is_none() && old.backends.iter().all(|known| known.name != *name);
            if is_added && was_removed(&self.metadata, name)? {
                enter_backend(&self.metadata, backend).await.map_err(|error| {
                    Error::Unavailable(format!(
                        "the settings are applied, but backend {name} is not attached; run `holdfast admin backends \
                         attach {name}`: {}",
                        chain(&error)
                    ))
                })?;
            }
        }
        Ok(())
    }

    /// The result of applying `yaml` to `old`.
    pub(crate) fn revised(&self, old: &ClusterSettings, yaml: &str) -> Result<ClusterSettings, Error> {
        let stores_credentials = self.config.lock().cluster.file.is_managed() || !old.credentials.is_empty();
        old.revised(yaml, stores_credentials)
            .map_err(|problems| Error::Invalid(problems.to_string()))
    }

    /// Replaces the settings that were `seen`, and returns the new revision.
    pub(crate) async fn commit_settings(
        &self,
        seen: &SettingsRecord,
        new: &ClusterSettings,
    ) -> Result<u64, Error> {
        // Create the buckets first, so that a failure leaves the settings unchanged.
        Box::pin(self.agreement.prepare(new)).await.map_err(refused)?;
        self.agreement.replace(seen, new).await.map_err(refused)?;
        if self.config.lock().cluster.file.is_demo
            && let Ok(old) = self.agreement.open(seen)
        {
            warnings::add(demo_warnings(&old, new));
        }
        Ok(self.agreement.revision()?)
    }

    /// The current settings and the node that proposed them.
    pub(crate) async fn present(&self) -> Result<(SettingsRecord, String), Error> {
        self.query(|tables| {
            let present = queries::settings(tables)?;
            let present =
                present.ok_or_else(|| Error::NotFound("the cluster has no settings yet".to_owned()))?;
            let taken_by = name_of(tables, present.node)?;
            Ok((present, taken_by))
        })
        .await
    }

    /// Waits until every reachable node has applied this revision. Returns the nodes that have not.
    pub(crate) async fn until_adopted(&self, revision: u64, wait: Duration) -> Result<Vec<String>, Error> {
        let deadline = Instant::now() + wait;
        let mut pause = Duration::ZERO;
        loop {
            let received = self.latest_reports().await?;
            let view = self.metadata.local();
            let mut waiting = Vec::new();
            let mut may_come = false;
            for (node, record) in queries::nodes(&view)? {
                if node == self.agreement.node {
                    // Its own report may be late. The revision is 0 while it does not follow the settings.
                    let own = self.local_status.describe(0, 0).settings_revision;
                    if own >= revision {
                        continue;
                    }
                    may_come |= own > 0;
                }
                let received = received.get(&node);
                if received.is_some_and(|received| received.report.about.settings_revision >= revision) {
                    continue;
                }
                may_come |= received.is_some_and(|received| is_recent(received.age));
                waiting.push(record.name.to_string());
            }
            if !may_come || Instant::now() >= deadline {
                return Ok(waiting);
            }
            pause = ADOPTION_POLL.after(pause);
            tokio::time::sleep(pause).await;
        }
    }
}

/// A demo's folder looks disposable, but a provider's bucket outlives it.
fn demo_warnings(old: &ClusterSettings, new: &ClusterSettings) -> Vec<String> {
    new.backends
        .iter()
        .filter(|backend| matches!(backend.kind, BackendKind::S3(_)))
        .filter(|backend| old.backends.iter().all(|known| known.name != backend.name))
        .map(|backend| {
            format!(
                "this is a demo: deleting its folder destroys the key to the objects at {}, where they stay and may be \
                 billed; empty that bucket afterwards, or keep a recovery kit outside the folder",
                backend.name
            )
        })
        .collect()
}

fn difference(change: SettingChange) -> Difference {
    Difference {
        key: change.key,
        before: change.before,
        after: change.after,
    }
}

fn unreadable(error: SettingsError) -> Error {
    Error::Internal(chain(&error))
}

/// Converts the failure of a change to the settings.
pub(crate) fn refused(error: SettingsError) -> Error {
    match error {
        SettingsError::Unfit(InvalidSettings::Reserved(_)) => Error::Invalid(error.to_string()),
        SettingsError::Unfit(_) | SettingsError::NotRemoved(_) | SettingsError::Backends(_) => {
            Error::Refused(error.to_string())
        }
        SettingsError::Problems(problems) => Error::Refused(problems.to_string()),
        SettingsError::Names(error) => name_refused(error),
        SettingsError::Buckets(_) => Error::Unavailable(chain(&error)),
        SettingsError::Changed => Error::Changed(error.to_string()),
        SettingsError::Execute(error) => error.into(),
        error => unreadable(error),
    }
}
