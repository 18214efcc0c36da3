//! Lets a write wait while the leader frees space, because clients do not retry a 507 (ADR 67).
//!
//! A write asks for space with a *demand*, which its node reports to the leader. The leader then collects garbage early
//! and evicts *history*: the deleted and overwritten versions that buckets still keep. The demand's *fence* is the log
//! index at which it arose: no version removed later is evicted for it. The node estimates from its own state what the
//! leader can free (the [`SpaceOutlook`]), and a demand that would help is a *prospect*. *Headroom* is the free space
//! that is kept ahead of the next writes.
//!
//! The route measures a shortage in three ways. Each counts only the backends that are up:
//!
//! - `has_space`: the metadata fits, and so does the smallest number of replicas that the policy accepts. By default,
//!   that is `write_copies`, less the backends that are down or over their budgets.
//! - `lack`: the demand if the metadata does not fit, or space limits the number of replicas. A route can have both
//!   space and a lack, and the write then succeeds under-replicated.
//! - `lack_of_headroom(bucket, n)`: the demand if `n` writes of this size would leave less than the full headroom.
//!
//! # States
//!
//! A write that may wait, and lacks headroom or space for its metadata, takes one of these paths
//! ([`ClientWrite::choose_mode`]):
//!
//! | Mode | Condition | Steps |
//! |---|---|---|
//! | `Buffer` | The body fits in memory, and it has space or a prospect. | Receive, wait, write. After a refusal: pause, wait, write again. |
//! | `Discard` | It does not fit in memory, and has a prospect but too little space. | Receive and discard, wait, respond 503 `SlowDown`. |
//! | `Stream` | Otherwise. | Write at once. After a refusal: continue like `Discard` if another try may succeed. |
//!
//! A wait drafts a new route every [`POLL`]. It ends when the route lacks nothing, when no prospect is left, or after
//! [`LONGEST_WAIT`]. CreateMultipartUpload has no body, and only waits ([`WantedSpace::admit`]).
//!
//! # Invariants
//!
//! - A demand that can evict history is raised only once the body has arrived and is verified, so a declared length alone
//!   costs no history. The source of a copy is already stored, so a copy can demand space without reading it.
//! - A waiting write holds no snapshot of the metadata, no claim on a backend's quota and no unfinished replica, since
//!   those would keep space from being freed.
//!
//! # Failures
//!
//! - The deadline passes: a buffered body is written if the policy accepts the replicas that fit. Otherwise the client
//!   gets 503 `SlowDown`.
//! - The space is on backends whose deletions wait after a cold start: the same, but at once, because that wait is far
//!   longer than the deadline.
//! - Too little can be freed: the write goes on with the route as it is, which gives fewer replicas or a refusal. The 507
//!   mentions a provider's cap or protected history if one of them may be the cause ([`WantedSpace::after_refusal`]).
//!   A write whose body was discarded responds 503 `SlowDown` only if the route passes its check.
//! - The request is dropped: its [`SpaceWaiter`] withdraws the demand.

use std::sync::Arc;
use std::time::Duration;

use api_s3::port::{Error, VerifiedBody};
use node_backend::Taken;
use raft_time::ExponentialBackoff;
use raft_trace::timings::{Cause, wait_for};
use raft_types::commands::NewBlob;
use raft_types::records::StorageClass;
use raft_types::{BackendId, BucketId, BucketName};
use tokio::time::{Instant, sleep, sleep_until};

use super::buffered::BufferedBody;
use super::lent::UnreadBody;
use super::outlook::{FreeSpace, SpaceOutlook};
use super::store::{ClientWrite, Stored, WriteMode};
use crate::node_report::SpaceDemand;
use crate::objects::errors::{
    SpaceCause, SpaceRefusal, WriteRefusal, freeing_space, place_failed, space_held, state_fault,
};
use crate::objects::gateway::Gateway;
use crate::replicas::{KeptReplicas, SpaceWaiter, WriteRoute, WrittenBody};

