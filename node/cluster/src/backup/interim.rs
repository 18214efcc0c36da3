//! While a request budget delays the next log file, writes the new entries to the targets that can afford more.
//!
//! Only restores read these interim files. The log still goes to all targets, and deletions wait for it, so a provider's
//! own copy stays complete.

use std::collections::BTreeMap;

use bytes::Bytes;
use node_backend::Target;
use node_common::chain;
use node_server::lifecycle::AssembleError as Error;
use node_storage::replicas::AttachedBackend;
use raft_machine::{Fault, queries};
use raft_time::Age as _;
use raft_types::{BackendId, Feature};

use super::archive::{Kind, Name};
use super::budget::{after_file, file_cost, interim_spacing, is_reached};
use super::holder::delete_files;
use super::position::Position;
use super::shipper::Shipper;
use super::tail::Tail;
use super::targets::Written;

#[derive(Debug, Default)]
pub(super) struct Interim {
    /// Each target with a request budget has a series of its own. The others share the one under `None`.
    series: BTreeMap<Option<BackendId>, Series>,
    /// The files that this leader has written since the last log file, with their sizes.
    files: BTreeMap<BackendId, Vec<(Name, u64, Target)>>,
}

/// Interim files that continue the log without a gap.
#[derive(Debug, Default)]
struct Series {
    /// The index after the last entry in a file of this leader.
    next: u64,
    /// The entries that are in no file.
    tail: Option<Tail>,
    /// The time from which the budget allows the next file.
    affordable_ms: u64,
}

impl Shipper {
    pub(super) async fn write_interim_if_due(
        &self,
        interim: &mut Interim,
        position: &mut Position,
    ) -> Result<(), Error> {
        if !queries::has_feature(&self.backup.metadata.local(), Feature::InterimBackups)? {
            return Ok(());
        }
        let mut unlimited = self.targets()?;
        unlimited.retain(|target| !self.has_request_budget(target));
        let mut due = Vec::new();
        if !unlimited.is_empty() {
            due.push((None, unlimited, 0));
        }
        let of_log = self.spacing()?;
        for (target, own) in self.spacings()? {
            if let Some(spacing) = interim_spacing(own, of_log).filter(|_| self.has_request_budget(&target)) {
                due.push((Some(target.id), vec![target], spacing));
            }
        }
        interim.series.retain(|key, series| {
            // A survey lowers `interim_next` if files are missing.
            if series.next > position.interim_next {
                series.next = 0;
            }
            due.iter().any(|(wanted, ..)| wanted == key)
        });
        for (key, targets, spacing) in due {
            // An earlier leader may have used the saved allowance.
            let series = interim.series.entry(key).or_insert_with(|| Series {
                affordable_ms: self.now_ms(),
                ..Series::default()
            });
            let Some((name, sealed)) = self.seal_if_due(series, position).await? else {
                continue;
            };
            series.affordable_ms = after_file(series.affordable_ms, spacing, self.now_ms());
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
                    if let Some(tail) = &mut series.tail {
                        tail.changed = Some(raft_time::monotonic());
                    }
                    continue;
                }
            };
            series.tail = None;
            series.next = name.end + 1;
            for (backend, copy) in copies {
                interim.files.entry(backend).or_default().push((name, size, copy));
            }
            position.interim_next = position.interim_next.max(series.next);
            position.interim_ms = self.now_ms();
            position.save(&self.backup.metadata).await?;
        }
        Ok(())
    }

    /// The next file of a series, if a change has waited long enough and the budget allows one.
    async fn seal_if_due(
        &self,
        series: &mut Series,
        position: &Position,
    ) -> Result<Option<(Name, Bytes)>, Error> {
        let first = position.next.max(series.next);
        let known = series.tail.take().filter(|tail| tail.segment.first == first);
        let tail = known.unwrap_or_else(|| Tail::new(&self.identity, first));
        let tail = series.tail.insert(tail.follow(&self.backup.metadata).await?);
        let has_waited = tail
            .changed
            .is_some_and(|changed| changed.age() >= self.config.log_interval);
        if !has_waited || !is_reached(series.affordable_ms, self.now_ms()) {
            return Ok(None);
        }
        let sealed = self.seal_segment(&tail.segment, position.incarnation, Kind::Interim);
        Ok(Some(sealed.await?))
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
