//! Reads back every copy of the backup files, and rewrites those that are damaged or missing. A file without an intact
//! copy is recorded in the [`Position`], so that the restorable span leaves it out.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use node_backend::Operation;
use node_backend::meter::{cost, housekeeping};
use node_common::{chain, names};
use node_server::lifecycle::AssembleError as Error;
use node_storage::jobs::Allowance;
use node_storage::replicas::AttachedBackend;
use raft_machine::Fault;
use raft_time::Age as _;
use raft_types::BackendId;
use raft_types::records::Counts;

use super::archive::{self, CopyFault, FileCopy, Kind, Name};
use super::open::Continuation;
use super::position::Position;
use super::shipper::Shipper;

/// The time between passes over all backends.
pub(super) const INTERVAL_MS: u64 = 86_400_000;

/// Files are read for this long in each step, because the log waits meanwhile.
const SLICE: Duration = Duration::from_millis(100);

pub(super) type Copies = Vec<(Arc<AttachedBackend>, FileCopy)>;

/// Which copies a pass reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    /// Like `Free`, but only of the newest backup and of files that need another copy. Damage widens it to `Free`.
    Newest,
    /// Those that cost nothing to read.
    Free,
    /// All, as far as the budgets allow.
    All,
}

/// A pass in progress.
#[derive(Debug)]
pub(super) struct Scrub {
    extent: Extent,
    /// The next file is last.
    queue: Vec<(Name, Copies)>,
    newest: Option<Name>,
    /// Whether every backend was listed. Otherwise a damaged file may have another copy.
    knows_all_copies: bool,
    /// The files of the newest backup of which no copy could be read.
    unread: u64,
    continuation: Option<Continuation>,
    allowance: Allowance,
}

/// What a step of a pass has found.
#[derive(Default)]
pub(super) struct Losses {
    pub(super) any_file: bool,
    pub(super) newest_snapshot: bool,
}

impl Scrub {
    pub(super) fn new(extent: Extent, mut files: BTreeMap<Name, Copies>, knows_all_copies: bool) -> Self {
        let newest = archive::snapshots(&files).next_back();
        // A budget may run out. So the newest backup goes first, and the others in a different order each time.
        let random = RandomState::new();
        let mut backups = archive::backups(&files);
        backups.sort_by_key(|name| (Some(*name) < newest).then(|| random.hash_one(name.index)));
        let names = backups.into_iter().flat_map(Name::pieces);
        let mut queue: Vec<_> = names.filter_map(|name| files.remove_entry(&name)).collect();
        queue.reverse();
        Self {
            knows_all_copies,
            unread: 0,
            extent,
            queue,
            newest,
            continuation: None,
            allowance: Allowance::new("backup-read"),
        }
    }

    /// Forgets the copies that were deleted from a backend, which would otherwise look damaged.
    pub(super) fn forget(&mut self, backend: BackendId, deleted: &BTreeSet<Name>) {
        for (name, copies) in &mut self.queue {
            copies.retain(|(holder, _)| holder.id != backend || !deleted.contains(name));
        }
        self.queue.retain(|(_, copies)| !copies.is_empty());
    }

    fn is_newest(&self, name: &Name) -> bool {
        self.newest.is_some_and(|newest| name.is_needed_from(&newest))
    }

    pub(super) fn is_finished(&self) -> bool {
        self.queue.is_empty()
    }
}

impl Shipper {
    /// Whether a pass over the backup files is in progress.
    pub async fn is_scrubbing(&self) -> bool {
        self.progress.lock().await.scrub.is_some()
    }

    pub(super) async fn scrub_some(&self, scrub: &mut Scrub) -> Result<Losses, Error> {
        let before = Position::read(&self.backup.metadata.local())?;
        let mut position = before.clone();
        let mut losses = Losses::default();
        let began = raft_time::monotonic();
        while began.age() < SLICE
            && let Some((name, copies)) = scrub.queue.pop()
        {
            if housekeeping(Box::pin(self.scrub_file(scrub, name, &copies))).await? {
                continue;
            }
            tracing::error!(file = %name, "no copy of a backup file is intact");
            if name.incarnation == position.incarnation {
                position.record_loss(&name);
                losses.any_file = true;
                losses.newest_snapshot |=
                    name.kind != Kind::Log && scrub.newest.is_some_and(|newest| newest.index == name.index);
            }
        }
        let commands = scrub.allowance.take_commands(&self.backup.metadata.local())?;
        for command in commands {
            self.backup.metadata.execute(command).await?;
        }
        if scrub.is_finished() && scrub.extent == Extent::All {
            position.scrubbed_ms = self.now_ms();
            position.unread_files = scrub.unread;
        }
        if position != before {
            position.save(&self.backup.metadata).await?;
        }
        Ok(losses)
    }

