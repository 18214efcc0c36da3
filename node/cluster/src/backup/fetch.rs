//! Reads a state from the automatic backups on the backends, without a running node.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::io::{Read, Write};
use std::sync::Arc;

use node_common::chain;
use node_config::{Config, NodeConfig};
use node_crypto::ClusterSecret;
use node_identity::secret;
use node_server::lifecycle::AssembleError as Error;
use node_storage::replicas::markers::Conflict;
use raft::{RollForward, Store};
use raft_machine::queries;
use raft_types::records::BackendState;
use raft_types::{BackendName, IncarnationCounter, MillisUtc, Proposal};
use tempfile::{NamedTempFile, TempDir};

use super::archive::{self, CopyFault};
use super::histories::Histories;
use super::lineage::Lineage;
use super::seal::SealedPieces;
use super::stored::{Reached, Reader, Stored};
use crate::attachment::access::BackendAccess;

/// A state in a temporary folder.
pub struct Fetched {
    /// The state, which later log entries can still be applied to.
    pub state: RollForward,
    folder: TempDir,
    /// Whether a newer state may exist that could not be read.
    pub may_be_stale: bool,
    /// The backends that may hold a newer state, but could not be read.
    pub unread: Vec<BackendName>,
    /// Whether the backends that could be read show that there was a newer state.
    pub is_known_stale: bool,
    /// Set if the backends have changes that this state lacks. No such state is backed up automatically.
    pub conflict: Option<Conflict>,
    /// Whether the automatic backups of its incarnation hold more than one history.
    pub has_forked_backups: bool,
    /// The last states of the other histories, as far as they can be restored, newest first.
    pub other_histories: Vec<Fetched>,
}

impl Fetched {
    fn new(state: RollForward, folder: TempDir, conflict: Option<Conflict>) -> Self {
        Self {
            conflict,
            state,
            folder,
            may_be_stale: false,
            unread: Vec::new(),
            is_known_stale: false,
            has_forked_backups: false,
            other_histories: Vec::new(),
        }
    }

    /// Copies the state of a data directory.
    pub fn from_store(store: &Store) -> Result<Self, Error> {
        let folder = temporary_folder()?;
        Self::with_own_conflict(store.export(folder.path())?, folder)
    }

    /// Reads the unsealed contents of a backup file.
    pub fn from_copy(copy: &mut dyn Read) -> Result<Self, Error> {
        let folder = temporary_folder()?;
        Self::with_own_conflict(RollForward::new(copy, folder.path())?, folder)
    }

    fn with_own_conflict(state: RollForward, folder: TempDir) -> Result<Self, Error> {
        let conflict = Conflict::read(&state.view())?;
        Ok(Self::new(state, folder, conflict))
    }

    /// The history that this state is on.
    pub fn lineage(&self) -> Result<Lineage, raft_machine::Fault> {
        let mut lineage = Lineage::new(
            &self.state.view(),
            self.state.identity().1,
            self.state.next() - 1,
            self.state.fingerprints(),
            self.conflict.as_ref(),
        )?;
        lineage.has_forked_backups = self.has_forked_backups;
        Ok(lineage)
    }

    /// This state, and then its `other_histories`.
    pub fn into_histories(mut self) -> Vec<Self> {
        let mut all = std::mem::take(&mut self.other_histories);
        all.insert(0, self);
        all
    }

    /// Removes the first of `backups` that is a later state of this one's history.
    pub fn take_successor(&self, backups: &mut Vec<Self>) -> Result<Option<Self>, raft_machine::Fault> {
        let lineage = self.lineage()?;
        for (index, backup) in backups.iter().enumerate() {
            if !self.is_split() && lineage.is_continued_by(&backup.lineage()?) {
                return Ok(Some(backups.remove(index)));
            }
        }
        Ok(None)
    }

    /// See [`Conflict::halted_at`].
    pub(crate) fn halted_at(&self) -> Option<u64> {
        self.conflict.as_ref()?.halted_at
    }

    /// Whether it went on serving in a conflict. The automatic backups may then be another history's, whatever their index.
    pub fn is_split(&self) -> bool {
        self.conflict.as_ref().is_some_and(Conflict::is_split)
    }

    /// Its incarnation and last log index. The entries of a halted cluster's starts do not make it newer than a backup.
    pub fn position(&self) -> (IncarnationCounter, u64) {
        let index = self.halted_at().unwrap_or(self.state.next() - 1);
        (self.state.identity().1.counter, index)
    }

    /// Turns the state into a temporary backup file.
    pub fn into_file(self, local: &NodeConfig) -> Result<NamedTempFile, Error> {
        let mut id = [0; 16];
        getrandom::fill(&mut id).map_err(|error| error.to_string())?;
        let mut file = NamedTempFile::with_prefix("holdfast-backup")?;
        for piece in SealedPieces::new(self.state.finish()?, Arc::new(cluster_secret(local)?), id) {
            file.write_all(&piece?)?;
        }
        self.folder.close()?;
        Ok(file)
    }
}

