//! Keeps a node's key files, and the keys in its memory, in step with the replicated state.

use std::sync::Arc;
use std::time::Duration;

use node_common::chain;
use node_common::findings::Code;
use node_config::NodeConfig;
use node_crypto::ClusterSecret;
use node_identity::master_keys;
use node_server::lifecycle::AssembleError as Error;
use node_storage::jobs::{BackgroundTask, LocalNodeStatus, StatePoll, StepError};
use node_storage::keys::BucketKeys;
use node_storage::metadata::Metadata;
use raft_machine::secrets;
use raft_types::secrets::{ChangeSecrets, Credential, Phase, Replacement, ReplacementKind, Step};

use super::exchange::pull;
use super::held::{Held, caught_up, dropped};
use crate::attachment::access::BackendAccess;
use crate::enrollment::bundle::{EXPOSED, OLD_CERTIFICATE, REVOKED};
use crate::joining::{admit_discovered, restrict_derived_token};
use crate::settings::managed::LoadedConfig;

const TICK: Duration = Duration::from_millis(250);
/// The other nodes may be starting too, and may need this one for their quorum.
const CATCH_UP_ATTEMPTS: u32 = 30;
/// How long the HTTP listeners of all nodes may take to serve their new certificates.
const LISTENER_DELAY: Duration = Duration::from_secs(3);

/// Applies replacements of the cluster's keys on this node.
#[derive(Clone)]
pub struct Follower {
    /// The replicated metadata.
    pub metadata: Metadata,
    /// The credentials and peer connections that reach the backends.
    pub access: BackendAccess,
    /// The cluster secret.
    pub secret: Arc<ClusterSecret>,
}

#[derive(Clone, Default, PartialEq)]
struct Wanted {
    row: Option<Replacement>,
    marks: Vec<String>,
}

struct FollowKeys {
    follower: Follower,
    config: LoadedConfig,
    keys: Arc<BucketKeys>,
    /// The state that this node's keys are known to match.
    reached: Option<Wanted>,
    poll: StatePoll,
}

impl BackgroundTask for FollowKeys {
    const NAME: &'static str = "key-files";

    async fn wait(&mut self) {
        self.poll.next(&self.follower.metadata, TICK).await;
    }

    async fn step(&mut self) -> Result<(), StepError> {
        if self.reached.is_some() && self.follower.wanted().ok() == self.reached {
            self.poll.set_idle();
            return Ok(());
        }
        self.reached = None;
        let reached = Box::pin(self.follower.step(&self.config, Arc::clone(&self.keys))).await?;
        self.reached = Some(reached);
        Ok(())
    }

    fn show_failure(&self, status: &LocalNodeStatus, why: Option<&str>) {
        let problem = why.map(|why| format!("it cannot update its keys: {why}"));
        status.set_problem(Code::KeyUpdateFailing, problem);
    }
}

