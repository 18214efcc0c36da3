//! Attaches the configured backends: creates the backend record, writes the identity to the backend, then
//! marks the record active.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use node_backend::fs::{FsBackend, FsOptions, RootPolicy};
use node_backend::identity::{
    Found, Identity as BackendIdentity, Verdict, read_identity, remove_unfinished, take_over, write_identity,
};
use node_backend::memory::MemoryBackend;
use node_backend::observe::Observe;
use node_backend::s3::{S3Backend, S3Options};
use node_backend::timeout::Timeout;
use node_backend::{Backend, BodyMemory, Class, ErrorKind, KeyPrefix, Operation};
use raft::ExecuteError;
use raft_machine::{Fault, queries};
use raft_types::commands::{ActivateBackend, AttachBackend};
use raft_types::records::{BackendRecord, BackendState, Identity};
use raft_types::{
    BackendId, BackendName, BackendNonce, ClusterId, Command, Incarnation, IncarnationCounter, Outcome,
    Rejection,
};
use tokio::time::timeout;

use crate::config::{BackendKind, BackendSecrets, BackendSettings};
use crate::lifecycle::chain;
use crate::metadata::Metadata;
use crate::replicas::{AttachedBackend, Backends};
use crate::telemetry::names::BACKEND_METRICS;

/// How long a start waits for one backend where it can do without: one that hangs is attached when it answers.
const LONGEST_ATTACH: Duration = Duration::from_secs(5);

/// How long a provider may take to say whose a bucket is. Unlike a disk, it can be left without leaving a thread.
const LONGEST_LOOK: Duration = Duration::from_secs(30);

/// Why a backend cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AttachError {
    /// The backend could not be opened or asked.
    #[error("backend {name}")]
    Backend {
        /// Its name.
        name: BackendName,
        /// Why.
        source: node_backend::Error,
    },
    /// What lies there belongs to somebody else, or to nobody although it should be ours.
    #[error("backend {name} cannot be used: {verdict}")]
    NotOurs {
        /// Its name.
        name: BackendName,
        /// What was found.
        verdict: Verdict,
    },
    /// The settings still name a backend that an operator has removed.
    #[error(
        "backend {0} was removed: delete it from the settings, or run `holdfast admin backends attach {0}`"
    )]
    Removed(BackendName),
    /// The name stands for a backend of another kind.
    #[error("backend {name} was attached as {attached} but is configured as {configured}")]
    OtherKind {
        /// Its name.
        name: BackendName,
        /// Its kind in the state.
        attached: String,
        /// Its kind in the configuration.
        configured: &'static str,
    },
    /// The name stands for a backend with another prefix.
    #[error("backend {name} was attached with the prefix {attached:?}, which cannot be changed")]
    OtherPrefix {
        /// Its name.
        name: BackendName,
        /// Its prefix in the state.
        attached: String,
    },
    /// A command did not get through.
    #[error("backend {name}: metadata command failed")]
    Execute {
        /// Its name.
        name: BackendName,
        /// Why.
        source: ExecuteError,
    },
    /// A command was answered otherwise than expected.
    #[error("backend {name}: {command} returned unexpected outcome {outcome:?}")]
    Refused {
        /// Its name.
        name: BackendName,
        /// The command.
        command: &'static str,
        /// The answer.
        outcome: Outcome,
    },
    /// The state could not be read.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// The prefix of the row is impossible.
    #[error("backend {name}: invalid prefix")]
    Prefix {
        /// Its name.
        name: BackendName,
        /// Why.
        source: node_backend::KeyError,
    },
    /// No randomness for a nonce.
    #[error("cannot get random bytes from the operating system: {0}")]
    Random(getrandom::Error),
}

impl AttachError {
    /// Whether the backend says nothing, or to come back later.
    fn is_outage(&self) -> bool {
        matches!(self, Self::Backend { source, .. } if source.class() == Class::Retry)
    }