/// Creates a folder for a state, which is deleted on drop.
pub fn temporary_folder() -> Result<TempDir, Error> {
    let folder = tempfile::Builder::new().prefix("holdfast-backup").tempdir();
    Ok(folder.map_err(|error| {
        format!("cannot create a temporary folder; set TMPDIR to a writable directory: {error}")
    })?)
}

fn cluster_secret(local: &NodeConfig) -> Result<ClusterSecret, String> {
    secret::of_earlier_incarnation(local).map_err(|error| {
        format!(
            "the backups need the cluster secret at {}: {error}. Copy it from another node or a recovery kit; if it is \
             lost, run `holdfast rebuild --no-backup`",
            secret::place(local).display()
        )
    })
}

/// The newest state up to `until`, `only` of one incarnation if given;
/// `None` if the backends hold no backup. Reports to `warn` what it could not use, and
/// blocks on the disk. Of several histories, it returns the one whose last change is the most recent.
pub async fn fetch(
    config: &Config,
    until: MillisUtc,
    only: Option<IncarnationCounter>,
    warn: &dyn Fn(String),
) -> Result<Option<Fetched>, Error> {
    let access = BackendAccess::new(config)?;
    let mut stored = Stored::list(config, &access).await;
    stored
        .files
        .retain(|name, _| only.is_none_or(|only| name.incarnation == only.0));
    if stored.files.is_empty() {
        report_unread(&stored.unread, warn);
        return Ok(None);
    }
    let quiet = Reader::new(&stored, cluster_secret(&config.node)?, &drop).await;
    let newest = archive::snapshots(&stored.files).rfind(|snapshot| snapshot.end <= until.0);
    let incarnation = newest.map_or(0, |snapshot| snapshot.incarnation);
    let mut histories = quiet.histories(incarnation).await;
    if histories.is_empty() {
        let fetched = replay_newest(config, &stored, until, only, warn).await?;
        histories = stored.histories_by_time(newest, until, &fetched.lineage()?);
        if histories.is_empty() {
            return Ok(Some(fetched));
        }
    }
    Ok(Some(
        replay_each(config, &stored, incarnation, &histories, until, only, warn).await?,
    ))
}

/// Replays each history of an incarnation from its own backends, and returns the one that has changed last.
async fn replay_each(
    config: &Config,
    stored: &Stored,
    incarnation: u32,
    histories: &Histories,
    until: MillisUtc,
    only: Option<IncarnationCounter>,
    warn: &dyn Fn(String),
) -> Result<Fetched, Error> {
    let mut ends = Vec::new();
    let mut failure = None;
    for backends in histories {
        let warnings = RefCell::new(Vec::new());
        let collect = |warning| warnings.borrow_mut().push(warning);
        let files = stored.restricted_to(incarnation, backends);
        match replay_newest(config, &files, until, only, &collect).await {
            Ok(end) => ends.push((end.state.time()?, end.lineage()?, end, warnings.take())),
            Err(error) => {
                let names = Vec::from_iter(backends.iter().map(|name| name.as_str())).join(", ");
                warn(format!(
                    "cannot use the history on backends {names}: {}",
                    chain(&*error)
                ));
                failure = Some(error);
            }
        }
    }
    ends.sort_by_key(|(time, _, end, _)| (Reverse(end.position().0), Reverse(*time)));
    let mut ends = ends.into_iter();
    let Some((_, lineage, mut newest, warnings)) = ends.next() else {
        return Err(failure.unwrap_or_else(|| "no snapshot can be used".into()));
    };
    warnings.into_iter().for_each(warn);
    newest.has_forked_backups = newest.position().0.0 == incarnation;
    // A replay up to a time can end before the fork.
    for (_, other_lineage, mut other, _) in ends {
        if other.position().0 == newest.position().0 && !other_lineage.has_only_commands_of(&lineage) {
            other.has_forked_backups = true;
            newest.other_histories.push(other);
        }
    }
    Ok(newest)
}

