//! Attaches configured backends in the background, as soon as they are in the settings and reachable.
//!
//! Each backend has its own tasks, so a hung backend does not block the others. A task runs one check at a
//! time, so a hung disk ties up only one thread for each.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use node_backend::backoff::without_retries;
use node_backend::identity::{Found, Verdict};
use node_backend::{BodyMemory, Class};
use node_common::chain;
use node_common::findings::Code;
use node_config::{BackendKind, BackendSettings, ClusterSettings};
use node_storage::jobs::{LocalNodeStatus, next_tick};
use node_storage::metadata::Metadata;
use node_storage::replicas::{AttachError, Backends, was_removed};
use raft_time::Age as _;
use raft_types::BackendName;
use raft_types::records::Identity;
use tokio::task::JoinSet;

use crate::attachment::access::BackendAccess;
use crate::attachment::mounts;
use crate::attachment::open::{Attacher, found_on};
use crate::attachment::retry_schedule::RetrySchedule;
use crate::attachment::write_probes::ACTIVE_INTERVAL;
use crate::settings::agreement::Agreement;

/// Poll interval for an unusable backend. Short compared with mounting a disk by hand or at boot.
const INTERVAL: Duration = Duration::from_secs(1);

/// Time between checks that a local directory still has its identity.
const DIRECTORY_CHECK: Duration = Duration::from_secs(10);

/// The dependencies for attaching a backend.
#[derive(Debug, Clone)]
pub struct AttachParts {
    /// The replicated metadata.
    pub metadata: Metadata,
    /// The cluster's id and incarnation.
    pub identity: Identity,
    /// The backends that this node has attached.
    pub backends: Arc<Backends>,
    /// The credentials and peer connections that reach the backends.
    pub access: BackendAccess,
    /// Idle timeout for backend requests.
    pub timeout: Duration,
    /// The memory budget shared by all bodies in flight.
    pub memory: BodyMemory,
    /// Receives this node's problems.
    pub local_status: Arc<LocalNodeStatus>,
}

impl AttachParts {
    /// Applies the settings that govern how this node uses its backends.
    pub fn adopt(&self, settings: &ClusterSettings) {
        self.access.secrets.update(&settings.credentials);
        self.access.set_provider_classes(settings);
        self.backends.pace().configure(settings.background);
        let directories = settings.backends.iter().filter_map(|backend| {
            Some((
                backend.name.to_string(),
                self.access.local_directory(backend)?.to_owned(),
            ))
        });
        self.local_status
            .watch_disks(settings.disk_reserve, directories.collect());
    }

    /// Notices a directory that was emptied or is unreadable, which fails no write. The first read is not metered, so
    /// that an idle node has no usage to report.
    async fn check_directory(&self, backend: &BackendSettings) {
        if matches!(
            found_on(backend, &self.access, None).await,
            Ok(Found::Identity(_))
        ) {
            return;
        }
        mounts::reread_identity(&self.backends, &backend.name).await;
    }

    /// What an operator can do about a directory of this node that is missing, empty or unreadable.
    fn remedy(&self, backend: &BackendSettings, error: &AttachError) -> Option<String> {
        let path = self.access.local_directory(backend)?.display();
        let command = match backend.node() {
            Some(_) => format!(
                "mount a new disk there and run `holdfast admin backends disks replace {}`",
                backend.name
            ),
            None => format!("see `holdfast admin backends lost --without {}`", backend.name),
        };
        match error {
            AttachError::NotOurs {
                verdict: Verdict::Missing,
                ..
            } => Some(format!("; if the data at {path} is gone, {command}")),
            AttachError::Backend { source, .. } if source.is_not_found() => Some(format!(
                "; mount its disk at {path} or, if the data is gone, {command}"
            )),
            AttachError::Backend { source, .. } if source.class() == Class::Suspect => Some(format!(
                "; check the kernel log and repair the disk at {path}, or {command}"
            )),
            _ => None,
        }
    }

    /// How long this node waits before it attaches a backend that is new in this revision of the settings.
    ///
    /// One node starts at once and writes the identity: the owner of a disk, or else the leader. The others then only
    /// read it. Even that node waits if the revision's budgets are not in effect yet, or if the name is that of a
    /// removed backend, whose new record an admin command has yet to create.
    fn first_pause(&self, backend: &BackendSettings, revision: u64) -> Duration {
        let writes_identity = match backend.node() {
            Some(owner) => *owner == self.access.own,
            None => self.metadata.leads(),
        };
        let is_in_effect = self.local_status.settings_revision() >= revision;
        if writes_identity && is_in_effect && matches!(was_removed(&self.metadata, &backend.name), Ok(false))
        {
            Duration::ZERO
        } else {
            INTERVAL
        }
    }

