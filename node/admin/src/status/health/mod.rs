//! The cluster-wide part of `status`: the failures that the cluster can survive, its space, and overdue work.

mod capacity;
mod certainty;
mod clocks;
mod coding;
mod history;
mod kept_replicas;
mod lifecycle;
mod notes;
mod overdue;
mod policies;
pub(super) mod quotas;
mod rechecks;
mod removed;
mod repair_cost;
mod repair_held;
mod reservations;
mod restorable;
mod split;
mod topology;
mod writes;

use std::collections::BTreeSet;

use api_admin::proto::{DiskUsage, Health, KeyDestruction};
use node_common::findings::{Code, Finding};
use node_planner::repair::Goals;
use node_storage::jobs::goals;
use raft::View;
use raft_machine::{Fault, named_keys, queries};
use raft_types::named_key::NamedKeyState;
use raft_types::records::{BackendState, StorageClass};
use raft_types::{BackendId, BackendName};

use self::certainty::Certainty;
use self::repair_cost::RepairCost;
use self::repair_held::HeldRepairs;
use self::reservations::{explain_stranded, stranded_advice};
use self::writes::WriteScope;
use super::{Facts, failed_check, listed};
use crate::base::census::{Census, Layout, Placement};
use crate::base::error::Error;
use crate::base::service::{AdminService, is_recent};
use crate::handlers::cluster::kit;
use crate::handlers::holders::Holders;
use crate::handlers::space_use::SpaceUse;

pub(crate) struct Findings<'a> {
    service: &'a AdminService,
    view: &'a View,
    facts: &'a Facts<'a>,
    pub(crate) health: Health,
    pub(crate) list: Vec<Finding>,
    /// How many more bytes of objects fit, and with which redundancy, such as "2 replicas".
    pub(super) fits: Option<(u64, String)>,
    pub(crate) certainty: Certainty,
    /// Whether encryption is on, and objects from before that are known to remain.
    pub(super) has_plaintext: bool,
    /// Whether blobs would be unreadable even within every budget.
    pub(super) has_unreachable_blobs: bool,
    /// The refusals of writes that finalizing the upgrade would add.
    pub(super) refused_after_upgrade: Vec<String>,
}

/// The blobs that are unreadable only because these backends have spent their budgets.
#[derive(Default)]
struct Unaffordable {
    blobs: u64,
    backends: BTreeSet<BackendId>,
}

impl<'a> Findings<'a> {
    /// Runs every check. `census` is `None` while the replicas are being counted.
    pub(crate) fn of(
        service: &'a AdminService,
        view: &'a View,
        facts: &'a Facts<'a>,
        census: Result<Option<&Census>, Error>,
        changed_since_kit: Result<Option<Vec<&str>>, Error>,
    ) -> Self {
        let mut findings = Self::start(service, view, facts);
        // Without a leader there are no reports, and every other node would look lost.
        if facts.leader().is_some() {
            findings.check("redundancy", |findings| {
                findings.redundancy(census?).map_err(Error::from)
            });
            findings.check("space", Self::space);
            findings.check("backend quotas", Self::backend_quotas);
            findings.check("free capacity", Self::capacity);
            findings.check("writes", Self::writes);
        }
        findings.links();
        findings.locate_disks();
        findings.removed_backends();
        findings.check("machines", Self::machines);
        findings.finish(changed_since_kit)
    }

    /// For an unreadable table of nodes or backends. Skips the checks that would take a missing row for a loss.
    pub(super) fn without_tables(
        service: &'a AdminService,
        view: &'a View,
        facts: &'a Facts<'a>,
        changed_since_kit: Result<Option<Vec<&str>>, Error>,
    ) -> Self {
        Self::start(service, view, facts).finish(changed_since_kit)
    }

    fn start(service: &'a AdminService, view: &'a View, facts: &'a Facts<'a>) -> Self {
        let mut findings = Self {
            service,
            view,
            facts,
            health: Health::default(),
            list: Vec::new(),
            fits: None,
            certainty: Certainty::default(),
            has_plaintext: false,
            has_unreachable_blobs: false,
            refused_after_upgrade: Vec::new(),
        };
        let policy = service.backends.policy();
        let standard = policy.classes.defined.get(&StorageClass::Standard);
        findings.health.replication_factor = standard
            .and_then(|class| class.factor)
            .unwrap_or(policy.replication.factor);
        findings.check("history", Self::history);
        findings.check("named keys", Self::key_destructions);
        findings.check("budget forecasts", Self::budget_forecasts);
        findings
    }

