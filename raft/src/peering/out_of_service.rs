//! A node that is out of service. It runs no Raft core and only responds to probes, until it may heal.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_types::status_code::Code;
use raft_types::{MillisUtc, Proposal};
use tokio::sync::watch;
use tonic::Status;

use super::server::serve_out_of_service;
use crate::directory::{Identity, Membership, Phase};
use crate::health::blocking;
use crate::log::batch::{batch_of, proposals_of};
use crate::monitor::{DIVERGED, NEEDS_QUORUM, damaged};
use crate::network::wire::{HealthReport, ProbeRequest, Stage};
use crate::store::health_record::Record;
use crate::symptoms::Symptoms;
use crate::{Error, Fatal, FatalCause, OpenOptions, Peering, Store, View, network};

/// How often the record is read again, for an operator's decision.
const POLL: Duration = Duration::from_millis(500);

/// Responds to probes.
pub(crate) struct OutOfService {
    pub(crate) identity: Identity,
    pub(crate) membership: Membership,
    report: Mutex<HealthReport>,
    /// The term of the leader that has permitted healing.
    permission: watch::Sender<Option<u64>>,
}

impl OutOfService {
    pub(crate) fn answer_probe(&self, request: ProbeRequest) -> Result<HealthReport, Status> {
        network::check_address(&self.membership, self.identity.raft_id, request.header.as_ref())?;
        let own = self.report.lock().clone();
        if let Some(theirs) = request
            .report
            .filter(|theirs| theirs.may_heal && own.stage() == Stage::Damaged)
        {
            self.permission.send_replace(Some(theirs.term));
        }
        Ok(own)
    }

    /// Returns once the directory may be opened.
    async fn wait(&self, path: &Path, notify: &mut (dyn FnMut(&str) + Send)) -> Result<(), Error> {
        let mut permission = self.permission.subscribe();
        while let Some((_, mut record)) = read_if_out_of_service(path).await? {
            let problem = match record.stage() {
                Stage::Diverged => DIVERGED.to_owned(),
                _ => format!(
                    "{}. It is out of service until it has healed itself; {NEEDS_QUORUM}",
                    record.reason
                ),
            };
            if self.report.lock().stage != record.stage {
                tracing::error!(problem, "this node is out of service");
                notify(&problem);
                *self.report.lock() = HealthReport {
                    stage: record.stage,
                    // After a divergence, an operator decides.
                    committed: record.committed.filter(|_| record.fork.is_none()),
                    problems: vec![problem],
                    problem_codes: vec![Code::OutOfService.name().to_owned()],
                    fork_index: record.fork.unwrap_or_default(),
                    // Releases before 0.6.0 recorded only a recent entry.
                    diverged_index: record
                        .diverged_index
                        .unwrap_or(record.committed.unwrap_or_default().index),
                    ..HealthReport::default()
                };
            }
            // A timeout only means that there is no permission yet.
            let _ = tokio::time::timeout(POLL, permission.changed()).await;
            let term = *permission.borrow();
            if let Some(term) = term {
                let path = path.to_owned();
                return blocking(move || record.begin_reset(&path, term)).await;
            }
        }
        Ok(())
    }
}

fn read_member(path: &Path) -> Result<Option<(Identity, Record)>, Error> {
    let Some(identity) = Identity::read(path)?.filter(|identity| identity.life_phase() == Phase::Member)
    else {
        return Ok(None);
    };
    let record = Record::read(path, &identity)?;
    Ok(Some((identity, record)))
}

async fn read_if_out_of_service(path: &Path) -> Result<Option<(Identity, Record)>, Error> {
    let path = path.to_owned();
    let member = blocking(move || read_member(&path)).await?;
    Ok(member.filter(|(_, record)| record.is_out_of_service()))
}