    /// Returns `false` if every copy is damaged.
    async fn scrub_file(&self, scrub: &mut Scrub, name: Name, copies: &Copies) -> Result<bool, Fault> {
        let after = scrub.continuation.take().filter(|_| name.number > 0);
        if name.number > 0 && after.is_none() {
            // It cannot be verified without the previous piece.
            return Ok(true);
        }
        if scrub.extent == Extent::Newest && !scrub.is_newest(&name) {
            let size = copies.first().map_or(0, |(_, copy)| copy.size);
            if self.lacking_targets(scrub, &name, copies, size)?.is_empty() {
                return Ok(true);
            }
        }
        let mut intact = None;
        let mut damaged = Vec::new();
        for (holder, copy) in copies {
            // A billed copy is worth its price once the free ones are damaged.
            let is_needed = intact.is_none() && !damaged.is_empty();
            let is_included = scrub.extent == Extent::All || self.is_free(holder) || is_needed;
            if is_included && self.try_spend(scrub, &name, holder.id, cost(Operation::Get, copy.size))? {
                metrics::counter!(names::INTEGRITY_CHECKS, "operation" => "backup").increment(1);
                match copy.read(&name, after, &self.backup.secret).await {
                    Ok(read) => intact = Some(read),
                    Err(fault) => {
                        tracing::warn!(file = %name, backend = %holder.backend.name(), %fault, "cannot use a copy of a backup file");
                        if let CopyFault::Damaged(_) | CopyFault::OtherSecret = fault {
                            metrics::counter!(names::INTEGRITY_ERRORS, "operation" => "backup").increment(1);
                            damaged.push(Arc::clone(holder));
                        }
                    }
                }
            }
        }
        if scrub.extent == Extent::Newest && !damaged.is_empty() {
            scrub.extent = Extent::Free;
        }
        let Some((bytes, continuation)) = intact else {
            let is_lost = scrub.knows_all_copies && damaged.len() == copies.len();
            let is_newest = scrub.is_newest(&name);
            scrub.unread += u64::from(is_newest && !is_lost);
            return Ok(!is_lost);
        };
        scrub.continuation = continuation;
        let further = self.lacking_targets(scrub, &name, copies, bytes.len() as u64)?;
        for target in damaged.into_iter().chain(further) {
            if self.try_spend(scrub, &name, target.id, cost(Operation::Put, bytes.len() as u64))? {
                self.rewrite(target, name, bytes.clone()).await;
            } else {
                let backend = target.backend.name();
                tracing::warn!(file = %name, %backend, "housekeeping.share does not allow rewriting a backup file");
            }
        }
        Ok(true)
    }

    /// The backends that should get another copy of a file.
    fn lacking_targets(
        &self,
        scrub: &Scrub,
        name: &Name,
        copies: &Copies,
        size: u64,
    ) -> Result<Vec<Arc<AttachedBackend>>, Fault> {
        let holders = copies.iter().map(|(holder, _)| Arc::clone(holder)).collect();
        let mut targets = self.further_targets(holders, size)?;
        targets.retain(|target| scrub.is_newest(name) || !self.ledger.was_pruned(target.id, name));
        Ok(targets)
    }

    /// Older backups leave half of the allowance to the newest.
    fn try_spend(
        &self,
        scrub: &mut Scrub,
        name: &Name,
        backend: BackendId,
        cost: Counts,
    ) -> Result<bool, Fault> {
        let part = if scrub.is_newest(name) {
            Allowance::PART
        } else {
            Allowance::PART / 2.0
        };
        let view = self.backup.metadata.local();
        scrub
            .allowance
            .try_spend(&self.backends, &view, backend, cost, part)
    }

    /// A failure is left for the next pass.
    async fn rewrite(&self, target: Arc<AttachedBackend>, name: Name, bytes: Bytes) {
        let backend = Arc::clone(target.backend.name());
        match self.put_copy(target, name, bytes).await {
            Ok(_) => tracing::info!(file = %name, %backend, "rewrote a copy of a backup file"),
            Err(error) => {
                tracing::warn!(file = %name, %backend, error = chain(&*error), "cannot rewrite a backup file");
            }
        }
    }
}