impl Follower {
    /// Fetches the master key of a rotation that a starting node has missed.
    pub async fn catch_up(&self, node: &NodeConfig) -> Result<(), Error> {
        let row = self
            .wanted()?
            .row
            .filter(|row| row.plan.kind == ReplacementKind::MasterKey && row.phase >= Phase::Switch);
        if let (Ok(held), Some(row)) = (Held::of(node), row) {
            self.access.follow(&self.metadata.local())?;
            for _ in 0..CATCH_UP_ATTEMPTS {
                let Err(error) = self.write_keys(&held, &row).await else {
                    break;
                };
                tracing::warn!(error = chain(&*error), "cannot fetch the new master key");
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
        Ok(())
    }

    /// The background task that follows the replicated state.
    pub fn task(self, config: LoadedConfig, keys: Arc<BucketKeys>) -> impl BackgroundTask {
        // A recovery deletes the row, and leaves the fence.
        let is_fenced = self
            .access
            .tls
            .as_ref()
            .is_some_and(|tls| tls.current().fence().is_up());
        FollowKeys {
            follower: self,
            config,
            keys,
            reached: (!is_fenced).then(Wanted::default),
            poll: StatePoll::default(),
        }
    }

    fn wanted(&self) -> Result<Wanted, Error> {
        let view = self.metadata.local();
        Ok(Wanted {
            row: secrets::replacement(&view)?,
            marks: secrets::marks(&view)?,
        })
    }

    async fn step(&self, config: &LoadedConfig, keys: Arc<BucketKeys>) -> Result<Wanted, Error> {
        let node = Arc::new(config.lock().node.clone());
        let wanted = self.wanted()?;
        let Ok(held) = Held::of(&node) else {
            return Ok(wanted);
        };
        let fence = wanted
            .row
            .clone()
            .filter(Replacement::is_fenced)
            .map(|row| row.plan.members);
        let is_fenced = fence.is_some();
        let marks = wanted.marks.clone();
        held.with(move |held| {
            held.fence(fence.as_deref())?;
            held.mark(REVOKED, &marks)
        })
        .await?;
        if let Some(row) = &wanted.row {
            self.write_keys(&held, row).await?;
        }
        let reload = {
            let follower = self.clone();
            let wanted = wanted.clone();
            let node = Arc::clone(&node);
            let config = Arc::clone(config);
            let keys = Arc::clone(&keys);
            move |held: &Held| {
                follower.reload(held, &node)?;
                update_masters(held, &config, &keys, &wanted)
            }
        };
        held.with(reload).await?;
        if let Some(row) = &wanted.row {
            // Before the phase completes, so that the kit has the marks of the master keys.
            let mut exposed = held.with(Held::exposure_marks).await?;
            exposed.retain(|mark| !wanted.marks.contains(mark));
            keys.revoke(&exposed).await?;
            if row.awaited().any(|name| *name == self.access.own) {
                let step = Step {
                    id: row.plan.id,
                    phase: row.phase,
                    node: self.access.own.clone(),
                };
                // A rejection means that the row has changed, which causes another step.
                self.metadata
                    .execute(ChangeSecrets::Complete(step).command())
                    .await?;
            } else if row.plan.kind == ReplacementKind::ShutOut && !is_fenced {
                let admits_gateways = node.gateway_prefix().is_some();
                admit_discovered(&self.metadata, &node, &self.secret, admits_gateways).await?;
            } else if row.plan.kind == ReplacementKind::MasterKey && row.phase == Phase::Done {
                let own = &self.access.own;
                let mark = Credential::Secret(caught_up(row.plan.id, own)).id();
                let took_part = row.plan.members.iter().any(|member| member.name == *own);
                if !took_part && !wanted.marks.contains(&mark) {
                    keys.revoke(&[mark]).await?;
                }
            }
        }
        if !is_fenced {
            end_old_certificate(&held, &wanted.marks).await?;
        }
        Ok(wanted)
    }

    /// Performs all phases up to the row's, unless this node has done so.
    async fn write_keys(&self, held: &Held, row: &Replacement) -> Result<(), Error> {
        let id = row.plan.id;
        let phase = row.phase;
        if row.plan.kind == ReplacementKind::Recovered
            || matches!(phase, Phase::Fence | Phase::Cancelled)
            || (phase.is_per_member() && row.completed.contains(&self.access.own))
            || held.with(move |held| held.has_switched(id)).await?
        {
            return Ok(());
        }
        if held.with(move |held| held.set(id)).await.is_err() {
            let set = pull(&self.access, &row.plan).await?;
            held.with(move |held| held.store(&set)).await?;
        }
        held.with(move |held| {
            let set = held.set(id)?;
            held.distribute(&set)?;
            if phase >= Phase::Certify {
                held.certify(id, &set)?;
            }
            if phase >= Phase::Switch {
                held.switch(id, &set)?;
                tracing::info!(replacement = %id, "switched to the new keys");
            }
            Ok(())
        })
        .await
    }

    fn reload(&self, held: &Held, node: &NodeConfig) -> Result<(), Error> {
        if let Some(tls) = &self.access.tls {
            tls.reload()?;
        }
        if !self
            .secret
            .advance_to(&ClusterSecret::from_file(&held.secret_file)?)
        {
            return Err("its cluster secret file has changed since it started; restore the file".into());
        }
        restrict_derived_token(&self.metadata, node, &self.secret);
        Ok(())
    }
}

/// Marks the exposed master keys, deletes the dropped ones, and loads the rest.
fn update_masters(
    held: &Held,
    config: &LoadedConfig,
    keys: &BucketKeys,
    wanted: &Wanted,
) -> Result<(), Error> {
    // A reload may have come since this step began.
    let _configuring = keys.configuring.lock();
    let node = &config.lock().node.clone();
    let masters = &keys.masters;
    if let Some(row) = &wanted.row
        && row.is_fenced()
        && row.phase == Phase::Distribute
    {
        let new = held.master_of(row.plan.id, masters.domain)?;
        let mut ids = masters.ids();
        ids.extend(
            masters
                .versions()?
                .iter()
                .filter_map(|known| masters.id_of(known)),
        );
        ids.retain(|id| Some(id) != new.as_ref());
        held.mark(EXPOSED, &ids)?;
    }
    let sources = master_keys::load(node, masters.domain)?;
    held.drop_masters(masters.domain, |id| {
        // The operator may have configured a dropped key again.
        let mut rest = sources.clone();
        rest.previous.retain(|key| key.id(masters.domain) != id);
        let is_earlier = rest.previous.len() < sources.previous.len();
        let mark = Credential::Secret(dropped(&masters.identity, id)).id();
        is_earlier && wanted.marks.contains(&mark) && masters.check(&rest).is_ok()
    })?;
    Ok(keys.reconfigure(master_keys::load(node, masters.domain)?)?)
}

/// Ends the old S3 certificate once the operator has revoked its CA.
async fn end_old_certificate(held: &Held, marks: &[String]) -> Result<(), Error> {
    let old = held.with(|held| Ok(held.old_authority())).await?;
    if old.is_some_and(|root| !marks.contains(&Credential::Secret(root).id())) {
        return Ok(());
    }
    held.with(|held| held.remove(OLD_CERTIFICATE)).await?;
    if old.is_some() {
        tokio::time::sleep(LISTENER_DELAY).await;
        held.with(Held::drop_old_authorities).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use node_config::{Loader, MasterKeySource};
    use node_storage::testing::World;

    use super::*;

    #[tokio::test]
    async fn a_step_reads_the_master_key_of_a_concurrent_reload() {
        let world = World::new().await;
        let folder = tempfile::tempdir().unwrap();
        let held = Held {
            secret_file: folder.path().join("cluster.secret"),
            master: None,
            serves_tls: false,
        };
        // Neither file exists, so the error shows which one is read.
        let with_key = |name: &str| {
            let loader = Loader::new().text("test", "backends: [{name: disk, path: /srv}]");
            let mut config = loader.load().unwrap().config;
            config.node.master_key = Some(MasterKeySource::File(folder.path().join(name)));
            config
        };
        let config = LoadedConfig::new(with_key("old.key").into());
        let keys = &world.keys;
        let error = std::thread::scope(|scope| {
            let reload = keys.configuring.lock();
            let step = scope.spawn(|| update_masters(&held, &config, keys, &Wanted::default()));
            let reloaded = with_key("new.key");
            *config.lock() = reloaded;
            drop(reload);
            chain(&*step.join().unwrap().unwrap_err())
        });
        assert!(error.contains("new.key"), "{error}");
        world.finish().await;
    }
}