/// The cause may be gone, such as a volume that was mounted late.
fn retry_opening(path: &Path) -> Result<(), Error> {
    if let Some((_, mut record)) = read_member(path)?
        && let Some(stage) = record.retry_stage.take()
    {
        record.stage = stage;
        record.write(path)?;
    }
    Ok(())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Found {
    Opening,
    Running,
}

/// Takes the node out of service. Returns false if it has no peers to heal from, or its disk fails.
fn mark_damaged(path: &Path, reason: &str, found: Found) -> bool {
    let Ok(Some((identity, mut record))) = read_member(path) else {
        return false;
    };
    if record.is_out_of_service() {
        return true;
    }
    if Symptoms::decode(reason).has_environment_error
        || record.watermarks.is_empty()
        || identity.membership().is_none()
    {
        return false;
    }
    record.retry_stage = (found == Found::Opening).then_some(record.stage);
    record.set_stage(Stage::Damaged);
    reason.clone_into(&mut record.reason);
    record.write(path).is_ok()
}

/// Turns a fatal error that damaged files have caused into a restart.
fn restart_on_damage(path: PathBuf, fatal: Fatal) -> Fatal {
    Fatal::with(move |cause| {
        let reason = damaged(cause);
        if Symptoms::decode(&reason).has_damage
            && !matches!(cause, FatalCause::Restart(_))
            && mark_damaged(&path, &reason, Found::Running)
        {
            fatal.trigger(&FatalCause::Restart(reason));
        } else {
            fatal.trigger(cause);
        }
    })
}

impl Store {
    /// Like [`Store::open`] for a node with peers. If its metadata cannot be trusted, tells `notify` why, waits until
    /// the leader lets it heal, and returns an empty member that the leader fills.
    ///
    /// # Errors
    /// As [`Store::open`], except for damage that peers can heal.
    pub async fn open_or_heal(
        mut options: OpenOptions,
        peering: &mut Peering,
        notify: &mut (dyn FnMut(&str) + Send),
    ) -> Result<Self, Error> {
        let path = options.path.clone();
        options.fatal = restart_on_damage(path.clone(), options.fatal);
        let directory = path.clone();
        blocking(move || retry_opening(&directory)).await?;
        loop {
            if let Some((identity, _)) = read_if_out_of_service(&path).await? {
                let out_of_service = Arc::new(OutOfService {
                    membership: identity
                        .membership()
                        .ok_or_else(|| Error::NotAMember { path: path.clone() })?,
                    identity,
                    report: Mutex::default(),
                    permission: watch::Sender::new(None),
                });
                serve_out_of_service(
                    peering,
                    Arc::clone(&out_of_service),
                    out_of_service.wait(&path, notify),
                )
                .await?;
            }
            let options = options.clone();
            let opened = blocking(move || match Self::open(options) {
                Err(Error::Damaged { path, damage })
                    if mark_damaged(&path, &damaged(&damage), Found::Opening) =>
                {
                    Ok(None)
                }
                opened => opened.map(Some),
            });
            if let Some(store) = opened.await? {
                return Ok(store);
            }
        }
    }
}

/// The data directory of a node that alone has committed some entries. The node may be running. Blocks on the disk.
#[derive(Debug)]
pub struct Divergence {
    store: Store,
    record: Record,
}

impl Divergence {
    /// Whether the node of this data directory is known to have diverged.
    #[must_use]
    pub fn exists(path: &Path) -> bool {
        matches!(read_member(path), Ok(Some((_, record))) if record.stage() == Stage::Diverged)
    }

    /// `None` if the node has not diverged.
    ///
    /// # Errors
    /// As [`Store::open`].
    pub fn open(options: OpenOptions) -> Result<Option<Self>, Error> {
        match read_member(&options.path)? {
            Some((_, record)) if record.stage() == Stage::Diverged => Ok(Some(Self {
                store: Store::open(options)?,
                record,
            })),
            _ => Ok(None),
        }
    }

    /// The last log index that the cluster is known to share.
    #[must_use]
    pub fn fork(&self) -> u64 {
        self.record.fork.unwrap_or_default()
    }

    /// Whether the log still has every entry after the fork.
    #[must_use]
    pub fn is_log_complete(&self) -> bool {
        self.store.log.extent().purged < Some(self.fork())
    }

    /// The node's state.
    #[must_use]
    pub fn view(&self) -> View {
        self.store.state.view()
    }

    /// Calls `visit` with each proposal after the fork, and its time.
    ///
    /// # Errors
    /// The log cannot be read.
    pub fn visit_proposals(&self, mut visit: impl FnMut(MillisUtc, Proposal)) -> Result<(), Error> {
        let log = &self.store.log;
        let mut next = self.fork() + 1;
        loop {
            let entries = log.entries_from(next).map_err(Error::io("read", log.path()))?;
            let Some(last) = entries.last() else { return Ok(()) };
            next = last.log_id.index() + 1;
            for entry in &entries {
                let time = MillisUtc(batch_of(entry).map_or(0, |batch| batch.now));
                proposals_of(entry).for_each(|proposal| visit(time, proposal));
            }
        }
    }

    /// Lets the node heal from the cluster. Its metadata is then moved to a folder `diverged-…`.
    ///
    /// # Errors
    /// The disk fails.
    pub fn discard(self) -> Result<(), Error> {
        let Self { store, mut record } = self;
        let path = store.path.clone();
        // A running node opens the directory soon after the record changes.
        drop(store);
        record.set_stage(Stage::Damaged);
        record.write(&path)
    }
}
