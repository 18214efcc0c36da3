//! The jobs of master key rotation: every node obtains new keys, and the leader rewraps the bucket keys.

use std::time::{Duration, Instant};

use node_common::chain;
use node_common::findings::Code;
use raft_machine::queries;
use raft_time::Age as _;

use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared, StatePoll};
use crate::keys::Rotation;
use crate::node_report::{About, LIVE_WITHIN, NodeReport};

const INTERVAL: Duration = Duration::from_millis(250);
/// The delay after the key service has failed.
const RETRY_AFTER: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct FollowMasters {
    maintained: Option<Instant>,
    has_failed: bool,
    poll: StatePoll,
}

impl Job for FollowMasters {
    const SCOPE: Scope = Scope::EveryNode("master-keys");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        if self.has_failed {
            tokio::time::sleep(RETRY_AFTER).await;
        }
        self.poll.next(&shared.metadata, INTERVAL).await;
    }

    async fn step(&mut self, JobContext { shared, .. }: &mut JobContext) -> Result<(), JobError> {
        let masters = &shared.keys.masters;
        let mut result = shared.keys.follow_masters().await;
        let is_due = |interval| self.has_failed || self.maintained.is_none_or(|at| at.age() >= interval);
        if result.is_ok() && masters.service_interval().is_some_and(is_due) {
            self.maintained = Some(raft_time::monotonic());
            result = masters.maintain_service().await;
        }
        self.has_failed = result.is_err();
        if result.is_ok() && masters.service_interval().is_none() {
            self.poll.set_idle();
        }
        let problem = result
            .as_ref()
            .err()
            .map(|error| format!("it may be unable to restart or rotate keys: {}", chain(error)));
        shared.local_status.set_problem(
            Code::MasterKeySource,
            problem.or_else(|| masters.credential_problem()),
        );
        Ok(result?)
    }
}

#[derive(Default)]
pub(crate) struct RotateMasters {
    leads_since: Option<Instant>,
    is_rotating: bool,
    has_failed: bool,
    poll: StatePoll,
}

impl Job for RotateMasters {
    const SCOPE: Scope = Scope::Leader("master-rotation");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        if self.has_failed {
            tokio::time::sleep(RETRY_AFTER).await;
        }
        self.poll.next(&shared.metadata, INTERVAL).await;
    }

    async fn step(&mut self, JobContext { shared, .. }: &mut JobContext) -> Result<(), JobError> {
        // Nodes report to the current leader only, so a new leader cannot yet tell that a node is down.
        let knows_who_is_down =
            self.leads_since.get_or_insert_with(raft_time::monotonic).age() >= LIVE_WITHIN;
        let view = shared.metadata.local();
        let reports = shared.metadata.handle().reports();
        // Rotation reads only these fields, and a whole report would measure every disk.
        let mut nodes = vec![About {
            master_keys: shared.keys.masters.ids(),
            primary_key: shared.keys.masters.primary().unwrap_or_default(),
            ..About::default()
        }];
        for (session, _) in queries::sessions(&view)?
            .into_iter()
            .filter(|(_, row)| row.seal.is_none())
        {
            match reports
                .iter()
                .find(|report| report.session == session && report.age < LIVE_WITHIN)
            {
                Some(report) => nodes.push(NodeReport::decode(report.content.clone()).about),
                None if knows_who_is_down => {}
                None => return Ok(()),
            }
        }
        if !queries::rebuild_pending(&view)? {
            let step = shared.keys.rotation(&nodes)?;
            match (self.is_rotating, &step) {
                (true, Rotation::Complete) => tracing::info!("master key rotation finished"),
                (false, Rotation::Complete) | (true, _) => {}
                (false, _) => tracing::info!(?step, "master key rotation started"),
            }
            self.is_rotating = !matches!(step, Rotation::Complete);
            let is_waiting = matches!(step, Rotation::AwaitsConfiguration | Rotation::AwaitsUpgrade);
            let problem = "the master key rotation is waiting; `holdfast admin keys list` shows for what";
            shared
                .local_status
                .set_problem(Code::RotationWaiting, is_waiting.then(|| problem.to_owned()));
            let result = if self.is_rotating {
                shared.keys.advance_rotation(&nodes).await
            } else {
                Ok(())
            };
            self.has_failed = result.is_err();
            result?;
        }
        Ok(())
    }

    async fn stand_by(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        turn.shared.local_status.set_problem(Code::RotationWaiting, None);
        *self = Self {
            poll: std::mem::take(&mut self.poll),
            ..Self::default()
        };
        self.poll.set_idle();
        Ok(())
    }
}