    /// Whether the backend was reached, and will say the same until somebody changes something.
    pub(super) fn is_an_answer(&self) -> bool {
        match self {
            Self::Backend { source, .. } => {
                !matches!(source.kind(), ErrorKind::Unavailable) && source.operation() != Operation::Open
            }
            other => matches!(
                other,
                Self::NotOurs { .. } | Self::OtherKind { .. } | Self::OtherPrefix { .. }
            ),
        }
    }

    /// Whether it is the backend that stands in the way, and not the state or a mistake in the file: the
    /// node can do without it, and it may be there later.
    fn is_of_the_backend(&self) -> bool {
        matches!(
            self,
            Self::Backend { .. } | Self::NotOurs { .. } | Self::Removed(_)
        )
    }
}

/// Attaches backends on behalf of one session.
pub(crate) struct Attacher<'a> {
    pub(crate) metadata: &'a Metadata,
    pub(crate) identity: &'a Identity,
    pub(crate) backends: &'a Backends,
    pub(crate) secrets: &'a BackendSecrets,
    /// Longest time that a request to a backend may go without progress.
    pub(crate) timeout: Duration,
    /// The memory of all bodies under way.
    pub(crate) memory: &'a BodyMemory,
}

impl Attacher<'_> {
    /// Attaches every backend that this node can use. An unusable backend does not block access to data on
    /// the others.
    ///
    /// # Errors
    /// No backend is usable or expected to recover on its own, or the metadata prevents attaching.
    pub(super) async fn attach_all(&self, backends: &[BackendSettings]) -> Result<(), AttachError> {
        let mut usable = 0;
        let mut is_provider_away = false;
        let mut first = None;
        let mut silent = Vec::new();
        for settings in backends {
            if was_removed(self.metadata, &settings.name)? {
                continue;
            }
            let is_provider = matches!(settings.kind, BackendKind::S3(_));
            let Ok(attached) = timeout(LONGEST_ATTACH, self.attach(settings)).await else {
                tracing::error!(
                    backend = %settings.name,
                    "backend is not responding: data stored only there is unreadable until it recovers"
                );
                is_provider_away |= is_provider;
                silent.push(settings);
                continue;
            };
            match attached {
                Ok(()) => usable += 1,
                Err(error) if error.is_of_the_backend() => {
                    tracing::error!(
                        backend = %settings.name,
                        error = chain(&error),
                        "backend is unusable: until it is available, it receives no writes and data \
                         stored only there is unreadable"
                    );
                    is_provider_away |= is_provider && error.is_outage();
                    first.get_or_insert(error);
                }
                Err(error) => return Err(error),
            }
        }
        // An outage ends without an operator, and the cluster needs this node's vote meanwhile.
        if usable > 0 || is_provider_away {
            return Ok(());
        }
        // There is nothing else to go on with.
        for settings in silent {
            match self.attach(settings).await {
                Ok(()) => return Ok(()),
                Err(error) => {
                    first.get_or_insert(error);
                }
            }
        }
        first.map_or(Ok(()), Err)
    }

    /// Attaches a backend, or finds the one that was attached before.
    ///
    /// # Errors
    /// It cannot be used. Where it only lacks its identity, what lies there can be read from now on.
    pub(super) async fn attach(&self, settings: &BackendSettings) -> Result<(), AttachError> {
        let adapter = open(settings, self.timeout, self.memory, self.secrets).await?;
        self.attach_under(&settings.name, kind(&settings.kind), settings.prefix(), adapter)
            .await
    }

    /// As [`attach`](Self::attach), of a backend of this kind that is open.
    #[cfg(test)]
    pub(crate) async fn attach_adapter(
        &self,
        name: &BackendName,
        kind: &'static str,
        adapter: Arc<dyn Backend>,
    ) -> Result<(), AttachError> {
        self.attach_under(name, kind, KeyPrefix::root(), adapter).await
    }

    async fn attach_under(
        &self,
        name: &BackendName,
        kind: &'static str,
        prefix: KeyPrefix,
        adapter: Arc<dyn Backend>,
    ) -> Result<(), AttachError> {
        let (id, row) = match queries::backend_by_name(&self.metadata.local(), name)? {
            Some(found) => found,
            None if was_removed(self.metadata, name)? => return Err(AttachError::Removed(name.clone())),
            None => enter(self.metadata, name, kind, &prefix).await?,
        };
        if row.kind != kind {
            return Err(AttachError::OtherKind {
                name: name.clone(),
                attached: row.kind,
                configured: kind,
            });
        }
        if row.prefix != prefix.folder_path() {
            return Err(AttachError::OtherPrefix {
                name: name.clone(),
                attached: row.prefix,
            });
        }
        let expected = self.expected(id, row.nonce);
        // Nobody but the leader changes an identity; the others find it changed when they look again.
        if expected.incarnation.counter > IncarnationCounter::FIRST && self.metadata.leads_once_known().await
        {
            let taken = take_over_earlier(name, &*adapter, &prefix, &expected).await;
            taken.map_err(|source| AttachError::Backend {
                name: name.clone(),
                source,
            })?;
        }
        if row.state == BackendState::Attaching {
            let written = write_identity(&*adapter, &prefix, &expected).await;
            written.map_err(|source| AttachError::Backend {
                name: name.clone(),
                source,
            })?;
        }
        let found = read_identity(&*adapter, &prefix).await;
        let found = found.map_err(|source| AttachError::Backend {
            name: name.clone(),
            source,
        })?;
        let verdict = expected.judge(found);
        if verdict == Verdict::Ours
            && row.state != BackendState::Attaching
            && let Err(error) = remove_unfinished(&*adapter, &prefix).await
        {
            tracing::warn!(backend = %name, error = chain(&error), "cannot remove the leftovers of an unfinished identity write");
        }
        if verdict == Verdict::Ours && row.state == BackendState::Attaching {
            let readers = vec![self.metadata.session().id()];
            let activate = Command::ActivateBackend(ActivateBackend { backend: id, readers });
            match execute(self.metadata, name, activate).await? {
                // Where other nodes have sessions the leader activates it once all of them have read the
                // identity; or another node was faster.
                Outcome::Done | Outcome::Rejected(Rejection::SessionMissing(_) | Rejection::Changed) => {}
                outcome => {
                    return Err(AttachError::Refused {
                        name: name.clone(),
                        command: "ActivateBackend",
                        outcome,
                    });
                }
            }
        }
        let attached = AttachedBackend::new(adapter, prefix, expected);
        let attached = attached.map_err(|source| AttachError::Prefix {
            name: name.clone(),
            source,
        })?;
        self.take(name, attached, verdict).await
    }

    /// Uses a backend as far as its identity allows.
    async fn take(
        &self,
        name: &BackendName,
        attached: AttachedBackend,
        verdict: Verdict,
    ) -> Result<(), AttachError> {
        let id = attached.id;
        let not_ours = |verdict| {
            Err(AttachError::NotOurs {
                name: name.clone(),
                verdict,
            })
        };
        match verdict {
            Verdict::Ours => {}
            // Its guard lets reads pass and nothing else.
            Verdict::Missing => {
                if self.backends.get(id).is_none() {
                    // So that repair takes it for a source. If this fails, the first read finds out.
                    let _ = attached.check_identity().await;
                    self.backends.insert(attached);
                }
                return not_ours(verdict);
            }
            Verdict::EarlierIncarnation(_) | Verdict::Foreign(_) => return not_ours(verdict),
        }
        // So that the guard knows it before the first write.
        let checked = attached.check_identity().await;
        let checked = checked.map_err(|source| AttachError::Backend {
            name: name.clone(),
            source,
        })?;
        if checked != Verdict::Ours {
            return not_ours(checked);
        }
        self.backends.insert(attached);
        tracing::info!(backend = %name, id = %id, "backend attached");
        Ok(())
    }

    fn expected(&self, backend: BackendId, nonce: BackendNonce) -> BackendIdentity {
        let Identity {
            cluster, incarnation, ..
        } = self.identity;
        BackendIdentity {
            cluster: *cluster,
            incarnation: *incarnation,
            backend,
            nonce,
        }
    }
}

