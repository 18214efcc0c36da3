//! Activates a new bucket key without waiting for unreachable nodes, so that a node that is down does not block the
//! first upload to a bucket. A skipped node must prove that it can unwrap the key in its next session to become
//! ready.
//!
//! A bucket's later keys do not wait for a node that lacks the master key either. After a rotation that the node has
//! missed, every bucket needs such a key before it takes a write.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use raft_machine::queries;
use raft_time::Age as _;
use raft_types::commands::ActivateKey;
use raft_types::keys::Table;
use raft_types::{Command, Outcome, SessionId};

use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared, StatePoll};
use crate::node_report::NodeReport;

/// How often the leader looks for a key that waits: an upload waits with it.
const INTERVAL: Duration = Duration::from_millis(250);
/// A session that has not reported for so long is away. Reports come twice a second.
const SILENT_AFTER: Duration = Duration::from_millis(2500);

#[derive(Default)]
pub(crate) struct SkipUnreachable {
    /// Nodes report to the current leader only, so a new leader must wait before it takes any for unreachable.
    leads_since: Option<Instant>,
    poll: StatePoll,
}

impl Job for SkipUnreachable {
    const SCOPE: Scope = Scope::Leader("excuse");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        self.poll.next(&shared.metadata, INTERVAL).await;
    }

    async fn step(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        if self.leads_since.get_or_insert_with(raft_time::monotonic).age() < SILENT_AFTER {
            return Ok(());
        }
        let heard = turn.shared.metadata.reported_within(SILENT_AFTER);
        if !turn.shared.activate_without_silent(&heard).await? {
            self.poll.set_idle();
        }
        Ok(())
    }

    async fn stand_by(&mut self, _: &mut JobContext) -> Result<(), JobError> {
        self.leads_since = None;
        self.poll.set_idle();
        Ok(())
    }
}

impl Shared {
    /// The sessions of the nodes that cannot unwrap some bucket keys, and so are not ready.
    fn sessions_without_master(&self) -> BTreeSet<SessionId> {
        let reports = self.metadata.handle().reports().into_iter();
        let locked =
            reports.filter(|report| NodeReport::decode(report.content.clone()).about.keys_locked > 0);
        locked.map(|report| report.session).collect()
    }

    /// Activates every key that only skipped sessions have not proved. Those in `heard` are reachable. Returns whether
    /// any key was waiting.
    async fn activate_without_silent(&self, heard: &BTreeSet<SessionId>) -> Result<bool, JobError> {
        let view = self.metadata.local();
        if queries::revision(&view, Table::Keys)? == 0 {
            return Ok(false);
        }
        let open: Vec<_> = queries::sessions(&view)?
            .into_iter()
            .filter(|(_, row)| row.seal.is_none())
            .map(|(session, _)| session)
            .collect();
        let pending = self.keys.masters.pending_keys()?;
        if pending.is_empty() {
            return Ok(false);
        }
        let locked = self.sessions_without_master();
        for (place, row) in pending {
            let has_key =
                queries::bucket(&view, place.bucket)?.is_some_and(|record| record.key_version.is_some());
            let is_skipped =
                |session: &SessionId| !heard.contains(session) || (has_key && locked.contains(session));
            let silent: Vec<_> = open.iter().copied().filter(is_skipped).collect();
            let missing = open.iter().filter(|session| !row.proved.contains(session));
            if !missing.clone().all(|session| silent.contains(session)) || missing.count() == 0 {
                continue;
            }
            let activate = Command::ActivateKey(ActivateKey {
                bucket: place.bucket,
                version: place.version,
                silent: silent.clone(),
            });
            match self.metadata.execute(activate).await? {
                Outcome::Done => {
                    tracing::info!(bucket = %place.bucket, ?silent, "activated a bucket key without waiting for \
                        unreachable nodes");
                }
                // The keyring does not hold it yet, or somebody else was faster.
                Outcome::Rejected(_) => {}
                outcome => {
                    return Err(JobError::Unexpected {
                        command: "ActivateKey",
                        outcome,
                    });
                }
            }
        }
        Ok(true)
    }
}
