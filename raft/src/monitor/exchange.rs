//! Sends probes, responds to them, and evaluates the reports.

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use raft_time::Age as _;
use raft_types::NodeId;
use tonic::Status;

use super::history;
use crate::consensus::RaftId;
use crate::handle::Shared;
use crate::health::Known;
use crate::network::wire::{Comparison, HealthReport, ProbeRequest, Stage, Watermark};
use crate::network::{CallFailed, within};

impl Shared {
    /// Refuses a peer unless its history was recently compared and does not differ.
    pub(crate) async fn check_history(&self, peer: RaftId) -> Result<(), Status> {
        // No peer can be probed until the core has published the membership.
        if self.state.applied_index() > 0 && self.reach.as_ref().is_some_and(|reach| !reach.knows_members()) {
            return Err(Status::unavailable("this node is starting"));
        }
        let is_fresh = || self.health.known.lock().peers.fresh(peer).is_some();
        // A node that is catching up may know only outdated addresses.
        if !is_fresh()
            && self.state.applied_index() > 0
            && let Err(error) = Box::pin(self.probe(peer)).await
            && !is_fresh()
        {
            return Err(Status::unavailable(format!(
                "cannot compare histories with node {peer}: {error}"
            )));
        }
        if self.health.differs_from(peer) {
            return Err(Status::failed_precondition(format!(
                "node {peer} has a different history"
            )));
        }
        Ok(())
    }

    /// Does nothing if the peer is not a member, as far as this node knows.
    pub(super) async fn probe(&self, peer: RaftId) -> Result<(), CallFailed> {
        let Some((mut link, header)) = self.reach.as_ref().and_then(|reach| reach.to(NodeId(peer))) else {
            return Ok(());
        };
        let request = ProbeRequest {
            header: Some(header),
            report: Some(self.report_for(peer).await),
        };
        let sent = raft_time::monotonic();
        let report = within(self.health.timing.call(), link.probe(request)).await?;
        {
            let mut known = self.health.known.lock();
            known.peers.entry(peer).note_response(sent.age());
            known.advance_watermark(peer, &report);
        }
        self.evaluate(peer, report).await;
        Ok(())
    }

    pub(crate) async fn answer_probe(&self, peer: RaftId, report: HealthReport) -> HealthReport {
        self.evaluate(peer, report).await;
        self.report_for(peer).await
    }

    pub(super) fn leads_with_quorum(&self) -> bool {
        let acked = self.raft.metrics().borrow_watched().last_quorum_acked;
        acked.is_some_and(|acked| acked.elapsed() < self.health.timing.election_max())
    }

    async fn report_for(&self, id: RaftId) -> HealthReport {
        let committed = history::committed(self).await;
        let leads = self.leads_with_quorum();
        let problems = self.own_problems();
        let mut report = HealthReport {
            committed,
            term: self.leadership.borrow().term,
            last: self.log.last_log_id().map(Into::into),
            has_slow_log: self.slow_sync().is_some(),
            problem_codes: problems.iter().map(|(code, _)| code.name().to_owned()).collect(),
            problems: problems.into_iter().map(|(_, what)| what).collect(),
            ..HealthReport::default()
        };
        let mut known = self.health.known.lock();
        known.sequence += 1;
        let Known { record, peers, .. } = &*known;
        report.own = Some(Watermark {
            nonce: self.health.nonce.clone(),
            sequence: known.sequence,
            index: committed
                .map_or(0, |committed| committed.index)
                .min(self.log.synced_index()),
        });
        report.start_index = known.start_index;
        report.set_stage(self.damage().map_or(record.stage(), |_| Stage::Damaged));
        report.checksum = known.checksum;
        report.links = peers
            .others()
            .into_iter()
            .filter_map(|to| peers.link(peers.own, to))
            .collect();
        report.watermark = record.watermarks.get(&id).cloned();
        if leads {
            report.leads_voters = peers.voters.len() as u32;
            report.may_heal =
                report.stage() == Stage::Sound && peers.next_to_heal(known.checksum) == Some(id);
        }
        if let Some(peer) = peers.get(id) {
            let theirs = peer.report.committed.unwrap_or_default();
            report.landmark = record
                .landmarks
                .iter()
                .rfind(|landmark| landmark.index <= theirs.index)
                .copied();
            report.lost_index = peer.lost_index;
            if peer.differs {
                report.differs_from = peer.nonce();
            }
        }
        report
    }

    async fn evaluate(&self, id: RaftId, report: HealthReport) {
        let mut comparisons = Vec::new();
        for position in report.committed.into_iter().chain(report.landmark) {
            comparisons.push(history::compare(self, position).await);
        }
        let mut known = self.health.known.lock();
        let mark = report.watermark.clone().unwrap_or_default();
        let is_this_boot = mark.nonce == self.health.nonce;
        known.was_resumed |= is_this_boot && mark.sequence > known.sequence;
        let acknowledged = report.lost_index.max(if is_this_boot { 0 } else { mark.index });
        if known.was_resumed || acknowledged > known.start_index {
            known.note_rollback();
        }
        let is_diverged = report.stage() == Stage::Diverged;
        if is_diverged != known.record.diverged.contains(&id) {
            known.record.diverged.retain(|other| *other != id);
            known.record.diverged.extend(is_diverged.then_some(id));
        }

        let now = raft_time::monotonic();
        let peer = known.peers.entry(id);
        let earlier_boot = peer.nonce();
        peer.report = report;
        peer.heard = Some(now);
        let has_rebooted = peer.nonce() != earlier_boot;
        peer.differs &= !has_rebooted;
        peer.differs |=
            comparisons.contains(&Comparison::Different) || peer.report.differs_from == self.health.nonce;
        if peer.lost_index <= peer.report.start_index {
            peer.lost_index = 0;
        }
        // A leader is always ahead under load, but its successor has its committed entries.
        if !comparisons.contains(&Comparison::Ahead) || peer.report.leads_voters > 0 {
            peer.covered = Some(now);
        }
        if has_rebooted {
            known.peers.last_boot = now;
        }
    }
}

impl Known {
    /// A watermark that proves a rollback stays until its node has recorded that. Only responses count, because a copy
    /// of the node can send requests too.
    fn advance_watermark(&mut self, peer: RaftId, report: &HealthReport) {
        let Some(mut next) = report.own.clone() else {
            return;
        };
        let mark = self.record.watermarks.entry(peer).or_default();
        let is_evidence = if mark.nonce == next.nonce {
            mark.sequence > next.sequence
        } else {
            mark.index > report.start_index
        };
        if is_evidence {
            return;
        }
        if report.start_index != u64::MAX {
            next.index = next.index.max(mark.index);
        }
        *mark = next;
    }
}