    fn finish(mut self, changed_since_kit: Result<Option<Vec<&str>>, Error>) -> Self {
        self.jobs();
        self.check("transfers", Self::transfers);
        self.check("access keys", Self::access_keys);
        self.check("declared keys", Self::declared_keys);
        self.check("unencrypted objects", Self::unencrypted_objects);
        self.check("quarantines", Self::quarantines);
        self.check("kept replicas", Self::kept_replicas);
        self.check("clocks", Self::clocks);
        self.check("erasure coding", Self::blocked_coding);
        self.check("bucket and user quotas", Self::bucket_and_user_quotas);
        self.check("inactive quotas", Self::inactive_quotas);
        self.check("policies", Self::policies);
        self.lifecycle_prefixes();
        self.check("restorable span", Self::restorable);
        self.check("recovery kit", |findings| {
            changed_since_kit.map(|changed| findings.recovery_kit(changed))
        });
        self.notes();
        self
    }

    /// Runs one check. If it fails, its findings so far stay, but its figures go, because they may be partial sums.
    fn check<E: std::error::Error>(&mut self, name: &str, run: impl FnOnce(&mut Self) -> Result<(), E>) {
        let before = self.health.clone();
        if let Err(error) = run(self) {
            self.health = before;
            self.list.push(failed_check(name, &error));
        }
    }

    fn add(&mut self, code: Code, what: String) {
        self.list.push(Finding::new(code, what));
    }

    fn add_about(&mut self, code: Code, subject: &str, what: String) {
        self.list.push(Finding::new(code, what).about(subject));
    }

    fn budget_forecasts(&mut self) -> Result<(), Error> {
        let policy = self.service.backends.policy();
        let now = self.service.metadata.agreed_now();
        self.health.budget_forecasts = crate::handlers::usage::forecasts(self.view, &policy, now.0)?;
        Ok(())
    }

    fn redundancy(&mut self, census: Option<&Census>) -> Result<(), Fault> {
        let Some(census) = census else {
            self.add(
                Code::ReplicasUncounted,
                "the replicas are still being counted; check again in a minute".to_owned(),
            );
            return Ok(());
        };
        census.evaluate(|| self.counted_redundancy(census))
    }

    fn counted_redundancy(&mut self, census: &Census) -> Result<(), Fault> {
        let Facts {
            backends,
            nodes,
            received,
            overview,
            ..
        } = self.facts;
        let responding = Holders::of(self.service, backends, nodes, received);
        let holders = responding.without(&self.refusing_reads());
        let affordable = holders.within_budget(self.service, self.view, backends)?;
        let readable = affordable
            .without(&self.cut_off_disks())
            .without(&self.failed_probes())
            .without(&self.hanging_providers());
        self.certainty = self.certainty_of(census, &affordable, &readable);
        let trusted = self.rechecks(&readable)?;
        let policy = self.service.backends.policy();
        let goals = goals(&self.service.backends, self.view, &policy)?;

        let mut spreads = Vec::new();
        let mut repair = RepairCost::new(self.service, backends)?;
        let mut held = HeldRepairs::new(self.service, self.view, backends, &repair)?;
        let mut unaffordable = Unaffordable::default();
        for (placement, blobs) in census.placements() {
            let spread = holders.spread(&placement.layout);
            let offsite = goals.policies.default.offsite().map(|offsite| offsite.backend);
            let has_extra =
                offsite.is_some_and(|id| holders.is_reachable(id) && placement.layout.has_replica_on(id));
            let required = required_spread(&goals, placement) + usize::from(has_extra);
            let missing = required.saturating_sub(spread.backends);
            let is_readable = affordable.can_read(&placement.layout);
            if missing > 0 || !is_readable {
                self.health.under_replicated_blobs += blobs;
            }
            if !is_readable {
                self.health.unreadable_blobs += blobs;
            }
            if spread.backends > 0 && !is_readable {
                unaffordable.blobs += blobs;
                let spent = files(&placement.layout)
                    .filter(|id| holders.is_reachable(*id) && !affordable.is_reachable(*id));
                unaffordable.backends.extend(spent);
            }
            if spread.backends > 0 && missing > 0 {
                let goal = goals.of_classes(placement.bucket, placement.classes, u64::MAX);
                let totals = census.totals(placement);
                let attached = &self.service.backends;
                repair.add(
                    attached,
                    &placement.layout,
                    totals,
                    missing as u64,
                    &holders,
                    goal.policy,
                );
                held.add(
                    attached,
                    &placement.layout,
                    totals,
                    missing as u64,
                    &holders,
                    goal.policy,
                );
            }
            spreads.push(trusted.spread(&placement.layout));
        }
        for (id, _) in backends {
            // An imported object has only its original until it is copied.
            if queries::external_on(self.view, *id)? > 0 {
                spreads.push(readable.spread(&Layout::replicated(vec![*id])));
            }
        }
        if spreads.is_empty() {
            // An empty cluster is judged by its next write.
            let scope = WriteScope::of(&policy, None);
            let mut targets = self.write_targets()?;
            targets.retain(|target| !target.backend.condition.refuses_writes);
            targets
                .retain(|target| !target.is_over_budget && scope.backends.contains(&target.backend.row.name));
            let mut candidates = self.service.backends.candidates(self.view)?;
            candidates.retain(|candidate| {
                targets
                    .iter()
                    .any(|target| target.backend.id == candidate.backend)
            });
            let placement = node_planner::Placement {
                copies: scope.factor as usize,
                ..Default::default()
            };
            spreads.push(readable.spread(&Layout::replicated(node_planner::place(&candidates, &placement))));
        }

        let voters = || {
            overview
                .iter()
                .flat_map(|overview| &overview.members)
                .filter(|member| member.role.votes())
        };
        let up = voters().filter(|voter| self.facts.can_vote(voter)).count();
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
        self.zones(&spreads);
        self.required_spread(&responding);
        self.offsite(census, &goals);
        let has_shards = census
            .placements()
            .any(|(placement, _)| !placement.layout.codings.is_empty());
        self.report_replicas(
            census.placements().map(|(_, blobs)| blobs).sum(),
            has_shards,
            &unaffordable,
        );
        self.list.extend(held.findings(&policy.cost.currency));
        self.list.extend(repair.findings());
        Ok(())
    }

