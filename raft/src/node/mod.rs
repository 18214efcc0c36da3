//! A running node: the Raft core on its own runtime, from start to shutdown.

pub(crate) mod bootstrap;
mod clock_guard;
mod compactor;
mod core;
mod formation;
mod joining;
mod reconciler;
mod runtime;

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use raft_machine::queries;
use raft_time::Clock;
use raft_types::{ClusterId, DiskId, NodeId, NodeName};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::clock::{ComparedClock, PeerClocks, Stamper};
use crate::compaction::CompactionLimits;
use crate::directory::{Identity, Phase};
use crate::error::Error;
use crate::fatal::{Fatal, FatalCause};
use crate::handle::{
    Barrier, Boot, Boots, Forwarder, Leadership, MetadataHandle, NodeIdentity, OwnState, Proposer, Reports,
    RoutedReads, Shared, SoleLeader, watch_leadership,
};
use crate::health::Health;
use crate::log::LogStore;
use crate::peering::{PeerNetwork, Peering};
use crate::replication::Network;
use crate::state::StateStore;
use crate::state_machine::RaftCore;
use crate::store::Store;
use clock_guard::ClockGuard;
use runtime::RaftRuntime;

/// Default number of Raft runtime threads. Each message passes through a chain of short tasks, so a second thread
/// mostly adds wake-ups. Applying and syncing have their own threads.
const WORKER_THREADS: usize = 1;
/// Default time that a caller waits for a leader (`cluster.leader_wait`).
const LEADER_WAIT: Duration = Duration::from_secs(5);
/// How long a shutdown waits for commands in flight. By then these come from other nodes, which resend them, and
/// waiting does not help if there is no quorum to commit them.
const DRAIN_LIMIT: Duration = Duration::from_secs(1);
/// How long a shutdown waits for the runtime's tasks.
const RUNTIME_LIMIT: Duration = Duration::from_secs(5);

/// How a node runs.
#[derive(Clone)]
pub struct NodeOptions {
    /// The clock that stamps entries.
    pub clock: Arc<dyn Clock>,
    /// Threads of the Raft runtime, at least 1. A node with peers always uses one.
    pub worker_threads: usize,
    /// How long reads wait for a leader, and commands of sessions with [`SessionOptions::of`](crate::SessionOptions::of).
    pub leader_wait: Duration,
    /// When snapshots are built and how much log is kept.
    pub compaction: CompactionLimits,
}

impl Default for NodeOptions {
    fn default() -> Self {
        Self {
            clock: crate::clock::inherited(),
            worker_threads: WORKER_THREADS,
            leader_wait: LEADER_WAIT,
            compaction: CompactionLimits::default(),
        }
    }
}

/// A running node. Stop it gracefully with [`Node::shutdown`]. Dropping it is like killing the process: no
/// acknowledged write is lost.
pub struct Node {
    handle: MetadataHandle,
    log: LogStore,
    state: Arc<StateStore>,
    stopping: watch::Sender<bool>,
    compactor: JoinHandle<()>,
    runtime: RaftRuntime,
}

impl Store {
    /// Starts a member of a cluster and returns while it looks for a leader; see
    /// [`Node::wait_until_recovered`].
    ///
    /// # Errors
    /// [`Error::NotAMember`] if the directory has not finished joining a cluster, or any error from starting the core.
    pub async fn start(self, options: NodeOptions) -> Result<Node, Error> {
        if self.identity.life_phase() != Phase::Member {
            return Err(Error::NotAMember { path: self.path });
        }
        Node::launch(self, options, None).await
    }

    /// Starts a node that has peers, and returns once it is a member. With an empty directory, it first joins with a
    /// token, enters its peers' existing cluster, or bootstraps a new one with them.
    ///
    /// # Errors
    /// [`Error::Formation`] if an operator must intervene, or any error from starting the core.
    pub async fn join_peers(self, peering: Peering, options: NodeOptions) -> Result<Node, Error> {
        if self.identity.life_phase() == Phase::Member {
            return Node::launch(self, options, Some(peering)).await;
        }
        let node = Node::launch(self, options, Some(peering)).await?;
        let membership = node.handle.shared().boots.lock().identity.membership();
        let has_founders = membership
            .as_ref()
            .is_some_and(|known| !known.founders.is_empty());
        let entered = if has_founders {
            node.found(membership, &mut |_| Ok(())).await
        } else {
            node.joined().await
        };
        match entered {
            Ok(()) => Ok(node),
            Err(error) => {
                // Report the original error, not one from the shutdown.
                let _ = node.shutdown().await;
                Err(error)
            }
        }
    }
}

