//! Attaches what the configuration names and could not be attached yet, as soon as it answers.
//!
//! Each backend has a task of its own, so that one which hangs holds up no other (M2), and a task begins
//! no look before the one before has ended, so that a disk which hangs costs one thread.

use std::sync::Arc;
use std::time::Duration;

use node_backend::BodyMemory;
use raft_types::records::Identity;
use tokio::task::JoinSet;

use super::backends::{AttachError, Attacher, found_on};
use crate::config::{BackendSecrets, BackendSettings};
use crate::lifecycle::chain;
use crate::metadata::Metadata;
use crate::replicas::Backends;

/// How often a backend that cannot be used is looked at. A disk is mounted by a person or a machine that
/// starts; neither waits for a second.
const INTERVAL: Duration = Duration::from_secs(1);

/// What it takes to attach a backend.
#[derive(Debug, Clone)]
pub(super) struct AttachParts {
    pub(super) metadata: Metadata,
    pub(super) identity: Identity,
    pub(super) backends: Arc<Backends>,
    pub(super) secrets: BackendSecrets,
    /// Longest time that a request to a backend may go without progress.
    pub(super) timeout: Duration,
    /// What bodies under way may hold together.
    pub(super) memory: BodyMemory,
}

impl AttachParts {
    pub(super) fn attacher(&self) -> Attacher<'_> {
        Attacher {
            metadata: &self.metadata,
            identity: &self.identity,
            backends: &self.backends,
            secrets: &self.secrets,
            timeout: self.timeout,
            memory: &self.memory,
        }
    }
}

/// Keeps the configured backends attached until it is dropped.
#[derive(Debug)]
pub(super) struct KeepAttaching {
    _tasks: JoinSet<()>,
}

impl KeepAttaching {
    pub(super) fn start(parts: &AttachParts, backends: &[BackendSettings]) -> Self {
        let mut tasks = JoinSet::new();
        for settings in backends {
            tasks.spawn(keep(parts.clone(), settings.clone()));
        }
        Self { _tasks: tasks }
    }
}

async fn keep(parts: AttachParts, settings: BackendSettings) {
    let mut told = None;
    loop {
        tokio::time::sleep(INTERVAL).await;
        if parts.backends.takes_writes(&settings.name) {
            told = None;
            continue;
        }
        let Err(error) = attach(&parts, &settings).await else {
            continue;
        };
        // Said once, and again when it is something else.
        let why = chain(&error);
        if told.as_ref() != Some(&why) {
            tracing::warn!(backend = %settings.name, error = why, "a backend cannot be used yet");
            told = Some(why);
        }
    }
}

async fn attach(parts: &AttachParts, settings: &BackendSettings) -> Result<(), AttachError> {
    // Without a limit: a disk that hangs costs this one thread, and not another each time.
    found_on(settings, &parts.secrets).await?;
    parts.attacher().attach(settings).await
}
