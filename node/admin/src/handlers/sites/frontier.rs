//! Tells the standby how far each bucket is complete. See [`raft_types::pair::completeness`].

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::FutureExt;
use node_storage::jobs::{BackgroundTask, StepError, next_tick};
use node_storage::replication::{is_retried, last_comparison, wake_count};
use raft::View;
use raft_machine::{Fault, pair, queries, replication};
use raft_time::ExponentialBackoff;
use raft_types::pair::completeness::{Frontier, Frontiers};
use raft_types::pair::peer::SiteRequest;
use raft_types::replication::{Kind, ReplicationChange};
use raft_types::{BucketId, BucketName, Command, MillisUtc, Record, VersionId};
use tokio::time::{Duration, Instant};

use super::channel::Channel;
use super::{control, status};
use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::AdminService;

const TICK: Duration = Duration::from_secs(1);
/// Starts short, because a standby refuses frontiers for the moment that it takes to learn of a promotion.
const RETRY: ExponentialBackoff = ExponentialBackoff::new(TICK, Duration::from_secs(10));
const REFRESH: Duration = Duration::from_secs(60);
/// Pending rows that are searched for the first upload.
const MAX_SEARCHED: usize = 4096;
/// Keeps a request within the size of a sealed one.
const MAX_BUCKETS: usize = 10_000;

/// The position after all that the view has.
pub(super) fn next_position(view: &View) -> Result<VersionId, Fault> {
    Ok(VersionId {
        index: view.applied_index() + 1,
        ..replication::first_origin(view, MillisUtc(0))?.version
    })
}

/// `now` must precede the view's barrier. A deleted bucket has an unknown frontier.
pub(super) fn read(view: &View, id: BucketId, bucket: BucketName, now: MillisUtc) -> Result<Frontier, Fault> {
    let site = replication::site(view, id)?.unwrap_or_default();
    let mut frontier = Frontier {
        bucket,
        instance: site.compared.and_then(|compared| compared.instance),
        read_at: next_position(view)?,
        sent_before: None,
        complete_at: None,
        is_full: pair::removal_order(view, id)?.refused.is_some(),
        compared_from: None,
    };
    // Only a comparison shows that the standby has what is not queued.
    let Some(last) = last_comparison(view, id)?.filter(|last| last.failure().is_none()) else {
        return Ok(frontier);
    };
    // A standby below level 9 records no purge, so a comparison from that time proves nothing.
    let Some(index) = last.start_index else {
        return Ok(frontier);
    };
    frontier.compared_from = Some(VersionId {
        index,
        ..frontier.read_at
    });
    // A rehearsal's writes and delete markers may hide or replace the primary's versions.
    if last.count(Kind::OnlyThere) > 0 {
        return Ok(frontier);
    }
    let is_compared = last.request >= wake_count(view, id)?;
    for (version, row) in replication::pending(view, id, None, MAX_SEARCHED)? {
        let is_replicable = row.failure.as_deref().is_none_or(is_retried);
        if is_replicable
            && replication::tracked(view, id, version, row.since)?
                .remote
                .is_none()
        {
            // Past the last gap, versions were queued when they were written.
            let is_complete = is_compared && row.failure.is_none() && Some(version) >= site.gap_end;
            frontier.sent_before = Some(version);
            frontier.complete_at = is_complete.then_some(row.since);
            return Ok(frontier);
        }
    }
    if site.pending <= MAX_SEARCHED as u64 {
        frontier.sent_before = Some(frontier.read_at);
        frontier.complete_at = is_compared.then_some(now.max(queries::clock(view)?));
    }
    Ok(frontier)
}

/// Returns those whose instance the standby does not have.
pub(super) async fn send(channel: &Channel, frontiers: &Frontiers) -> Result<Vec<Frontier>, Error> {
    let mut outdated = Vec::new();
    for buckets in frontiers.buckets.chunks(MAX_BUCKETS) {
        let request = Frontiers {
            period: frontiers.period,
            buckets: buckets.to_vec(),
        };
        let request = SiteRequest::Completeness(request.encode());
        let response = channel.call::<Frontiers>(request).boxed().await?;
        outdated.extend(response.buckets);
    }
    Ok(outdated)
}