impl Node {
    /// Returns a handle to the replicated state.
    #[must_use]
    pub fn handle(&self) -> MetadataHandle {
        self.handle.clone()
    }

    /// Waits until this node has applied everything that it had applied before it stopped, and a
    /// leader has confirmed that as committed. To be called before anything is read without a barrier.
    ///
    /// # Errors
    /// [`Error::Recovery`] if that takes longer than `limit`, or the core stops.
    pub async fn wait_until_recovered(&self, limit: Duration) -> Result<(), Error> {
        let raft = self.handle.shared().raft.clone();
        let recovered = raft.wait_for_recovery(Some(limit)).await;
        recovered.map(drop).map_err(|error| Error::Recovery {
            seconds: limit.as_secs(),
            what: error.to_string(),
        })
    }

    /// Builds a snapshot now and waits for it. Returns the index that it covers.
    ///
    /// # Errors
    /// If the core has stopped.
    pub async fn build_snapshot(&self) -> Result<u64, Error> {
        compactor::build_snapshot(&self.handle.shared().raft, self.state.applied_index()).await
    }

    /// Runs a full compaction of the state and returns the size of its files afterwards. RocksDB also compacts
    /// incrementally in the background.
    ///
    /// # Errors
    /// If RocksDB reports an error.
    pub async fn compact_state(&self) -> Result<u64, Error> {
        let generation = self.state.generation();
        let compacted = raft_time::spawn_blocking(move || {
            generation
                .compact()
                .and_then(|()| generation.file_bytes())
                .map_err(|error| Error::Database {
                    path: generation.path_in_use().to_owned(),
                    message: error.into_string(),
                })
        });
        compacted.await.map_err(|error| Error::Start {
            what: "the state compaction thread",
            source: std::io::Error::other(error),
        })?
    }

    /// Shuts down gracefully: rejects new commands, drains those in flight, stops the core and flushes the memtables,
    /// so that the next start has nothing to replay. The databases close and the directory is unlocked when the last
    /// handle, session and view is dropped.
    ///
    /// # Errors
    /// If a database could not be flushed. No acknowledged write is lost.
    pub async fn shutdown(mut self) -> Result<(), Error> {
        self.stopping.send_replace(true);
        let shared = self.handle.shared();
        if tokio::time::timeout(DRAIN_LIMIT, shared.proposer.stop())
            .await
            .is_err()
        {
            tracing::warn!("commands were still in flight when the node was shut down");
        }
        self.compactor.abort();
        if let Err(error) = shared.raft.shutdown().await {
            tracing::warn!(%error, "the Raft core did not shut down cleanly");
        }
        let log = self.log.clone();
        let state = Arc::clone(&self.state);
        let health = shared.has_peers().then(|| Arc::clone(&shared.health));
        let runtime = self.runtime.take();
        let closed = raft_time::spawn_blocking(move || {
            if let Some(runtime) = runtime {
                runtime.shutdown_timeout(RUNTIME_LIMIT);
            }
            if let Some(Err(error)) = health.map(|health| health.save()) {
                tracing::warn!(%error, "cannot save the watermarks");
            }
            close(&log, &state)
        });
        let closed = closed.await;
        // The runtime may have dropped the leadership watcher before that saw the core stop.
        shared.barrier.end_fast_path();
        closed.map_err(|error| Error::Start {
            what: "the thread that closes the databases",
            source: std::io::Error::other(error),
        })?
    }

