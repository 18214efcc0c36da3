//! Links, zones and the off-site copy in `status`.

use std::sync::Arc;

use api_admin::proto::NodeLink;
use node_common::findings::Code;
use node_config::BackendKind;
use node_planner::Availability;
use node_planner::repair::Goals;
use raft_types::{BackendId, BackendName};

use super::{Findings, survivable};
use crate::base::census::{Census, failures_below};
use crate::base::service::is_recent;
use crate::handlers::holders::{Holders, Spread};

impl Findings<'_> {
    pub(super) fn links(&mut self) {
        for found in self.service.metadata.handle().links() {
            let link = NodeLink {
                from: found.from,
                to: found.to,
                round_trip_us: found.round_trip.map(|time| time.as_micros() as u64),
            };
            self.health.links.push(link);
        }
    }

    /// The disks of the nodes that a peer cannot connect to. They have lost nothing, so they stay in [`Holders`], from
    /// which other commands decide what is lost.
    pub(super) fn cut_off_disks(&self) -> Vec<BackendId> {
        let facts = self.facts;
        let policy = self.service.backends.policy();
        let mut disks = Vec::new();
        for (_, node) in facts.nodes.iter().filter(|(id, _)| facts.cut_off.contains(id)) {
            let listed = policy.backends.iter();
            for disk in listed.filter(|disk| disk.node.as_ref() == Some(&node.name)) {
                let rows = facts.backends.iter().filter(|(_, row)| row.name == disk.name);
                disks.extend(rows.map(|(id, _)| *id));
            }
        }
        disks
    }

    /// The backends that have just failed a probe. The kernel's cache or a node's report may still make them look readable.
    pub(super) fn failed_probes(&self) -> Vec<BackendId> {
        let faults = &self.facts.failed_probes;
        let rows = self.facts.backends.iter();
        rows.filter(|(_, row)| faults.iter().any(|fault| fault.subject == row.name.as_str()))
            .map(|(id, _)| *id)
            .collect()
    }

    /// The providers at which this node's reads hang. They look usable until several of those reads have timed out.
    pub(super) fn hanging_providers(&self) -> Vec<BackendId> {
        let ids = self.facts.backends.iter().map(|(id, _)| *id);
        ids.filter(|id| self.service.backends.hangs(*id)).collect()
    }

    /// The providers that deny reads to a node for which they look usable, because its writes succeed.
    pub(super) fn refusing_reads(&self) -> Vec<BackendId> {
        let own = &self.service.backends;
        let mut refusing = Vec::new();
        for (id, _) in &self.facts.backends {
            let mut reports = self.facts.received.iter();
            let is_reported = reports.any(|(node, received)| {
                let is_current = *node != self.facts.own.0 && is_recent(received.age);
                is_current && received.report.can_use(*id) && received.read_refusals.contains(id)
            });
            let condition = own.condition(*id);
            if is_reported || (condition.refuses_key && condition.is_reachable()) {
                refusing.push(*id);
            }
        }
        refusing
    }

    pub(super) fn locate_disks(&mut self) {
        let Ok(settings) = self.service.current_settings() else {
            return;
        };
        for backend in &settings.backends {
            let disk = self
                .health
                .disks
                .iter_mut()
                .find(|disk| disk.backend == backend.name.as_str());
            if let (Some(disk), BackendKind::Node { node, path }) = (disk, &backend.kind) {
                disk.node = node.to_string();
                disk.path = path.display().to_string();
                disk.zone = backend.domain.clone().unwrap_or_default();
            }
        }
    }

    pub(super) fn required_spread(&mut self, holders: &Holders) {
        let Ok(mut settings) = self.service.current_settings() else {
            return;
        };
        let offsite = settings.offsite.clone();
        if offsite.is_some() {
            Arc::make_mut(&mut settings).offsite = None;
        }
        let is_open = |name: &BackendName| {
            let mut rows = self.facts.backends.iter();
            offsite.as_ref() != Some(name)
                && rows.any(|(id, row)| row.name == *name && !row.cordoned && holders.is_reachable(*id))
        };
        if let Some(why) = settings.unmet_spread(is_open) {
            let what =
                format!("writes are refused, because {why}; restore the backends, or lower that setting");
            self.add(Code::SpreadUnmet, what);
        }
    }

    /// A node is in the zone of its first disk.
    pub(super) fn zones(&mut self, spreads: &[Spread]) {
        let backends = self
            .service
            .current_settings()
            .map(|settings| settings.backends.clone())
            .unwrap_or_default();
        if backends.iter().all(|backend| backend.domain.is_none()) {
            return;
        }
        let zone_of = |voter: &raft::Member| {
            let disk = backends
                .iter()
                .find(|backend| backend.node().is_some_and(|node| node.as_str() == voter.name))?;
            disk.failure_domain()
        };
        let members = self.facts.overview.iter().flat_map(|overview| &overview.members);
        let voters: Vec<_> = members.filter(|member| member.role.votes()).collect();
        let quorum = voters.len() / 2 + 1;
        let up = voters.iter().filter(|voter| self.facts.can_vote(voter));
        let to_lose_quorum = failures_below(quorum, up.map(|voter| zone_of(voter)).collect());
        self.health.survivable_zone_failures = survivable(
            spreads
                .iter()
                .map(|spread| spread.zones)
                .fold(to_lose_quorum, usize::min),
        );

        let zones: Vec<_> = voters.iter().map(|voter| zone_of(voter)).collect();
        let elsewhere = |zone: &String| zones.iter().filter(|other| other.as_ref() != Some(zone)).count();
        self.health.quorum_zone = zones
            .iter()
            .flatten()
            .find(|zone| (1..quorum).contains(&elsewhere(zone)))
            .cloned();
    }

    pub(super) fn offsite(&mut self, census: &Census, goals: &Goals) {
        let policy = &goals.policies.default;
        let Some(offsite) = policy.offsite() else { return };
        let lacking = census.placements().filter(|(placement, _)| {
            let goal = goals.of_classes(placement.bucket, placement.classes, 0);
            goal.policy.offsite().is_some() && !placement.layout.has_replica_on(offsite.backend)
        });
        let count: u64 = lacking.map(|(_, blobs)| blobs).sum();
        self.health.blobs_awaiting_offsite = Some(count);
        let is_closed =
            offsite.availability == Availability::Down || policy.refusing.contains(&offsite.backend);
        let jobs = self
            .facts
            .leader()
            .and_then(|leader| self.facts.about(leader))
            .into_iter()
            .flat_map(|about| &about.jobs);
        let reason = node_planner::repair::Hold::Offsite.to_string();
        if count > 0 && (is_closed || jobs.flat_map(|job| job.held.keys()).any(|held| *held == reason)) {
            let what = format!(
                "{count} blobs lack their off-site copy, because that backend is down, cordoned, full or over budget; see \
                 `holdfast admin backends list`"
            );
            self.add(Code::OffsiteBlocked, what);
        }
    }
}