    /// Borrows these parts to attach a backend.
    pub fn attacher(&self) -> Attacher<'_> {
        Attacher {
            metadata: &self.metadata,
            identity: &self.identity,
            backends: &self.backends,
            access: &self.access,
            timeout: self.timeout,
            memory: &self.memory,
        }
    }
}

/// Keeps the configured backends attached until it is dropped.
#[derive(Debug)]
pub struct KeepAttaching {
    _tasks: JoinSet<()>,
}

impl KeepAttaching {
    /// `backends` are the backends configured at startup.
    pub fn start(parts: &AttachParts, agreement: Arc<Agreement>, backends: &[BackendSettings]) -> Self {
        let keepers = backends.iter().map(|settings| {
            (
                settings.name.clone(),
                Keeper::start(parts, settings, Adapter::Current, INTERVAL),
            )
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(follow(parts.clone(), agreement, keepers.collect()));
        Self { _tasks: tasks }
    }
}

/// Keeps one backend attached until it is dropped.
struct Keeper {
    settings: BackendSettings,
    task: JoinSet<()>,
}

/// Whether the adapter in use, if any, was opened with the current settings.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Adapter {
    Current,
    /// The old adapter stays in use until the identity has been verified with the new settings.
    Outdated,
}

impl Keeper {
    fn start(
        parts: &AttachParts,
        settings: &BackendSettings,
        adapter: Adapter,
        first_pause: Duration,
    ) -> Self {
        let mut task = JoinSet::new();
        task.spawn(keep(parts.clone(), settings.clone(), adapter, first_pause));
        if parts.access.local_directory(settings).is_some() {
            task.spawn(watch_mount(parts.clone(), settings.name.clone()));
        }
        if settings.node() == Some(&parts.access.own) {
            task.spawn(probe_writes(parts.clone(), settings.clone()));
        }
        Self {
            settings: settings.clone(),
            task,
        }
    }
}

/// Starts and stops keepers as the settings change. A backend removed from the settings keeps its adapter, for uploads
/// still in progress.
async fn follow(parts: AttachParts, agreement: Arc<Agreement>, mut keepers: BTreeMap<BackendName, Keeper>) {
    let mut followed = None;
    loop {
        tokio::select! {
            biased;
            () = parts.local_status.settings_applied.notified() => {}
            () = next_tick(INTERVAL) => {}
        }
        // Other readers of the metadata report a failure.
        let _ = parts.access.follow(&parts.metadata.local());
        mounts::close_removed(&parts.access.disks, &parts.metadata);
        // The feature level decides what unset keys mean.
        if agreement
            .revision()
            .ok()
            .zip(agreement.has_default_protection().ok())
            == followed
        {
            continue;
        }
        // Settings that cannot be read are reported by `Adopted`.
        let Ok((revision, settings)) = agreement.present() else {
            continue;
        };
        followed = Some((revision, settings.has_default_protection()));
        parts.adopt(&settings);
        let mut earlier = std::mem::take(&mut keepers);
        for backend in settings
            .backends
            .iter()
            .filter(|backend| !settings.replaced.contains_key(&backend.name))
        {
            let same = earlier
                .remove(&backend.name)
                .filter(|keeper| keeper.settings.kind == backend.kind);
            let keeper = same.unwrap_or_else(|| {
                let first_pause = parts.first_pause(backend, revision);
                Keeper::start(&parts, backend, Adapter::Outdated, first_pause)
            });
            keepers.insert(backend.name.clone(), keeper);
        }
        for (dropped, mut keeper) in earlier {
            // A task that is only aborted could still report its problem again.
            keeper.task.shutdown().await;
            parts
                .local_status
                .set_problem_of(Code::BackendNotAttached, dropped.as_str(), None);
        }
    }
}

/// Runs beside [`keep`], which must still report a disk on which this check hangs.
async fn watch_mount(parts: AttachParts, name: BackendName) {
    loop {
        next_tick(INTERVAL).await;
        if let Some(disk) = parts.access.disks.get(&name) {
            mounts::check(&disk, &parts.metadata, &parts.backends).await;
        }
    }
}

/// Runs beside [`keep`], whose identity read can hang.
async fn probe_writes(parts: AttachParts, settings: BackendSettings) {
    loop {
        tokio::time::sleep(ACTIVE_INTERVAL).await;
        if !needs_opening(&parts.backends, &settings)
            && let Some(disk) = parts.access.disks.get(&settings.name)
        {
            parts.access.write_probes.tick(&disk, &parts.backends);
        }
    }
}

async fn keep(parts: AttachParts, settings: BackendSettings, mut adapter: Adapter, first_pause: Duration) {
    let mut told = None;
    // `None` while the backend is usable.
    let mut pause = Some(first_pause);
    let mut checked = raft_time::monotonic();
    let mut key = parts.access.secrets.get(&settings.name);
    let mut retries = RetrySchedule::default();
    loop {
        match pause.replace(INTERVAL) {
            Some(pause) => tokio::time::sleep(pause).await,
            None => next_tick(INTERVAL).await,
        }
        let current_key = parts.access.secrets.get(&settings.name);
        if key != current_key {
            key = current_key;
            parts.backends.key_changed(&settings.name);
        }
        if adapter == Adapter::Current && !needs_opening(&parts.backends, &settings) {
            if told.take().is_some() {
                // At the level of the failure, so that a log that shows one shows the other.
                tracing::warn!(backend = %settings.name, "backend can be used now");
                parts
                    .local_status
                    .set_problem_of(Code::BackendNotAttached, settings.name.as_str(), None);
            }
            let is_due_before_next_tick = checked.age() + INTERVAL > DIRECTORY_CHECK;
            if is_due_before_next_tick && parts.access.local_directory(&settings).is_some() {
                parts.check_directory(&settings).await;
                checked = raft_time::monotonic();
            }
            pause = None;
            continue;
        }
        if !retries.is_due(&parts.backends, &settings.name) {
            continue;
        }
        let Err(error) = attach(&parts, &settings).await else {
            adapter = Adapter::Current;
            parts
                .local_status
                .set_problem_of(Code::BackendNotAttached, settings.name.as_str(), None);
            parts.local_status.report_due.notify_one();
            continue;
        };
        retries.record(&parts.backends, &settings, &error);
        parts
            .backends
            .note_attach_error(&parts.metadata.local(), &settings.name, &error);
        if settings.kind.is_provider() {
            pause = Some(error.retry_after().unwrap_or_default().max(INTERVAL));
        }
        // Log each error once, until it changes.
        let why = chain(&error) + &parts.remedy(&settings, &error).unwrap_or_default();
        let problem = (!matches!(error, AttachError::Removed(_))).then(|| why.clone());
        parts
            .local_status
            .set_problem_of(Code::BackendNotAttached, settings.name.as_str(), problem);
        if told.as_ref() != Some(&why) {
            tracing::warn!(backend = %settings.name, error = why, "backend cannot be used yet");
            told = Some(why);
        }
    }
}

/// Whether a backend must be opened or reopened. A directory's adapter holds its root open, and that descriptor stays
/// invalid after the disk is remounted.
pub fn needs_opening(backends: &Backends, settings: &BackendSettings) -> bool {
    let is_directory = matches!(settings.kind, BackendKind::Fs { .. } | BackendKind::Node { .. });
    !backends.takes_writes(&settings.name) || (is_directory && backends.is_cut_off(&settings.name))
}

async fn attach(parts: &AttachParts, settings: &BackendSettings) -> Result<(), AttachError> {
    // Check first: a removed backend must not receive any more requests.
    if was_removed(&parts.metadata, &settings.name)? {
        return Err(AttachError::Removed(settings.name.clone()));
    }
    if parts.backends.is_paced_provider(&settings.name) {
        // Begins with the same read, and attaches the provider as a last resort if that fails.
        return without_retries(Box::pin(parts.attacher().attach(settings))).await;
    }
    // No timeout, so that a hung disk blocks one thread instead of one more on every retry.
    let account = parts.backends.usage().account(&settings.name);
    without_retries(found_on(settings, &parts.access, Some(account))).await?;
    parts.attacher().attach(settings).await
}

#[cfg(test)]
mod tests {
    use node_config::Loader;
    use node_storage::testing::World;