    async fn launch(store: Store, options: NodeOptions, peering: Option<Peering>) -> Result<Self, Error> {
        // Every peer message would cross between the threads, which doubles the wake-ups.
        let threads = if peering.is_some() {
            1
        } else {
            options.worker_threads
        };
        let (runtime, spawner) = RaftRuntime::start(threads)?;
        let launch = Launch {
            store,
            options,
            peering,
        };
        // openraft spawns its tasks on the current runtime, which must be the Raft runtime.
        let launched = spawner.spawn(launch.run(spawner.clone()));
        let parts = launched
            .await
            .map_err(|error| Error::Core(error.to_string()))
            .and_then(|result| result)?;
        let Parts {
            handle,
            log,
            state,
            stopping,
            compactor,
        } = parts;
        Ok(Self {
            handle,
            log,
            state,
            stopping,
            compactor,
            runtime,
        })
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.stopping.send_replace(true);
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("handle", &self.handle)
            .finish_non_exhaustive()
    }
}

fn close(log: &LogStore, state: &StateStore) -> Result<(), Error> {
    let generation = state.generation();
    let written = generation.flush().map_err(|error| Error::Database {
        path: generation.path_in_use().to_owned(),
        message: error.into_string(),
    });
    log.close().map_err(|error| Error::Database {
        path: log.path().to_owned(),
        message: error.to_string(),
    })?;
    if let Err(error) = state.save_census() {
        tracing::warn!(%error, "cannot save the replica counts; the next start counts again");
    }
    written
}

struct Launch {
    store: Store,
    options: NodeOptions,
    /// `None` in a cluster of one.
    peering: Option<Peering>,
}

struct Parts {
    handle: MetadataHandle,
    log: LogStore,
    state: Arc<StateStore>,
    stopping: watch::Sender<bool>,
    compactor: JoinHandle<()>,
}

impl Launch {
    async fn run(self, runtime: tokio::runtime::Handle) -> Result<Parts, Error> {
        let Self {
            mut store,
            options,
            peering,
        } = self;
        let stopping = watch::Sender::new(false);
        let network = peering.map(|peering| {
            PeerNetwork::start(peering, &store, Arc::clone(&options.clock), stopping.subscribe())
        });
        let clocks = match &network {
            Some(network) if !options.clock.is_shared() => network.clocks(),
            _ => Arc::new(PeerClocks::without_peers()),
        };
        let clock = ComparedClock {
            clock: options.clock,
            others: clocks,
        };
        if let Some(network) = &network {
            let is_founder = store.membership().is_some_and(|known| !known.founders.is_empty());
            match (store.identity.life_phase(), &network.join) {
                (Phase::Bootstrapping, Some(join)) if !is_founder => {
                    joining::join_again(&store.identity, network, join).await?;
                }
                (phase, Some(join)) if phase < Phase::Bootstrapping => {
                    joining::join_cluster(&mut store, network, join).await?;
                }
                (phase, None) if phase < Phase::Bootstrapping => {
                    formation::enter_cluster(&mut store, network).await?;
                }
                _ => {}
            }
            if store.identity.life_phase() == Phase::Bootstrapping {
                store.write_log_identity()?;
            }
        }
        let gate = network.as_ref().and_then(|network| {
            let membership = store.membership()?;
            Some(network.gate(membership, &store))
        });
        let peers = network.zip(gate);
        let health = Arc::new(Health::new(&store)?);
        let clients = peers
            .as_ref()
            .map_or_else(Network::default, |(network, gate)| network.clients(gate, &health));
        let raft = core::start(&store, clients, &health).await?;
        let reach = peers.as_ref().map(|(network, gate)| network.reach(gate, &raft));
        let leadership = watch::Sender::new(Leadership::UNKNOWN);
        let leads = leadership.subscribe();
        let sole = Arc::new(SoleLeader::default());
        tokio::spawn(watch_core(
            raft.clone(),
            leadership,
            Arc::clone(&sole),
            stopping.subscribe(),
            store.fatal.clone(),
        ));
        let compactor = compactor::Compactor {
            raft: raft.clone(),
            log: store.log.clone(),
            state: Arc::clone(&store.state),
            snapshots: Arc::clone(&store.snapshots),
            limits: options.compaction,
            node: store.identity.raft_id,
        };
        let compactor = tokio::spawn(compactor.run());
        let others = others(&store);
        clock_guard::update_floor(&clock, &store.state.view());
        let stamper = Stamper::new(clock.clone());
        let shared = Shared {
            health: Arc::clone(&health),
            log: store.log.clone(),
            identity: node_identity(&store),
            proposer: Proposer::start(raft.clone(), stamper),
            forwarder: reach.clone().map(Forwarder::start),
            reach: reach.clone(),
            reports: Reports::default(),
            serving: Mutex::default(),
            gateway_token: Mutex::default(),
            refused_peers: Mutex::default(),
            clock: clock.clone(),
            // The core has replayed the log, and nothing can be proposed or received yet.
            time_at_start: raft_machine::queries::clock(&store.state.view()).unwrap_or_default(),
            barrier: Barrier::start(
                RoutedReads {
                    limit: store.timing.call(),
                    health,
                    raft: raft.clone(),
                    own: NodeId(store.identity.raft_id),
                    leadership: leads.clone(),
                    reach: reach.clone(),
                },
                OwnState {
                    leadership: leads.clone(),
                    sole: Arc::clone(&sole),
                    applied: store.state.applied(),
                },
                options.leader_wait,
            ),
            raft: raft.clone(),
            state: Arc::clone(&store.state),
            snapshots: Arc::clone(&store.snapshots),
            leadership: leads,
            had_session: false.into(),
            boots: Mutex::new(Boots {
                unused: Some(Boot {
                    number: store.identity.boot,
                    nonce: store.nonce,
                }),
                path: store.path.clone(),
                identity: store.identity,
            }),
            runtime,
        };
        let handle = MetadataHandle::new(shared);
        crate::monitor::start(&handle);
        if let Some((network, gate)) = peers {
            let reconciler = reconciler::Reconciler {
                handle: handle.clone(),
                sole,
                voters: network.voters,
            };
            tokio::spawn(reconciler.run(stopping.subscribe()));
            tokio::spawn(end_when_removed(gate.removed(), store.fatal.clone()));
            network.open(gate, raft.clone(), handle.clone(), &store.path);
            let network = Arc::new(network);
            if let Some(reach) = reach {
                Arc::clone(&network).announce(reach, others, stopping.subscribe());
            }
            network.compare_clocks(raft, stopping.subscribe());
        }
        let guard = ClockGuard {
            handle: handle.clone(),
            clock,
        };
        tokio::spawn(guard.run(stopping.subscribe()));
        Ok(Parts {
            handle,
            log: store.log,
            state: store.state,
            stopping,
            compactor,
        })
    }
}

