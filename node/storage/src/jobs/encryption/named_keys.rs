//! The jobs of named keys: every node renews its shares from Vault, and the leader destroys keys that are due.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use node_common::audit;
use node_common::findings::Code;
use node_common::human::counted;
use raft_machine::named_keys;
use raft_time::Age as _;
use raft_types::named_key::{KeyName, NamedKeyState};

use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared, StatePoll};
use crate::keys::named::NamedKeyError;

pub const KEY_DESTRUCTION: &str = "destroy-keys";

/// A new key is unavailable on the other nodes for up to this time, plus one call to Vault.
const POLL: Duration = Duration::from_millis(250);
const RETRY_AFTER: Duration = Duration::from_secs(5);
const DESTRUCTION_INTERVAL: Duration = Duration::from_secs(60);
/// The delay before the buckets of a locked key are scanned again.
const RESCAN_AFTER: Duration = Duration::from_hours(1);

#[derive(Default)]
pub(crate) struct RenewShares {
    revision: u64,
    renewed: Option<Instant>,
    poll: StatePoll,
}

impl Job for RenewShares {
    const SCOPE: Scope = Scope::EveryNode("named-keys");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        self.poll.next(&shared.metadata, POLL).await;
    }

    async fn step(&mut self, JobContext { shared, stopped, .. }: &mut JobContext) -> Result<(), JobError> {
        let revision = named_keys::revision(&shared.metadata.local())?;
        if revision == self.revision && self.renewed.is_none_or(|at| at.age() < RETRY_AFTER) {
            if self.renewed.is_none() {
                // There has never been a named key.
                self.poll.set_idle();
            }
            return Ok(());
        }
        self.revision = revision;
        self.renewed = Some(raft_time::monotonic());
        let failures = tokio::select! {
            failures = shared.keys.renew_shares(raft_time::monotonic()) => failures?,
            _ = stopped.changed() => return Ok(()),
        };
        let problem = failures.iter().min().map(|first| {
            let keys = counted(failures.len() as u64, "named key");
            format!("it cannot unwrap {keys}, whose objects fail within an hour; {first}")
        });
        shared.local_status.set_problem(Code::NamedKeyLocked, problem);
        Ok(())
    }
}

#[derive(Default)]
pub(crate) struct DestroyKeys {
    /// When each key was found to be locked, and the message for `admin status`.
    locked: BTreeMap<KeyName, (Instant, String)>,
}

impl Job for DestroyKeys {
    const SCOPE: Scope = Scope::Leader(KEY_DESTRUCTION);
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Held;

    async fn wait(&mut self, _: &Shared) {
        tokio::time::sleep(DESTRUCTION_INTERVAL).await;
    }

    async fn step(&mut self, JobContext { shared, .. }: &mut JobContext) -> Result<(), JobError> {
        let now = shared.metadata.expiry_now();
        let mut due = BTreeMap::from_iter(named_keys::all(&shared.metadata.local())?);
        due.retain(|_, key| {
            key.state == NamedKeyState::Scheduled && key.destruction.is_some_and(|due| now.has_reached(due))
        });
        self.locked
            .retain(|name, (at, _)| due.contains_key(name) && at.age() < RESCAN_AFTER);
        due.retain(|name, _| !self.locked.contains_key(name));
        for name in due.into_keys() {
            let result = shared.keys.destroy_named(&name).await;
            match result {
                Ok(true) => audit!(WARN, "named_key.destroyed", key = %name, "destroyed a named key"),
                Ok(false) => {}
                Err(error @ NamedKeyError::Locked(..)) => {
                    self.locked
                        .insert(name, (raft_time::monotonic(), error.to_string()));
                }
                Err(error) => return Err(error.into()),
            }
        }
        let problem = self.locked.values().next().map(|(_, why)| why.clone());
        shared
            .local_status
            .set_problem(Code::KeyDestructionBlocked, problem);
        Ok(())
    }

    async fn stand_by(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        turn.shared
            .local_status
            .set_problem(Code::KeyDestructionBlocked, None);
        Ok(())
    }
}