/// Makes the row of a backend, also under the name of one that was removed.
///
/// # Errors
/// The command did not get through.
pub(crate) async fn enter_backend(
    metadata: &Metadata,
    settings: &BackendSettings,
) -> Result<(), AttachError> {
    enter(metadata, &settings.name, kind(&settings.kind), &settings.prefix())
        .await
        .map(drop)
}

/// Whether the last backend of this name was removed.
pub(super) fn was_removed(metadata: &Metadata, name: &BackendName) -> Result<bool, Fault> {
    let last = queries::backends(&metadata.local())?
        .into_iter()
        .rfind(|(_, row)| row.name == *name);
    Ok(last.is_some_and(|(_, row)| row.state == BackendState::Removed))
}

async fn enter(
    metadata: &Metadata,
    name: &BackendName,
    kind: &'static str,
    prefix: &KeyPrefix,
) -> Result<(BackendId, BackendRecord), AttachError> {
    let mut nonce = [0; 16];
    getrandom::fill(&mut nonce).map_err(AttachError::Random)?;
    let attach = Command::AttachBackend(AttachBackend {
        name: name.clone(),
        kind: kind.to_owned(),
        spec: Bytes::new(),
        prefix: prefix.folder_path().to_owned(),
        nonce: BackendNonce(nonce),
    });
    let outcome = execute(metadata, name, attach).await?;
    let id = match outcome {
        // Or another node has entered it meanwhile.
        Outcome::BackendAttached(id) | Outcome::Rejected(Rejection::BackendExists(id)) => id,
        outcome => {
            return Err(AttachError::Refused {
                name: name.clone(),
                command: "AttachBackend",
                outcome,
            });
        }
    };
    match queries::backend(&metadata.local(), id)? {
        Some(row) => Ok((id, row)),
        None => Err(AttachError::Refused {
            name: name.clone(),
            command: "AttachBackend",
            outcome,
        }),
    }
}