fn node_identity(store: &Store) -> NodeIdentity {
    let Identity {
        cluster_id, raft_id, ..
    } = &store.identity;
    NodeIdentity {
        node: NodeId(*raft_id),
        name: store.name.clone(),
        cluster: ClusterId(<[u8; 16]>::try_from(cluster_id.as_slice()).unwrap_or_default()),
        disk: DiskId(store.disk_id().0),
    }
}

/// The other nodes in the local `nodes` table.
fn others(store: &Store) -> Vec<(NodeId, NodeName)> {
    // An unreadable state is reported elsewhere.
    let nodes = queries::nodes(&store.state.view()).unwrap_or_default();
    let others = nodes
        .into_iter()
        .filter(|(node, _)| node.0 != store.identity.raft_id);
    others.map(|(node, record)| (node, record.name)).collect()
}

/// Terminates the process when the node is removed from the cluster, because its state no longer receives updates.
async fn end_when_removed(mut removed: watch::Receiver<bool>, fatal: Fatal) {
    // An error means that the node has stopped.
    if removed.wait_for(|&removed| removed).await.is_ok() {
        fatal.trigger(&FatalCause::Removed);
    }
}

/// Terminates the process if the Raft core stops unexpectedly, since it never restarts.
///
/// The core's task owns the metrics channel, so the channel also closes on a panic. A failure of the apply task stops
/// the core no later than at the next entry.
async fn watch_core(
    raft: RaftCore,
    leadership: watch::Sender<Leadership>,
    sole: Arc<SoleLeader>,
    stopping: watch::Receiver<bool>,
    fatal: Fatal,
) {
    watch_leadership(raft.clone(), leadership, sole).await;
    if *stopping.borrow() {
        return;
    }
    let reason = match &raft.metrics().borrow_watched().running_state {
        // The core publishes its error on every exit except a panic.
        Ok(()) => "it panicked".to_owned(),
        Err(error) => error.to_string(),
    };
    fatal.trigger(&FatalCause::CoreStopped(reason));
}

#[cfg(test)]
mod tests;