    fn report_replicas(&mut self, total: u64, has_shards: bool, unaffordable: &Unaffordable) {
        if unaffordable.blobs > 0 {
            let rows = self.facts.backends.iter();
            let spent = rows.filter(|(id, _)| unaffordable.backends.contains(id));
            let what = format!(
                "{} of {total} blobs cannot be read and clients get 429, because a monthly budget is spent at {}; raise \
                 it with `holdfast admin backends set`, or wait for its next month",
                unaffordable.blobs,
                listed(spent.map(|(_, row)| row.name.as_str()))
            );
            self.add(Code::ObjectsUnreadable, what);
        }
        let unreadable = self.health.unreadable_blobs - unaffordable.blobs;
        if unreadable > 0 {
            self.has_unreachable_blobs = true;
            let shards = if has_shards { " and too few shards" } else { "" };
            let what = format!(
                "{unreadable} of {total} blobs have no reachable replica{shards}; bring their backends back if you can. \
                 `holdfast admin backends lost --without BACKEND` lists the objects"
            );
            self.add(Code::ObjectsUnreadable, what);
        }
        let short = self.health.under_replicated_blobs - self.health.unreadable_blobs;
        if short > 0 {
            let shards = if has_shards { ", or lack shards" } else { "" };
            let what = format!(
                "{short} of {total} blobs have fewer reachable replicas than their replication factor{shards}; `holdfast \
                 admin jobs` shows the repair and what it waits for"
            );
            self.add(Code::UnderReplicated, what);
        }
    }

    fn space(&mut self) -> Result<(), Fault> {
        let recent = self
            .facts
            .received
            .values()
            .filter(|received| is_recent(received.age));
        let nodes: Vec<_> = recent.map(|received| &received.report.about).collect();
        let space_use = SpaceUse::read(self.view)?;
        let mut garbage_at_quota = 0;
        let mut stranded_at_quota = 0;
        let mut stranded_by_backend = Vec::new();
        let mut at_quota = Vec::new();
        let mut below_quota = Vec::new();
        for backend in self
            .service
            .backends
            .survey_rows(self.view, &self.facts.backends)?
        {
            let is_active = backend.row.state == BackendState::Active;
            if !is_active && backend.row.state != BackendState::Draining {
                continue;
            }
            let mut backend = backend.with_reports(nodes.iter().copied());
            let split = backend.split(self.view)?;
            self.add_split(&backend, split);
            let stranded = self.deduct_reservations(&mut backend)?;
            stranded_by_backend.push((backend.row.name.clone(), stranded));
            let name = backend.row.name.as_str();
            if is_active && backend.is_near_quota(0) {
                at_quota.push(name.to_owned());
                garbage_at_quota += backend.reclaimable();
                stranded_at_quota += stranded;
            } else if is_active {
                below_quota.push(backend.row.name.clone());
            }
            let Some(disk) = backend.disk else {
                continue;
            };
            let is_short = backend.is_disk_short();
            if is_active && (is_short || backend.is_disk_low()) {
                let effect = if is_short {
                    ". Until then, deleted data is freed within a minute while backups succeed, and no backup can restore it"
                } else {
                    ""
                };
                let what = format!(
                    "the disk of backend {name} is nearly full, with {}{effect}",
                    space_use.explain_disk(disk, split)
                );
                self.add_about(Code::DiskFull, name, what);
            }
            let usage = DiskUsage {
                backend: name.to_owned(),
                used_bytes: backend.used(),
                usable_bytes: disk.usable,
                reserve_bytes: disk.reserve,
                ..DiskUsage::default()
            };
            self.health.disks.push(usage);
        }
        // `pack` fills one backend after the other by design.
        if !at_quota.is_empty() && below_quota.len() < self.health.replication_factor as usize {
            let what = format!(
                "too few backends have space for new replicas: {} at 95 % of quota_bytes or more; raise it with \
                 `holdfast admin backends set {} --quota SIZE`, free space or add a backend{}{}",
                at_quota.join(", "),
                at_quota[0],
                explain_stranded(stranded_at_quota),
                space_use.remedies(garbage_at_quota)
            );
            self.add(Code::QuotaFull, what);
        }
        self.class_space(&below_quota, &stranded_by_backend);
        self.advise_on_space(&space_use);
        let all_stranded: u64 = stranded_by_backend.iter().map(|(_, stranded)| stranded).sum();
        if all_stranded > 0 {
            self.health.space_advice.push(stranded_advice(all_stranded));
        }
        Ok(())
    }

