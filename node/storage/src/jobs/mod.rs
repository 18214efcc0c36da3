//! Background jobs: garbage collection, reclamation, sweeps, repair, epoch and session upkeep, and node reports.
//!
//! Each job implements `scheduling::runner::Job` and is registered in [`Jobs::start`]; `node-planner` decides what is due.
//! A job may delete data only if a row or a fenced epoch permits it.
//!
//! Each job is a reconciler: it reads a view, performs due work in bounded steps, records the result with a command,
//! and retries on its next pass. A crash between two steps only causes repeated work. A failure on one backend,
//! epoch or row does not block the others.

mod backends;
mod clocks;
mod deliver;
mod encryption;
mod garbage;
mod history;
mod integrity;
mod lifecycle;
mod notify;
mod repair;
mod replicate_buckets;
mod reporting;
mod scheduling;
mod sessions;
#[cfg(test)]
mod tests;
mod transfer;

pub use encryption::named_keys::KEY_DESTRUCTION;
pub use garbage::abort_stale_uploads::{UPLOAD_EXPIRY, stale_uploads};
pub use garbage::backup_hold::{Backups, RestoreFloor};
pub use garbage::backup_outage::BackupOutage;
pub use garbage::leftovers::DeletingSweep;
pub use history::due_history_changes;
pub use integrity::recheck_requests::{is_rechecking, request_recheck};
pub use integrity::scrub::scrubs_in_full;
pub use lifecycle::{DueTransition, Expired, ExpiredItem, ExpiryScan};
pub use raft::next_tick;
pub use repair::{Costs, DialWorker, RebalancePlan, RemoteWorkers, confirmed_put_cost, goals, preview_costs};
pub use reporting::local_status::{LocalNodeStatus, SettingsStatus, SharedSettingsStatus};
pub(crate) use reporting::status_registry::JobStatusRegistry;
pub use scheduling::allowance::Allowance;
pub use scheduling::control::JobId;
pub use scheduling::progress::Progress;
pub use scheduling::recovery_hold::{
    AfterRecovery, HELD_AFTER_RECOVERY, holds_drain, holds_sweep, holds_transfer,
};
pub use scheduling::runner::{BackgroundTask, BackgroundTasks, StepError};
pub use scheduling::schedule::{Schedule, SteppedJob};
pub use scheduling::state_poll::StatePoll;
#[cfg(any(test, feature = "testing"))]
pub use scheduling::steps::Steps;
pub use transfer::{LOST_ORIGINAL, is_lost_original};

use std::sync::Arc;
use std::time::Duration;

use raft::PeerStream;
use raft_time::{Clock, SystemClock};
use raft_types::{ClusterId, Incarnation, MillisUtc};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use garbage::ages::EntryAges;
use node_common::{Failure, UsageFlush};
use reporting::status_registry::Pass;
use scheduling::stuck::Stuck;

use crate::keys::{BucketKeys, KeysError};
use crate::metadata::Metadata;
use crate::objects::Gateway;
use crate::replicas::{Backends, BlobReader, DiscardedAttempt, Epochs, SuspectReport};

/// Shutdown timeout for a job's current step. A job that hangs, or waits for a majority that is also stopping, is
/// aborted; its work is repeated after the next start.
const STOP_LIMIT: Duration = Duration::from_secs(2);

/// Capacity of the [work queue](Jobs::work_queue). The leader does the work of a stream that is dropped.
const WAITING_STREAMS: usize = 256;

/// Bounds of jobs in time, from the settings; tests shrink them.
#[derive(Debug, Clone, Copy)]
pub struct JobTimes {
    /// How often a job looks for something due when nothing woke it.
    pub tick: Duration,
    /// The same for the jobs that mend copies, which must not become slow with the collection of garbage.
    pub repair_tick: Duration,
    /// How long the dead are kept at least.
    pub min_age: Duration,
    /// After how long they are deleted although a read still runs.
    pub max_age: Duration,
    /// How long what died after a backup is kept for it.
    pub backup_hold: Duration,
    /// From the first sweep of an epoch to the second.
    pub second_sweep_after: Duration,
    /// Silence after which the session of another node is sealed.
    pub silent_after: Duration,
    pub usage_flush: UsageFlush,
    /// The age at which a bucket key is replaced.
    pub rotate_every: Option<Duration>,
    /// How often an import looks for new objects.
    pub reconcile_every: Option<Duration>,
    pub logs_object_keys: bool,
}