async fn execute(metadata: &Metadata, name: &BackendName, command: Command) -> Result<Outcome, AttachError> {
    let executed = metadata.execute(command).await;
    executed.map_err(|source| AttachError::Execute {
        name: name.clone(),
        source,
    })
}

/// Takes over a backend from an earlier incarnation of the cluster, so that the nodes of that incarnation
/// stop deleting from it. Does nothing for any other backend.
async fn take_over_earlier(
    name: &BackendName,
    adapter: &dyn Backend,
    prefix: &KeyPrefix,
    expected: &BackendIdentity,
) -> Result<(), node_backend::Error> {
    let found = read_identity(adapter, prefix).await?;
    let Verdict::EarlierIncarnation(earlier) = expected.judge(found) else {
        return Ok(());
    };
    take_over(adapter, prefix, expected).await?;
    tracing::warn!(
        backend = %name,
        earlier = %earlier.incarnation,
        incarnation = %expected.incarnation,
        "took over a backend from an earlier cluster incarnation"
    );
    Ok(())
}

pub(super) fn kind(kind: &BackendKind) -> &'static str {
    match kind {
        BackendKind::Fs { .. } => "fs",
        BackendKind::S3(_) => "s3",
        BackendKind::Memory => "memory",
    }
}

pub(super) async fn open(
    settings: &BackendSettings,
    limit: Duration,
    memory: &BodyMemory,
    secrets: &BackendSecrets,
) -> Result<Arc<dyn Backend>, AttachError> {
    match &settings.kind {
        BackendKind::Memory => Ok(decorated(MemoryBackend::new(settings.name.clone()), limit)),
        BackendKind::S3(options) => Ok(decorated(
            open_bucket(&settings.name, options, secrets, limit).await?,
            limit,
        )),
        BackendKind::Fs { path, .. } => {
            let opening = timeout(limit, open_folder(&settings.name, path)).await;
            let opened = opening.unwrap_or_else(|elapsed| {
                let name = Arc::new(settings.name.clone());
                let error = node_backend::Error::new(ErrorKind::Unavailable, Operation::Open, &name);
                Err(AttachError::Backend {
                    name: settings.name.clone(),
                    source: error.with_source(elapsed),
                })
            });
            Ok(decorated(opened?.with_memory(memory.clone()), limit))
        }
    }
}