    /// Free capacity outside a class does not help its writes.
    fn class_space(&mut self, below_quota: &[BackendName], stranded_by_backend: &[(BackendName, u64)]) {
        let classes = self.service.backends.policy().class_placements(None);
        for class in classes {
            let mut closed = class.backends.clone();
            closed.retain(|name| !below_quota.contains(name));
            let usable = class.backends.len() - closed.len();
            if usable < class.factor as usize {
                let unlike = if closed.is_empty() {
                    String::new()
                } else {
                    format!(", unlike {}", listed(closed.iter().map(BackendName::as_str)))
                };
                let of_closed = stranded_by_backend
                    .iter()
                    .filter(|(name, _)| closed.contains(name));
                let stranded = explain_stranded(of_closed.map(|(_, stranded)| stranded).sum());
                let what = format!(
                    "storage class {} has replication factor {}, but only {usable} of its backends are active and \
                     below 95 % of quota_bytes{unlike}; raise a quota with `holdfast admin backends set NAME --quota SIZE`, or \
                     add a backend to the class{stranded}",
                    class.class, class.factor
                );
                self.add_about(Code::ClassFull, &class.class.to_string(), what);
            }
        }
    }

    /// A pending destruction is intended, so it does not count as a problem.
    fn key_destructions(&mut self) -> Result<(), Fault> {
        for (name, key) in named_keys::all(self.view)? {
            if let (NamedKeyState::Scheduled, Some(due)) = (key.state, key.destruction) {
                let pending = KeyDestruction {
                    key: name.to_string(),
                    due_ms: due.0,
                };
                self.health.key_destructions.push(pending);
            }
        }
        Ok(())
    }

    fn recovery_kit(&mut self, changed: Option<Vec<&str>>) {
        let state = match changed.as_deref() {
            None => "missing",
            Some([]) => "current",
            Some([kit::CLASSES]) => {
                let what = "the recovery kit has earlier storage classes, which a recovery without a backup would use; \
                            write a new one with `holdfast admin backups recovery-kit FILE`";
                self.add(Code::KitClassesOutdated, what.to_owned());
                "current"
            }
            Some(changed) => {
                let what = format!(
                    "the recovery kit is out of date after a change of {}; write a new one with `holdfast admin \
                     backups recovery-kit FILE`",
                    changed.join(", ")
                );
                self.add(Code::KitOutdated, what);
                "outdated"
            }
        };
        self.health.recovery_kit = state.to_owned();
    }
}

/// The replication factor of these blobs, which is m+1 in an erasure-coded class. A row does not show whether a
/// replica was abandoned or is yet to be written, so a move to a stronger class also counts as under-replicated.
fn required_spread(goals: &Goals, placement: &Placement) -> usize {
    let goal = |size: u64| goals.of_classes(placement.bucket, placement.classes, size);
    // The size can decide between the classes of a shared blob, and the census does not record it.
    goal(0).policy.factor.min(goal(u64::MAX).policy.factor)
}

/// The backend of each replica and shard.
fn files(layout: &Layout) -> impl Iterator<Item = BackendId> {
    let shards = layout.codings.iter().flat_map(|coding| &coding.shards);
    layout.whole.iter().chain(shards.flatten()).copied()
}

/// One less than the number of failures that is fatal.
fn survivable(fatal: usize) -> Option<u32> {
    u32::try_from(fatal.saturating_sub(1)).ok()
}