impl Default for JobTimes {
    fn default() -> Self {
        Self {
            tick: Duration::from_secs(1),
            repair_tick: Duration::from_secs(1),
            min_age: Duration::from_secs(5 * 60),
            max_age: Duration::from_secs(24 * 60 * 60),
            backup_hold: Duration::from_secs(48 * 60 * 60),
            second_sweep_after: Duration::from_secs(24 * 60 * 60),
            silent_after: Duration::from_secs(60 * 60),
            rotate_every: None,
            reconcile_every: None,
            logs_object_keys: false,
            usage_flush: UsageFlush {
                interval: Duration::from_secs(30),
                fast_interval: Duration::from_secs(5),
                threshold: None,
            },
        }
    }
}

/// What the jobs work with.
#[derive(Debug)]
pub struct JobParts {
    pub gateway: Gateway,
    pub metadata: Metadata,
    pub backends: Arc<Backends>,
    pub epochs: Arc<Epochs>,
    pub keys: Arc<BucketKeys>,
    pub reader: Arc<BlobReader>,
    pub workers: Arc<RemoteWorkers>,
    pub local_status: Arc<LocalNodeStatus>,
    pub cluster: ClusterId,
    pub incarnation: Incarnation,
    pub discards: mpsc::Receiver<DiscardedAttempt>,
    pub suspicions: mpsc::Receiver<SuspectReport>,
    pub times: JobTimes,
}

/// The running jobs. Dropping it ends them.
#[derive(Debug)]
pub struct Jobs {
    tasks: JoinSet<()>,
    stepped: Vec<SteppedJob>,
    work_queue: mpsc::Sender<PeerStream>,
    stop: watch::Sender<bool>,
    session_lost: watch::Receiver<Option<Failure>>,
}