async fn open_bucket(
    name: &BackendName,
    options: &S3Options,
    secrets: &BackendSecrets,
    limit: Duration,
) -> Result<S3Backend, AttachError> {
    let opened = match secrets.source(name) {
        Some(keys) => S3Backend::open(name.clone(), options.clone(), keys, limit).await,
        None => {
            let error = node_backend::Error::new(ErrorKind::Denied, Operation::Open, &Arc::new(name.clone()));
            Err(error.with_source(
                "this node's configuration file has no credentials for the backend: add the backend to \
                 the file and reload",
            ))
        }
    };
    opened.map_err(|source| AttachError::Backend {
        name: name.clone(),
        source,
    })
}

async fn open_folder(name: &BackendName, path: &Path) -> Result<FsBackend, AttachError> {
    let options = FsOptions {
        path: path.to_owned(),
        root: RootPolicy::MustExist,
    };
    let opened = FsBackend::open(name.clone(), options).await;
    opened.map_err(|source| AttachError::Backend {
        name: name.clone(),
        source,
    })
}

/// What a backend says of whose it is, before anything is known of it. Waits for a disk as long as it takes.
///
/// # Errors
/// It answers that it cannot tell.
pub(super) async fn found_on(
    settings: &BackendSettings,
    secrets: &BackendSecrets,
) -> Result<Found, AttachError> {
    let (name, prefix) = (&settings.name, settings.prefix());
    let found = match &settings.kind {
        // The memory of a process that starts is empty.
        BackendKind::Memory => Ok(Found::Missing),
        BackendKind::Fs { path, .. } => read_identity(&open_folder(name, path).await?, &prefix).await,
        BackendKind::S3(options) => {
            let bucket = open_bucket(name, options, secrets, LONGEST_LOOK).await?;
            read_identity(&*decorated(bucket, LONGEST_LOOK), &prefix).await
        }
    };
    found.map_err(|source| AttachError::Backend {
        name: settings.name.clone(),
        source,
    })
}

/// The life of `cluster` that uses a backend now; `None` where it cannot be told from here.
pub(super) async fn life_on(
    settings: &BackendSettings,
    secrets: &BackendSecrets,
    cluster: ClusterId,
) -> Option<Incarnation> {
    match found_on(settings, secrets).await {
        Ok(Found::Identity(found)) if found.cluster == cluster => Some(found.incarnation),
        _ => None,
    }
}

fn decorated(backend: impl Backend, limit: Duration) -> Arc<dyn Backend> {
    Arc::new(Observe::new(Timeout::new(backend, limit), BACKEND_METRICS))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Loader;

    #[tokio::test]
    async fn every_kind_of_backend_is_bounded_by_the_timeout_of_the_settings() {
        let folder = tempfile::tempdir().unwrap();
        let yaml = format!(
            "server: {{backend_timeout: 7s}}\nbackends: [{{name: a, type: memory}}, {{name: b, path: {}}}, \
             {{name: c, endpoint: 'http://localhost', bucket: c, access_key_id: c, secret_access_key: c}}]",
            folder.path().display()
        );
        let loaded = Loader::new().text("test.yaml", &yaml).load().unwrap();
        let settings = loaded.config.cluster;
        let memory = BodyMemory::unbounded();
        for backend in &settings.backends {
            let opened = open(
                backend,
                settings.backend_timeout,
                &memory,
                &loaded.config.node.backend_secrets,
            )
            .await
            .unwrap();
            let stack = format!("{opened:?}");
            assert!(
                stack.contains("Timeout") && stack.contains("limit: 7s"),
                "{stack}"
            );
        }
    }
}
