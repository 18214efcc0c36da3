//! The `scrub` job: verifies the replicas of the next batch of blobs at each interval, and wraps around at the end of
//! the table. Damaged replicas become suspects, which `repair` replaces.

use node_backend::Operation;
use node_backend::meter::cost;
use node_common::ScrubMode;
use raft_types::BackendId;
use raft_types::records::{ReplicaState, Resource};

use super::runner::{Job, Scope, Turn};
use super::{JobError, JobId, Progress, Shared};
use crate::jobs::next_tick;
use crate::replicas::{Depth, Verification};

pub(super) struct Scrub;

impl Job for Scrub {
    const SCOPE: Scope = Scope::Controlled(JobId::Scrub);

    async fn wait(&mut self, shared: &Shared) {
        next_tick(shared.times.repair_tick).await;
    }

    async fn step(&mut self, Turn { shared, stopped, .. }: &mut Turn) -> Result<(), JobError> {
        let settings = shared.backends.policy().maintenance;
        let Some(mut progress) = Progress::due(&shared.job_record(JobId::Scrub)?, settings.scrub.interval)
        else {
            return Ok(());
        };
        let pass = shared.begin_pass(JobId::Scrub, None);
        let blobs = shared
            .blobs_after(progress.after(), settings.scrub.batch_size)
            .await?;
        for (blob, record) in &blobs {
            let Some(content) = record.content.as_ref().filter(|_| record.is_live()) else {
                continue;
            };
            for replica in record
                .replicas
                .iter()
                .filter(|replica| replica.state == ReplicaState::Present)
            {
                if *stopped.borrow() || !shared.may_run(JobId::Scrub) {
                    return Ok(());
                }
                let depth = depth(shared, settings.scrub.mode, replica.backend);
                let bytes = depth.bytes(content);
                if !shared.backends.is_usable(replica.backend) {
                    pass.hold("skipped: the leader cannot use the backend", 1);
                } else if !shared.affords(
                    replica.backend,
                    cost(Operation::Get, bytes),
                    settings.housekeeping_share,
                ) {
                    pass.hold(
                        "skipped: the backend's housekeeping.share is used up for this month",
                        1,
                    );
                } else {
                    match shared
                        .reader
                        .verify(&shared.keys, *blob, content, replica, depth)
                        .await
                    {
                        Verification::Unreadable(why) => pass.hold(why, 1),
                        Verification::Sound | Verification::Damaged(_) => pass.advance(1, bytes),
                    }
                }
            }
        }
        let last = blobs.last().filter(|_| blobs.len() >= settings.scrub.batch_size);
        progress.set_after(last.map(|(blob, _)| *blob));
        progress.finish();
        progress.save(shared, JobId::Scrub).await
    }
}

fn depth(shared: &Shared, mode: ScrubMode, backend: BackendId) -> Depth {
    let is_egress_scarce = shared.backends.account(backend).is_some_and(|account| {
        let settings = account.settings();
        settings
            .budgets
            .iter()
            .any(|budget| budget.limit.covers(Resource::Egress))
            || settings.price.is_some_and(|price| price.egress_gb > 0.0)
    });
    match mode {
        ScrubMode::Sample => Depth::Sample,
        ScrubMode::Auto if is_egress_scarce => Depth::Sample,
        ScrubMode::Auto | ScrubMode::Full => Depth::Full,
    }
}