    use super::*;

    #[tokio::test]
    async fn only_the_writer_of_the_identity_attaches_at_once() {
        let world = World::new().await;
        let file = Loader::new().text("test", "backends: [{name: added, type: memory}]");
        let config = file.load().unwrap().config;
        let parts = AttachParts {
            metadata: world.metadata.clone(),
            identity: world.identity.clone(),
            backends: Arc::clone(&world.attached),
            access: BackendAccess::new(&config).unwrap(),
            timeout: config.cluster.backend_timeout,
            memory: BodyMemory::unbounded(),
            local_status: Arc::clone(&world.local_status),
        };
        let in_effect = world.local_status.settings_revision();
        let mut backend = config.cluster.backends[0].clone();
        assert_eq!(parts.first_pause(&backend, in_effect), Duration::ZERO);
        assert_eq!(parts.first_pause(&backend, in_effect + 1), INTERVAL);
        for (node, expected) in [
            (parts.access.own.clone(), Duration::ZERO),
            ("other".parse().unwrap(), INTERVAL),
        ] {
            backend.kind = BackendKind::Node {
                node,
                path: "/srv/disk".into(),
            };
            assert_eq!(parts.first_pause(&backend, in_effect), expected);
        }
        drop(parts);
        world.shutdown().await;
    }
}