/// Longer than garbage must age on a full backend, and shorter than the usual client timeout of a minute.
const LONGEST_WAIT: Duration = Duration::from_secs(45);
const LARGEST_BUFFER: u64 = 16 << 20;
const POLL: Duration = Duration::from_millis(100);
/// How often a waiting write computes its outlook, which reads many rows.
const OUTLOOK_LASTS: Duration = Duration::from_secs(1);
/// How long a write waits with no other prospect than [`FreeSpace::Unsettled`].
const SETTLES_WITHIN: Duration = Duration::from_secs(6);
/// The pause after a backend has refused a body that seemed to fit. It doubles each time.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The time that a demand takes to reach the leader and be planned.
const PLANNED_WITHIN: Duration = Duration::from_secs(3);
/// A backend that seems to have space for more bodies than this was not filled by concurrent writes.
const CONCURRENT_WRITES: u64 = 32;

/// What a route lacked when its body was written.
pub(super) struct MissingHeadroom {
    demand: SpaceDemand,
    /// The number of replicas that the body would get if every backend that is up had space.
    possible_replicas: usize,
    replica_bytes: u64,
}

impl MissingHeadroom {
    /// `None` if the write leaves enough headroom.
    pub(super) fn of(route: &WriteRoute, bucket: BucketId) -> Option<Self> {
        Some(Self::new(route, route.lack_of_headroom(bucket, 1)?))
    }

    fn new(route: &WriteRoute, demand: SpaceDemand) -> Self {
        Self {
            demand,
            possible_replicas: route.possible_replicas(),
            replica_bytes: route.stored_bytes(),
        }
    }
}

impl ClientWrite<'_> {
    /// Decides how to handle the body, without reading it or raising a demand.
    pub(super) async fn choose_mode(&self, route: &WriteRoute) -> Result<WriteMode, Error> {
        // Waiting is futile unless the jobs that free space run. Some clients write empty directory markers while they
        // delete, so those cost history only to avoid a refusal.
        let demands = &self.gateway.parts.backends.demands;
        let may_wait = demands.are_served() && (self.length > 0 || !route.has_space());
        let is_tight = route.is_metadata_full || route.lack_of_headroom(self.of.bucket, 1).is_some();
        if !may_wait || !is_tight {
            return Ok(WriteMode::Stream { may_wait });
        }

        // Buffer even a body that seems to fit: concurrent writes may take its space, and it can then be sent again.
        let space = self.space();
        let must_wait = space
            .prospect(route, space.applied(), FreeSpace::Unsettled)
            .await?
            .is_some();
        let can_succeed = must_wait || route.lack(self.of.bucket).is_none();
        if can_succeed && let Some(memory) = self.buffer_memory(route) {
            return Ok(WriteMode::Buffer(memory));
        }

        // Without a buffer, storing fewer replicas now is better than a retry, if the policy accepts them.
        if must_wait && !route.has_space() {
            return Ok(WriteMode::Discard);
        }
        Ok(WriteMode::Stream { may_wait })
    }

    /// The memory to buffer the body and then to write it. Waiting writes leave half of the budget to other requests.
    fn buffer_memory(&self, route: &WriteRoute) -> Option<Taken> {
        if self.length > LARGEST_BUFFER {
            return None;
        }
        let parts = &self.gateway.parts;
        let writing = parts.writer.memory_for(self.length, route.factor());
        let replay = parts.writer.prepaid_replay(self.length);
        parts
            .budget
            .take_spare(self.user, self.length + writing + replay + self.of.source_memory)
    }

    /// Waits for space and writes the body, again after each refusal for which another try may succeed.
    pub(super) async fn store_buffered(
        &self,
        body: BufferedBody,
        memory: Arc<Taken>,
    ) -> Result<Stored, Error> {
        let space = self.space();
        let waiter = space.arrive();
        let deadline = Instant::now() + LONGEST_WAIT;
        let mut pause = FIRST_PAUSE;
        loop {
            let route = space.wait(&waiter, deadline).await?;
            let write = self.write_once(body.clone(), route, Some(Arc::clone(&memory)), Some(waiter.fence));
            let refusal = match write.await {
                Ok(stored) => return Ok(stored),
                Err(WriteRefusal::NoSpace(refusal)) => refusal,
                Err(WriteRefusal::Other(error)) => return Err(error),
            };

            // Demand the space that the write lacked, and back off.
            let demand = space.after_refusal(refusal, waiter.fence).await?;
            if space.is_held(&demand)? {
                return Err(space_held());
            }
            waiter.demand(demand);
            if Instant::now() >= deadline {
                return Err(freeing_space());
            }
            let _timer = wait_for(Cause::Space);
            sleep_until(deadline.min(Instant::now() + pause)).await;
            pause = ExponentialBackoff::new(FIRST_PAUSE, LONGEST_WAIT).after(pause);
        }
    }

    /// Waits for space for a body that cannot be kept. The source of a copy is not read: its bytes are known to exist.
    pub(super) async fn prepare_retry(
        &self,
        body: UnreadBody<impl VerifiedBody>,
        refused: Option<SpaceDemand>,
    ) -> Result<(), Error> {
        // Only a copy reserves memory for reading a source.
        if self.of.source_memory > 0 {
            drop(body);
        } else {
            body.discard().await.map_err(Error::Body)?;
        }
        self.space().route(refused).await.map(drop)
    }

    /// What `body` lacks if a backend has refused it as full. The route cannot foresee that before a disk's first
    /// report, or if another program fills the disk. The leader measures the disk before it evicts.
    pub(super) fn unforeseen_lack(&self, body: &WrittenBody) -> Option<MissingHeadroom> {
        if !body.attempts.met_full_backend {
            return None;
        }
        let route = self.space().draft().ok()?;
        let demand = route.lack_beside(self.of.bucket, &holders_of_last_blob(body))?;
        Some(MissingHeadroom::new(&route, demand))
    }

    /// Demands headroom after `body` was written, and space for the replicas that it lacks, which repair will add.
    pub(super) fn demand_headroom(&self, headroom: MissingHeadroom, body: &WrittenBody, fence: Option<u64>) {
        let demands = &self.gateway.parts.backends.demands;
        let fence = fence.unwrap_or_else(|| self.space().applied());
        let mut demand = headroom.demand;
        demands.record(demand.clone(), fence);

        let holders = holders_of_last_blob(body);
        let missing = headroom.possible_replicas.saturating_sub(holders.len());
        demand.backends.retain(|id| !holders.contains(&BackendId(*id)));
        demand.missing = missing.min(demand.backends.len()) as u32;

        // If a backend has filled up during a long body, the earlier blobs need no more space.
        let is_complete = |blob: &&NewBlob| holders_of(body, blob).len() >= headroom.possible_replicas;
        let complete = body.written.blobs.iter().filter(is_complete);
        let complete_bytes = complete.map(|blob| blob.size).sum();
        demand.bytes = headroom.replica_bytes.saturating_sub(complete_bytes);
        if demand.missing > 0 {
            demands.record(demand, fence);
        }
    }

    pub(super) fn space(&self) -> WantedSpace<'_> {
        WantedSpace {
            gateway: self.gateway,
            bucket: self.of.bucket,
            name: &self.of.record.name,
            length: self.length,
            class: self.class,
        }
    }
}