/// Why a step of a job did not succeed. It is tried again at the job's next turn.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JobError {
    /// The state could not be read.
    #[error(transparent)]
    Fault(#[from] raft_machine::Fault),
    /// A command did not get through.
    #[error(transparent)]
    Execute(#[from] raft::ExecuteError),
    /// A read barrier failed.
    #[error(transparent)]
    Barrier(#[from] raft::BarrierError),
    /// A worker has lost its connection to the leader, or received an invalid request.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// An epoch did not move on.
    #[error(transparent)]
    Epoch(#[from] crate::replicas::AdvanceError),
    /// No attempt could be begun.
    #[error(transparent)]
    Begin(#[from] crate::replicas::BeginError),
    /// A backend was taken away after the plan was made.
    #[error("backend {0} is not attached on this node")]
    NotAttached(raft_types::BackendId),
    /// The thread that read the state panicked, or the process is going down.
    #[error("failed to read the metadata")]
    Reader(#[from] tokio::task::JoinError),
    #[error("failed to read the notification rules of a bucket")]
    NotificationRules(#[source] api_s3::port::Error),
    /// The keyring was not written.
    #[error(transparent)]
    Keys(#[from] KeysError),
    #[error(transparent)]
    NamedKey(#[from] crate::keys::named::NamedKeyError),
    /// A conflict was not stored.
    #[error(transparent)]
    Marker(#[from] crate::replicas::markers::MarkerError),
    /// Usage was not reported.
    #[error(transparent)]
    Usage(#[from] crate::usage::ReportError),
    /// The backend failed.
    #[error(transparent)]
    Backend(#[from] node_backend::Error),
    /// A name that no backend can hold: a defect of this node.
    #[error(transparent)]
    Key(#[from] node_backend::KeyError),
    #[error(
        "unreferenced data is kept until {0} is back in service or removed, because it alone may know of that data"
    )]
    Unconfirmed(String),
    /// A row names a life of the cluster that has no row.
    #[error("unknown incarnation {0}")]
    UnknownIncarnation(raft_types::IncarnationCounter),
    /// Nodes of an earlier release could not read the command.
    #[error("the cluster is not at feature level {} yet", .0.since())]
    LevelTooLow(raft_types::Feature),
    /// An answer that the command should not have.
    #[error("unexpected outcome of {command}: {outcome:?}")]
    Unexpected {
        /// The command.
        command: &'static str,
        /// The answer.
        outcome: raft_types::Outcome,
    },
}

impl JobError {
    /// Whether a read found the replica missing or corrupt.
    fn suggests_damage(&self) -> bool {
        matches!(self, Self::Backend(error) if error.class() == node_backend::Class::Suspect)
    }

    fn report(&self, job: &'static str) {
        scheduling::runner::count_failure(job);
        tracing::warn!(
            job,
            error = self as &dyn std::error::Error,
            "job failed; will retry"
        );
    }
}

/// What every executor shares.
#[derive(Debug, Clone)]
struct Shared {
    gateway: Gateway,
    metadata: Metadata,
    backends: Arc<Backends>,
    epochs: Arc<Epochs>,
    keys: Arc<BucketKeys>,
    reader: Arc<BlobReader>,
    workers: Arc<RemoteWorkers>,
    local_status: Arc<LocalNodeStatus>,
    cluster: ClusterId,
    incarnation: Incarnation,
    times: JobTimes,
    extra_slots: Arc<crate::objects::extra_slots::ExtraSlots>,
    /// The copies that must leave the last quarter of each budget.
    outage_copies: Arc<repair::CostsInFlight>,
    ages: Arc<EntryAges>,
    stuck: Arc<Stuck>,
    shortage: Arc<garbage::shortage::Shortage>,
    full_scans: Arc<garbage::backdated::FullScans>,
    sweeps: Arc<garbage::sweep::SweepState>,
    backups: Option<Arc<dyn Backups>>,
    imports: Arc<garbage::backup_hold::ImportHistory>,
}

impl Shared {
    /// Splits the parts into what all jobs share and the queues that belong to one job each.
    fn new(
        parts: JobParts,
    ) -> (
        Self,
        mpsc::Receiver<DiscardedAttempt>,
        mpsc::Receiver<SuspectReport>,
    ) {
        let shared = Self {
            extra_slots: Arc::clone(&parts.gateway.extra_slots),
            gateway: parts.gateway,
            metadata: parts.metadata,
            backends: parts.backends,
            epochs: parts.epochs,
            keys: parts.keys,
            reader: parts.reader,
            workers: parts.workers,
            local_status: parts.local_status,
            cluster: parts.cluster,
            incarnation: parts.incarnation,
            times: parts.times,
            outage_copies: Arc::default(),
            ages: Arc::default(),
            stuck: Arc::default(),
            shortage: Arc::default(),
            full_scans: Arc::default(),
            sweeps: Arc::default(),
            backups: None,
            imports: Arc::default(),
        };
        (shared, parts.discards, parts.suspicions)
    }
}

impl Jobs {
    pub fn start(parts: JobParts) -> Self {
        Self::start_with(parts, None, Schedule::Timed)
    }

    pub fn start_with(parts: JobParts, backups: Option<Arc<dyn Backups>>, schedule: Schedule) -> Self {
        let (mut shared, discards, suspicions) = Shared::new(parts);
        shared.backups = backups;
        if schedule == Schedule::Timed {
            shared.backends.demands.start_serving();
        }
        let (lost, session_lost) = watch::channel(None);
        let (stop, stopped) = watch::channel(false);
        let (work_queue, incoming) = mpsc::channel(WAITING_STREAMS);
        let worker = repair::serve_leaders(shared.clone(), incoming, stopped.clone());
        let worker = scheduling::runner::supervise(
            "repair-worker",
            Arc::clone(&shared.local_status),
            Box::pin(worker),
        );
        let mut jobs = scheduling::schedule::Registry::new(shared, stopped, schedule);
        jobs.tasks.spawn(worker);

        // Requests depend on these, so they run under every schedule.
        jobs.spawn(backends::activate::ActivateBackends::default());
        jobs.spawn(backends::compare_disks::CompareDisks::default());
        jobs.spawn(integrity::recheck_disks::RecheckDisks::default());
        jobs.spawn(garbage::discard::Discard {
            queue: discards,
            batch: Vec::new(),
        });
        jobs.spawn(sessions::fence_silent::FenceSilent::default());
        jobs.spawn(clocks::rewind_clock::RewindClusterTime::default());
        jobs.spawn(clocks::keep_lock_clock::KeepLockClock);
        jobs.spawn(sessions::keep_session::KeepSession(lost));
        jobs.spawn(notify::Notify::default());
        jobs.spawn(encryption::named_keys::RenewShares::default());
        jobs.spawn(encryption::prove_keys::ProveKeys::default());
        jobs.spawn(encryption::skip_unreachable::SkipUnreachable::default());
        jobs.spawn(integrity::suspect::MarkSuspects {
            queue: suspicions,
            next: None,
        });
        jobs.spawn(backends::watch_backends::FollowHints::default());
        jobs.spawn(backends::watch_backends::ProbeBackends::default());

        if schedule == Schedule::SteppedWithPeers {
            jobs.spawn(reporting::report::SendReports::default());
        }
        jobs.add(|_| clocks::keep_expiry_clock::KeepExpiryClock::default());
        jobs.add(|_| encryption::rotate_masters::FollowMasters::default());
        jobs.add(|_| reporting::report::SendReports::default());
        jobs.add(|_| encryption::rotate_masters::RotateMasters::default());
        jobs.add(|_| garbage::abort_stale_uploads::AbortStaleUploads::default());
        jobs.add(|_| garbage::collect::Reclaim);
        jobs.add(|_| garbage::collect::Collect);
        jobs.add(|_| encryption::convert::Convert::<true>::default());
        jobs.add(|_| encryption::convert::Convert::<false>::default());
        jobs.add(|_| deliver::Deliver::default());
        jobs.add(|_| backends::drain::Drain);
        jobs.add(|_| backends::track_outages::TrackOutages::default());
        jobs.add(|_| notify::queue_backend_events::QueueBackendEvents::default());
        jobs.add(|_| history::History::default());
        jobs.add(|_| garbage::trim_feeds::TrimFeeds::default());
        jobs.add(|_| sessions::keep_epochs::KeepEpochs);
        jobs.add(|_| encryption::named_keys::DestroyKeys::default());
        jobs.add(|_| encryption::keep_keyring::KeepKeyring);
        jobs.add(|_| lifecycle::Lifecycle::default());
        jobs.add(|with| repair::RebalanceJob::new(&with.shared, &with.claims, &with.stopped));
        jobs.add(|with| repair::RepairJob::new(&with.shared, &with.claims, &with.stopped));
        jobs.add(|with| repair::ReplicateJob::new(&with.shared, &with.claims, &with.stopped));
        jobs.add(|_| replicate_buckets::ReplicateBuckets::default());
        jobs.add(|_| reporting::report_usage::ReportUsage {
            clients_flushed: raft_time::monotonic(),
            reached: Default::default(),
        });
        jobs.add(|_| encryption::rewrap::Rewrap::new());
        jobs.add(|_| integrity::scrub::Scrub::default());
        jobs.add(|with| garbage::sweep::Sweep::new(&with.shared));
        jobs.add(|_| transfer::Transfers::default());
        Self {
            tasks: jobs.tasks,
            stepped: jobs.stepped,
            work_queue,
            stop,
            session_lost,
        }
    }

    /// Accepts the streams on which a leader requests copies and verifications. They must come from cluster members.
    pub fn work_queue(&self) -> mpsc::Sender<PeerStream> {
        self.work_queue.clone()
    }

    /// The jobs that wait for the caller under [`Schedule::Stepped`].
    pub fn stepped(&self) -> &[SteppedJob] {
        &self.stepped
    }

    /// Says why, once this node's session was sealed and it cannot go on with another.
    pub fn session_lost(&self) -> watch::Receiver<Option<Failure>> {
        self.session_lost.clone()
    }

    /// Lets each job finish its present step, then ends.
    pub async fn stop(mut self) {
        // Nobody listens any more where all jobs have ended by themselves.
        let _ = self.stop.send(true);
        let ended = async {
            while let Some(ended) = self.tasks.join_next().await {
                if let Err(error) = ended {
                    tracing::error!(%error, "job panicked");
                }
            }
        };
        if tokio::time::timeout(STOP_LIMIT, ended).await.is_err() {
            tracing::warn!("a job did not finish its current step before the shutdown timeout; aborting it");
        }
    }
}

/// Wall clock of this node, for display. Schedules use [`Metadata::agreed_now`], and expiry [`Metadata::expiry_now`].
fn now() -> MillisUtc {
    SystemClock.now()
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
