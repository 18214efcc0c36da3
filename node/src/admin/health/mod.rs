//! The cluster-wide part of `status`: the failures that the cluster can survive, its space, and overdue work.

mod census;
mod holders;
mod monitor;
mod overdue;
mod policies;
mod restorable;

use std::collections::BTreeMap;

use api::admin::proto::{DiskUsage, Health};
use api::port::admin::Error;
use raft::View;
use raft_machine::{Fault, queries};
use raft_types::records::BackendState;

use super::service::{AdminService, fault};
use super::status::{Facts, is_recent};
use crate::human::bytes;
use census::Census;
pub(crate) use census::CensusCache;
pub(super) use holders::Holders;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Caller {
    Operator,
    /// Repeats the assessment all the time, so it must be cheap.
    Monitor,
}

pub(super) struct Findings<'a> {
    service: &'a AdminService,
    view: &'a View,
    facts: &'a Facts<'a>,
    pub(super) health: Health,
    pub(super) problems: Vec<String>,
}

impl<'a> Findings<'a> {
    pub(super) fn of(
        service: &'a AdminService,
        view: &'a View,
        facts: &'a Facts<'a>,
        census: Option<&Census>,
        changed_since_kit: Option<Vec<&str>>,
    ) -> Result<Self, Error> {
        let mut findings = Self {
            service,
            view,
            facts,
            health: Health::default(),
            problems: Vec::new(),
        };
        findings.health.replication_factor = service.backends.policy().replication.factor;
        // Without a leader there are no reports, and every other node would look lost.
        if facts.leader().is_some() {
            findings.redundancy(census).map_err(fault)?;
            findings.space().map_err(fault)?;
        }
        findings.overdue()?;
        findings.policies().map_err(fault)?;
        findings.restorable().map_err(fault)?;
        findings.recovery_kit(changed_since_kit);
        Ok(findings)
    }

    fn redundancy(&mut self, census: Option<&Census>) -> Result<(), Fault> {
        let Some(census) = census else {
            self.problems
                .push("the replicas are still being counted; check again in a minute".to_owned());
            return Ok(());
        };
        let Facts {
            backends,
            nodes,
            received,
            overview,
            ..
        } = self.facts;
        let holders = Holders::of(self.service, backends, nodes, received);
        let policy = self.service.backends.policy();
        let mut factors = BTreeMap::new();
        for (name, own) in &policy.buckets {
            factors.extend(
                queries::bucket_by_name(self.view, name)?
                    .map(|(id, _)| id)
                    .zip(own.factor),
            );
        }

        let mut spreads = Vec::new();
        for ((bucket, backends), blobs) in &census.placements {
            let spread = holders.spread(backends);
            if spread.backends < *factors.get(bucket).unwrap_or(&policy.replication.factor) as usize {
                self.health.under_replicated_blobs += blobs;
            }
            if spread.backends == 0 {
                self.health.unreadable_blobs += blobs;
            }
            spreads.push(spread);
        }
        spreads.extend(
            census::awaiting_repair(self.view)?
                .keys()
                .map(|(_, backends)| holders.spread(backends)),
        );
        for (id, _) in backends {
            // An imported object has only its original until it is copied.
            if queries::external_on(self.view, *id)? > 0 {
                spreads.push(holders.spread(&[*id]));
            }
        }
        if spreads.is_empty() {
            // An empty cluster is judged by its next write.
            let writable = backends
                .iter()
                .map(|(id, _)| *id)
                .filter(|id| holders.is_reachable(*id));
            spreads.push(holders.spread(&Vec::from_iter(writable.take(policy.replication.factor as usize))));
        }

        let voters = || {
            overview
                .iter()
                .flat_map(|overview| &overview.members)
                .filter(|member| member.role.votes())
        };
        let up = voters()
            .filter(|member| member.heard.is_some_and(is_recent))
            .count();
        let to_lose_quorum = up.saturating_sub(voters().count() / 2);
        self.health.survivable_node_failures = survivable(
            spreads
                .iter()
                .map(|spread| spread.nodes)
                .fold(to_lose_quorum, usize::min),
        );
        self.health.survivable_backend_failures = spreads
            .iter()
            .map(|spread| spread.backends)
            .min()
            .and_then(survivable);
        self.report_replicas(census.placements.values().sum());
        Ok(())
    }

    fn report_replicas(&mut self, total: u64) {
        let unreadable = self.health.unreadable_blobs;
        if unreadable > 0 {
            self.problems.push(format!(
                "{unreadable} of {total} blobs have no reachable replica; bring their backends back if you can. \
                 `holdfast admin backends lost --without BACKEND` lists the objects"
            ));
        }
        let short = self.health.under_replicated_blobs - unreadable;
        if short > 0 {
            self.problems.push(format!(
                "{short} of {total} blobs have fewer reachable replicas than their replication factor; `holdfast \
                 admin jobs` shows the repair and what it waits for"
            ));
        }
    }

    fn space(&mut self) -> Result<(), Fault> {
        let recent = self
            .facts
            .received
            .values()
            .filter(|received| is_recent(received.age));
        let nodes: Vec<_> = recent.map(|received| &received.report.about).collect();
        let mut at_quota = Vec::new();
        let mut below_quota = 0;
        for (id, row) in self
            .facts
            .backends
            .iter()
            .filter(|(_, row)| row.state == BackendState::Active)
        {
            let name = row.name.as_str();
            let counters = queries::backend_counters(self.view, *id)?;
            let used = counters.used();
            match self.service.backends.quotas().limit(&row.name) {
                Some(quota) if used >= quota - quota / 20 => at_quota.push(name),
                _ => below_quota += 1,
            }
            let Some(disk) = nodes
                .iter()
                .filter_map(|node| node.disks.get(name))
                .min_by_key(|disk| disk.usable)
            else {
                continue;
            };
            let is_short = disk.is_short(counters.garbage_bytes);
            if is_short || disk.is_low(used) {
                let effect = if is_short {
                    ". Until then, deleted data is freed within a minute, and no backup can restore it"
                } else {
                    ""
                };
                self.problems.push(format!(
                    "the disk of backend {name} is nearly full, with {} left for objects; delete objects or add \
                     storage{effect}",
                    bytes(disk.usable)
                ));
            }
            let mut usage = DiskUsage::default();
            usage.backend = name.to_owned();
            usage.used_bytes = used;
            usage.usable_bytes = disk.usable;
            usage.reserve_bytes = disk.reserve;
            self.health.disks.push(usage);
        }
        // `pack` fills one backend after the other by design.
        if !at_quota.is_empty() && below_quota < self.health.replication_factor {
            self.problems.push(format!(
                "too few backends have space for new replicas: {} at 95 % of quota_bytes or more; raise it, delete \
                 objects or add a backend",
                at_quota.join(", ")
            ));
        }
        Ok(())
    }

    fn recovery_kit(&mut self, changed: Option<Vec<&str>>) {
        let state = match changed.as_deref() {
            None => "missing",
            Some([]) => "current",
            Some(changed) => {
                self.problems.push(format!(
                    "the recovery kit is out of date after a change of {}; write a new one with `holdfast admin \
                     recovery-kit FILE`",
                    changed.join(", ")
                ));
                "outdated"
            }
        };
        self.health.recovery_kit = state.to_owned();
    }
}

/// One less than the number of failures that is fatal.
fn survivable(fatal: usize) -> Option<u32> {
    u32::try_from(fatal.saturating_sub(1)).ok()
}