/// Starts a new round, unless the bucket's sender has noticed the new instance. An idle one sends no request.
fn recompare(view: &View, outdated: &Frontier) -> Result<Option<Command>, Fault> {
    let Some((id, _)) = queries::bucket_by_name(view, &outdated.bucket)? else {
        return Ok(None);
    };
    let site = replication::site(view, id)?.unwrap_or_default();
    let is_due = site.is_covered()
        && !replication::is_comparing(view, &site)?
        && site
            .compared
            .is_some_and(|last| last.instance == outdated.instance);
    Ok(is_due.then(|| Command::replication(id, ReplicationChange::Recompare)))
}

/// A change of this sends a bucket's frontier before the next refresh.
#[derive(PartialEq, Eq)]
pub(super) struct Activity {
    pair_revision: u64,
    compared: Option<u64>,
    is_idle: bool,
    is_full: bool,
}

type Activities = BTreeMap<BucketId, Activity>;

fn changed(view: &View, before: &Activities, now: MillisUtc) -> Result<(Frontiers, Activities), Fault> {
    let mut frontiers = Frontiers::default();
    let mut activities = Activities::new();
    if let Some(pair) = pair::get(view)?.filter(|pair| pair.state.sends())
        && pair::accepts_level_9(view)?
    {
        frontiers.period = pair.period;
        let sites = replication::sites(view)?.into_iter();
        for (id, site) in sites.filter(|(_, site)| site.is_covered()) {
            let activity = Activity {
                pair_revision: pair.revision,
                compared: last_comparison(view, id)?.map(|last| last.finished),
                is_idle: site.pending == site.failed,
                is_full: site.pending > 0 && pair::removal_order(view, id)?.refused.is_some(),
            };
            if before.get(&id) != Some(&activity)
                && let Some(record) = queries::bucket(view, id)?
            {
                frontiers.buckets.push(read(view, id, record.name, now)?);
            }
            activities.insert(id, activity);
        }
    }
    Ok((frontiers, activities))
}

/// Sends the frontiers of the buckets whose activity differs from `before`, and returns the present activities.
pub(super) async fn send_changed(service: &AdminService, before: Activities) -> Result<Activities, Error> {
    let now = service.metadata.agreed_now();
    let found = service.query(move |view| Ok(changed(view, &before, now)?));
    let (frontiers, activities) = found.await?;
    if !frontiers.buckets.is_empty() {
        let (_, channel) = control::connect(service).await?;
        for outdated in send(&channel, &frontiers).await? {
            let read = service.query(move |view| Ok(recompare(view, &outdated)?));
            if let Some(command) = read.await? {
                service.change_bucket(command).boxed().await?;
            }
        }
    }
    Ok(activities)
}

/// On the primary's leader, an idle pair costs one request for each refresh.
pub(super) struct SendFrontiers {
    administrator: Arc<Administrator>,
    sent: Activities,
    refresh_at: Instant,
    /// Zero unless the last request failed.
    pub(super) backoff: Duration,
}

impl SendFrontiers {
    pub(super) fn new(administrator: Arc<Administrator>) -> Self {
        Self {
            administrator,
            sent: Activities::new(),
            refresh_at: Instant::now(),
            backoff: Duration::ZERO,
        }
    }
}

impl BackgroundTask for SendFrontiers {
    const NAME: &'static str = "site-completeness";

    async fn wait(&mut self) {
        next_tick(self.backoff.max(TICK)).await;
    }

    async fn step(&mut self) -> Result<(), StepError> {
        let backoff = std::mem::take(&mut self.backoff);
        let service = self.administrator.service()?;
        let mut before = std::mem::take(&mut self.sent);
        let sends = service.metadata.leads() && service.local_pair().is_some_and(|pair| pair.state.sends());
        if !sends || status::hold(service)?.is_some() {
            return Ok(());
        }
        if self.refresh_at <= Instant::now() {
            self.refresh_at = Instant::now() + REFRESH;
            before.clear();
        }
        match send_changed(service, before).boxed().await {
            Ok(sent) => self.sent = sent,
            // The exchange reports a broken link and conflicting roles.
            Err(Error::Unavailable(_) | Error::Refused(_)) => self.backoff = RETRY.after(backoff),
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }
}