/// The space that a request needs.
pub(crate) struct WantedSpace<'a> {
    pub(crate) gateway: &'a Gateway,
    pub(crate) bucket: BucketId,
    pub(crate) name: &'a BucketName,
    pub(crate) length: u64,
    pub(crate) class: StorageClass,
}

impl WantedSpace<'_> {
    /// Checks the draft of a request without a body, which demands space only to avoid a refusal.
    pub(crate) async fn admit(&self, draft: WriteRoute) -> Result<WriteRoute, Error> {
        if draft.check().is_err() && self.gateway.parts.backends.demands.are_served() {
            return Box::pin(self.route(None)).await;
        }
        self.check(&draft)?;
        Ok(draft)
    }

    pub(super) fn check(&self, route: &WriteRoute) -> Result<(), WriteRefusal> {
        route
            .check()
            .map_err(|error| self.name_kept_replicas(place_failed(error)))
    }

    /// Adds a hint to a refusal for lack of space on the backends if sweeps have kept replicas, which no wait frees.
    pub(super) fn name_kept_replicas(&self, mut refusal: WriteRefusal) -> WriteRefusal {
        if let WriteRefusal::NoSpace(refusal) = &mut refusal
            && refusal.cause != SpaceCause::MetadataFull
        {
            let kept = KeptReplicas::in_cluster(&self.gateway.parts.metadata.local());
            refusal.has_kept_replicas = kept.is_ok_and(|kept| kept.bytes > 0);
        }
        refusal
    }

    /// Demands the space, waits for it, and returns a checked route.
    /// The demand of a write that a backend has `refused` is raised even if the reported usage shows space.
    async fn route(&self, refused: Option<SpaceDemand>) -> Result<WriteRoute, Error> {
        let _timer = wait_for(Cause::Space);
        let waiter = self.arrive();
        let deadline = Instant::now() + LONGEST_WAIT;
        if let Some(demand) = refused {
            waiter.demand(demand);
            sleep(PLANNED_WITHIN).await;
        }
        let route = self.wait(&waiter, deadline).await?;
        self.check(&route)?;
        Ok(route)
    }

    /// Counts the body as received, and returns the waiter for its demands, which are fenced at the applied index.
    fn arrive(&self) -> SpaceWaiter<'_> {
        let demands = &self.gateway.parts.backends.demands;
        demands.count_received(self.bucket, self.length);
        demands.waiter(self.applied())
    }

    /// Returns a route once waiting cannot improve it, or at the deadline if the policy accepts it.
    async fn wait(&self, waiter: &SpaceWaiter<'_>, deadline: Instant) -> Result<WriteRoute, Error> {
        let mut next_outlook = Instant::now();
        let mut settled_at = Instant::now() + SETTLES_WITHIN;
        loop {
            // Stop if the space is there, or the time is up.
            let route = self.draft()?;
            let now = Instant::now();
            if route.lack(self.bucket).is_none() {
                return Ok(route);
            }
            if now >= deadline {
                return if route.has_space() {
                    Ok(route)
                } else {
                    Err(freeing_space())
                };
            }

            // Renew the demand while there is a prospect. One that relies on space appearing by itself counts only for
            // `SETTLES_WITHIN` after the start of the wait, or after the last prospect that did not.
            if now >= next_outlook {
                next_outlook = now + OUTLOOK_LASTS;
                let mut prospect = self.prospect(&route, waiter.fence, FreeSpace::Settled).await?;
                if prospect.is_some() {
                    settled_at = now + SETTLES_WITHIN;
                } else if now < settled_at {
                    prospect = self.prospect(&route, waiter.fence, FreeSpace::Unsettled).await?;
                }
                let Some(demand) = prospect else {
                    return self.draft();
                };
                if self.is_held(&demand)? {
                    return if route.has_space() {
                        Ok(route)
                    } else {
                        Err(space_held())
                    };
                }
                waiter.demand(demand);
            }
            sleep(POLL).await;
        }
    }

    /// Whether the demand can only be met on backends whose deletions wait after a cold start.
    fn is_held(&self, demand: &SpaceDemand) -> Result<bool, Error> {
        let parts = &self.gateway.parts;
        let waiting = parts
            .backends
            .deletion_wait(&parts.metadata.local())
            .map_err(state_fault)?;
        let held = demand
            .backends
            .iter()
            .filter(|id| waiting.contains(BackendId(**id)))
            .count();
        Ok(held > 0 && demand.backends.len() - held < demand.missing as usize)
    }

    /// The demand that is worth waiting for. `None` if the route lacks nothing, or the leader cannot free enough to help.
    /// With `FreeSpace::Unsettled`, space that may appear without eviction counts too, such as that of deleted uploads.
    async fn prospect(
        &self,
        route: &WriteRoute,
        fence: u64,
        free: FreeSpace,
    ) -> Result<Option<SpaceDemand>, Error> {
        let Some(mut demand) = route.lack(self.bucket) else {
            return Ok(None);
        };
        let outlook = self.outlook(demand.clone(), fence, free).await?;
        if demand.is_for_metadata() {
            // Space for the metadata is useless if the replicas would still be refused. On a shared file system, they
            // need more of the disk reserve to be free than metadata does.
            if let Some(replicas) = route.lack_beyond_metadata(self.bucket)
                && !route.gains_from(&self.outlook(replicas, fence, FreeSpace::Settled).await?.backends)
            {
                return Ok(None);
            }
            return Ok(outlook.frees_metadata.then_some(demand));
        }
        // Demand space only on the backends where enough can be freed.
        demand.backends = outlook.backends.iter().map(|backend| backend.0).collect();
        demand.missing = demand.missing.min(demand.backends.len() as u32);
        Ok(route.gains_from(&outlook.backends).then_some(demand))
    }

    /// Returns the demand with which another try may succeed, or else the refusal with its cause.
    pub(super) async fn after_refusal(
        &self,
        mut refusal: SpaceRefusal,
        fence: u64,
    ) -> Result<SpaceDemand, Error> {
        // A new route may show the lack by now.
        let route = self.draft()?;
        if let Some(demand) = self.prospect(&route, fence, FreeSpace::Settled).await? {
            return Ok(demand);
        }

        // Otherwise trust the refusal over the reported usage, and treat the backends as full (`Exhausted`). If no
        // quota explains the refusal, a provider may have a cap of its own. The leader evicts by the quota, so with
        // `Capped` the outlook also omits a provider that is well below its quota and has no garbage.
        let has_provider = self
            .gateway
            .parts
            .backends
            .policy()
            .backends
            .iter()
            .any(|listed| listed.is_provider);
        let free = if has_provider && route.has_space() && refusal.cause == SpaceCause::BackendsFull {
            refusal.suspects_provider_cap = true;
            FreeSpace::Capped
        } else {
            FreeSpace::Exhausted
        };

        // If the route seems to have space, concurrent writes may have taken it. Try again if some can be freed.
        let bucket = self.bucket;
        let mut lack = route
            .lack(bucket)
            .or_else(|| route.lack_of_headroom(bucket, CONCURRENT_WRITES));
        if let Some(full) = &refusal.full {
            // Space on other backends would not help.
            lack = lack
                .and_then(|demand| only_on(demand, &full.ids))
                .or_else(|| route.unreported_lack(bucket, &full.ids));
        }
        let Some(mut demand) = lack else {
            return Err(refusal.into());
        };
        demand.bytes = route.stored_bytes();
        let outlook = self.outlook(demand.clone(), fence, free).await?;
        if route.has_space() && !outlook.backends.is_empty() {
            return Ok(demand);
        }

        // The refusal is final. Name protected history if there is any.
        if !outlook.has_protected_history {
            return Err(refusal.into());
        }
        // `is_unsent` marks the size as only declared by the client, so the leader evicts nothing for this demand. It
        // only lets status name the bucket.
        demand.is_unsent = true;
        self.gateway.parts.backends.demands.record(demand, fence);
        refusal.has_protected_history = true;
        Err(refusal.into())
    }

    async fn outlook(&self, demand: SpaceDemand, fence: u64, free: FreeSpace) -> Result<SpaceOutlook, Error> {
        let parts = Arc::clone(&self.gateway.parts);
        let outlook = raft_time::spawn_blocking(move || SpaceOutlook::of(&parts, &demand, fence, free));
        outlook.await.map_err(|_| Error::Internal)?.map_err(state_fault)
    }

    /// An unchecked route from this node's current state.
    fn draft(&self) -> Result<WriteRoute, Error> {
        let parts = &self.gateway.parts;
        let tables = parts.metadata.local();
        let draft = WriteRoute::draft(&parts.backends, &tables, self.name, self.class, self.length);
        draft.map_err(|error| place_failed(error).into())
    }

    /// The fence for a demand that arises now.
    pub(super) fn applied(&self) -> u64 {
        self.gateway.parts.metadata.local().applied_index()
    }
}

/// The part of a demand that concerns these backends, if any.
fn only_on(mut demand: SpaceDemand, backends: &[BackendId]) -> Option<SpaceDemand> {
    demand.backends.retain(|id| backends.contains(&BackendId(*id)));
    demand.missing = demand.missing.min(demand.backends.len() as u32);
    (demand.missing > 0).then_some(demand)
}

fn holders_of_last_blob(body: &WrittenBody) -> Vec<BackendId> {
    let last = body.written.blobs.last();
    last.map(|blob| holders_of(body, blob)).unwrap_or_default()
}

/// The backends that have a blob of `body`, or are still receiving it.
fn holders_of(body: &WrittenBody, blob: &NewBlob) -> Vec<BackendId> {
    let running = body
        .written
        .running
        .iter()
        .filter(|attempt| attempt.blob == blob.blob);
    let verified = blob.replicas.iter().map(|replica| replica.backend);
    verified
        .chain(running.map(|attempt| attempt.address.backend))
        .collect()
}
