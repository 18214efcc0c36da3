//! While a request budget delays the next log file, writes the new entries to the targets without such a budget.
//!
//! Only restores read these interim files. The log still goes to all targets, and deletions wait for it, so a provider's
//! own copy stays complete.

use std::collections::BTreeMap;

use node_backend::Target;
use node_server::lifecycle::{AssembleError as Error, chain};
use node_storage::replicas::AttachedBackend;
use raft_machine::{Fault, queries};
use raft_time::Age as _;
use raft_types::BackendId;
use raft_types::current::Feature;

use super::archive::{Kind, Name};
use super::budget::file_cost;
use super::holder::delete_files;
use super::position::Position;
use super::shipper::Shipper;
use super::tail::Tail;
use super::targets::Written;

#[derive(Debug, Default)]
pub(super) struct Interim {
    /// The entries that are in no file.
    tail: Option<Tail>,
    /// The files that this leader has written since the last log file, with their sizes.
    files: BTreeMap<BackendId, Vec<(Name, u64, Target)>>,
}

impl Shipper {
    pub(super) async fn write_interim_if_due(
        &self,
        interim: &mut Interim,
        position: &mut Position,
    ) -> Result<(), Error> {
        let metadata = &self.backup.metadata;
        let mut targets = self.targets()?;
        targets.retain(|target| !self.has_request_budget(target));
        if targets.is_empty() || !queries::has_feature(&metadata.local(), Feature::InterimBackups)? {
            return Ok(());
        }
        let first = position.next.max(position.interim_next);
        let known = interim.tail.take().filter(|tail| tail.segment.first == first);
        let tail = known.unwrap_or_else(|| Tail::new(&self.identity, first));
        let tail = interim.tail.insert(tail.follow(metadata).await?);
        if tail
            .changed
            .is_none_or(|changed| changed.age() < self.config.log_interval)
        {
            return Ok(());
        }
        let (name, sealed) = self
            .seal_segment(&tail.segment, position.incarnation, Kind::Interim)
            .await?;
        let size = sealed.len() as u64;
        let Written { stored, shortfalls } = self.put_copies(targets, name, sealed).await;
        self.ledger.add_shortfalls(shortfalls);
        let copies = match stored {
            Ok(copies) => copies,
            Err(error) => {
                // Snapshots and surveys must go on.
                tracing::warn!(
                    error = chain(&*error),
                    "cannot write an interim backup; will retry"
                );
                tail.changed = Some(raft_time::monotonic());
                return Ok(());
            }
        };
        interim.tail = None;
        for (backend, copy) in copies {
            interim.files.entry(backend).or_default().push((name, size, copy));
        }
        position.interim_next = name.end + 1;
        position.interim_ms = self.now_ms();
        position.save(metadata).await
    }

    fn has_request_budget(&self, target: &AttachedBackend) -> bool {
        let settings = self.backends.usage().account(target.backend.name()).settings();
        settings
            .budgets
            .iter()
            .any(|budget| budget.limit.used(&file_cost()) > 0)
    }

    /// Deletes this leader's interim files once the log covers them. If the log lacks copies, a survey decides.
    pub(super) async fn delete_interim(&self, interim: &mut Interim) -> Result<(), Fault> {
        if interim.files.is_empty() {
            return Ok(());
        }
        let position = Position::read(&self.backup.metadata.local())?;
        for (backend, files) in &mut interim.files {
            let covered: Vec<_> = files
                .extract_if(.., |(name, ..)| name.end < position.next)
                .collect();
            if covered.is_empty() || position.is_short || !self.backends.is_usable(*backend) {
                continue;
            }
            if let Some(attached) = self.backends.get(*backend) {
                let freed = delete_files(&attached, &covered).await;
                self.resize(*backend, |size| size.saturating_sub(freed))?;
            }
        }
        interim.files.retain(|_, files| !files.is_empty());
        Ok(())
    }
}

impl Position {
    /// Whether this is an interim file whose entries are in a log that has all its copies, or in a log file `beside` it.
    pub(super) fn covers_interim(&self, name: &Name, beside: &BTreeMap<Name, u64>) -> bool {
        let covers = |log: &Name| {
            log.kind == Kind::Log
                && log.incarnation == name.incarnation
                && log.index <= name.index
                && log.end >= name.end
        };
        name.kind == Kind::Interim
            && name.incarnation == self.incarnation
            && name.end < self.next
            && (!self.is_short || beside.keys().any(covers))
    }

    /// Starts the interim files over if some are missing from `files`.
    pub(super) fn check_interim<V>(&mut self, files: &BTreeMap<Name, V>) {
        let mut reached = self.next;
        for name in files.keys() {
            if name.kind == Kind::Interim && name.incarnation == self.incarnation && name.index <= reached {
                reached = reached.max(name.end.saturating_add(1));
            }
        }
        if reached < self.interim_next {
            self.interim_next = 0;
        }
    }
}