/// Replays the log onto the newest usable snapshot.
async fn replay_newest(
    config: &Config,
    stored: &Stored,
    until: MillisUtc,
    only: Option<IncarnationCounter>,
    warn: &dyn Fn(String),
) -> Result<Fetched, Error> {
    let reader = Reader::new(stored, cluster_secret(&config.node)?, warn).await;
    let snapshots = || archive::snapshots(&stored.files);
    let mut failure = match snapshots().map(|snapshot| snapshot.end).min() {
        Some(time) => format!(
            "no complete snapshot is that old; choose a time after {}",
            node_common::human::moment(time + 999)
        ),
        None => "the backends hold no complete snapshot".to_owned(),
    };
    for snapshot in snapshots().rev().filter(|snapshot| snapshot.end <= until.0) {
        let folder = temporary_folder()?;
        let state = match reader.load(snapshot, &folder).await {
            Ok(state) => state,
            Err(error) => {
                warn(format!("cannot use snapshot {snapshot}: {}", chain(&*error)));
                failure = match error.downcast_ref::<CopyFault>() {
                    Some(CopyFault::OtherSecret) => {
                        "no snapshot can be used with these keys; use this cluster's newest recovery kit"
                            .into()
                    }
                    _ => "no snapshot can be used".into(),
                };
                continue;
            }
        };
        let reached = reader
            .replay(&state, |segment| Ok(state.apply(segment, until)?))
            .await;
        let mut fetched = Fetched::new(state, folder, None);
        fetched.has_forked_backups = reader.has_met_fork.get();
        if reached == Reached::Time {
            return Ok(fetched);
        }
        let unread = unread_backends(config, stored, &fetched.state)?;
        report_unread(&unread, warn);
        let newest = stored.newest_incarnation;
        let successor = snapshots().find(|other| other.incarnation > snapshot.incarnation);
        let has_later_incarnation = only.is_none()
            && newest > snapshot.incarnation
            && successor.is_none_or(|successor| successor.end <= until.0);
        if has_later_incarnation {
            warn(format!(
                "the cluster went on as incarnation {newest}, of which no backup can be read"
            ));
        }
        fetched.is_known_stale = reached == Reached::Gap || has_later_incarnation;
        fetched.may_be_stale = fetched.is_known_stale || !unread.is_empty();
        fetched.unread = unread.into_iter().map(|(name, _)| name).collect();
        return Ok(fetched);
    }
    report_unread(&stored.unread, warn);
    Err(failure.into())
}

/// The backends of `state` whose files are unknown, with the reason.
fn unread_backends(
    config: &Config,
    stored: &Stored,
    state: &RollForward,
) -> Result<Vec<(BackendName, String)>, Error> {
    let rows = queries::backends(&state.view())?;
    let mut unread = stored.unread.clone();
    unread.retain(|(name, _)| {
        let row = rows.iter().rfind(|(_, row)| row.name == *name);
        row.is_none_or(|(_, row)| row.state != BackendState::Removed)
    });
    for (_, row) in rows {
        let is_configured = config
            .cluster
            .backends
            .iter()
            .any(|settings| settings.name == row.name);
        if row.state == BackendState::Active && !is_configured {
            unread.push((row.name, "it is not in this configuration".to_owned()));
        }
    }
    Ok(unread)
}

fn report_unread(unread: &[(BackendName, String)], warn: &dyn Fn(String)) {
    for (name, why) in unread {
        warn(format!(
            "backend {name} may hold a newer backup, but cannot be read: {why}"
        ));
    }
}

/// Reads every copy of the automatic backups. Returns their number, and how many cannot be used.
pub async fn verify_all(config: &Config, warn: &dyn Fn(String)) -> Result<(usize, usize), Error> {
    let access = BackendAccess::new(config)?;
    let stored = Stored::list(config, &access).await;
    let reader = Reader::new(&stored, cluster_secret(&config.node)?, warn).await;
    Ok(reader.verify_all().await)
}

/// Replays the backed-up log after `earlier`, and shows `seen` each proposal with the state after its entry.
pub async fn trace_after(
    config: &Config,
    earlier: &Fetched,
    warn: &dyn Fn(String),
    mut seen: impl FnMut(&Proposal, &raft::View) -> Result<(), raft_machine::Fault>,
) -> Result<(), Error> {
    let access = BackendAccess::new(config)?;
    let stored = Stored::list(config, &access).await;
    let reader = Reader::new(&stored, cluster_secret(&config.node)?, warn).await;
    let (incarnation, index) = earlier.position();
    let start = (incarnation.0, index);
    let snapshots = || archive::snapshots(&stored.files);
    let first = snapshots().rfind(|snapshot| (snapshot.incarnation, snapshot.index) <= start);
    let mut reached = (0, 0);
    // A later snapshot continues after a gap, or in another incarnation.
    for snapshot in snapshots().filter(|snapshot| Some(*snapshot) >= first) {
        if (snapshot.incarnation, snapshot.index) < reached {
            continue;
        }
        let folder = temporary_folder()?;
        let Ok(state) = reader.load(snapshot, &folder).await else {
            continue;
        };
        let apply = |segment: &raft::LogSegment| {
            while let Some(proposals) = state.apply_next(segment)? {
                if (snapshot.incarnation, state.next() - 1) > start {
                    let view = state.view();
                    proposals.iter().try_for_each(|proposal| seen(proposal, &view))?;
                }
            }
            Ok(true)
        };
        reader.replay(&state, apply).await;
        reached = (snapshot.incarnation, state.next());
    }
    Ok(())
}
