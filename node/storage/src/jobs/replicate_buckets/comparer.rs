//! Compares a bucket with its peer while the worker sends: daily, on request, and after each new round.
//! A plain destination may bill its listings, so it is compared only on request.

use std::time::Duration;

use prost::Message;
use raft_machine::{pair, queries, replication};
use raft_types::limits::JOB_FIELD;
use raft_types::{BucketId, Feature, ObjectKey};
use tokio::sync::watch;

use super::JOB;
use super::worker::{WorkerStatus, has_peer};
use crate::jobs::{Shared, next_tick};
use crate::replication::{Error, Link};
use crate::tables::comparisons::{Comparison, Stored, goal_digest, last_comparison, wake_count};

const INTERVAL_MS: u64 = 24 * 60 * 60_000;
/// Between two checkpoints.
const SLICE: Duration = Duration::from_secs(10);
const RETRY_TICKS: u32 = 5;

pub(super) async fn run(shared: Shared, bucket: BucketId, state: watch::Sender<WorkerStatus>) {
    let mut has_failed = false;
    loop {
        next_tick(shared.times.repair_tick * if has_failed { RETRY_TICKS } else { 1 }).await;
        let error = Box::pin(turn(&shared, bucket, has_failed)).await.err();
        has_failed = error.is_some();
        state.send_modify(|state| state.comparison_problem = error.map(|error| error.to_string()));
    }
}

async fn turn(shared: &Shared, bucket: BucketId, has_failed: bool) -> Result<(), Error> {
    let view = shared.metadata.local();
    let site = replication::site(&view, bucket)?.unwrap_or_default();
    let before = Stored::read(&view, bucket)?;
    let request = wake_count(&view, bucket)?;
    let now = shared.metadata.agreed_now().0;
    let start_index = (site.is_covered() && pair::accepts_level_9(&view)?).then(|| view.applied_index());
    let is_due = last_comparison(&view, bucket)?.is_none_or(|last| {
        let precedes_upgrade = start_index.is_some() && last.start_index.is_none();
        precedes_upgrade || last.request < request || now.abs_diff(last.finished) > INTERVAL_MS
    });
    let answered = before.last.as_ref().map_or(0, |last| last.request);
    let is_wanted = has_peer(&site) || (answered < request && !replication::is_comparing(&view, &site)?);
    let has_work = is_wanted && !before.follows(&site) && (is_due || has_failed || site.is_standby());
    let may_run =
        shared.may_run(JOB) && !pair::awaits_catalog(&view, bucket)? && !pair::is_passive(&view, bucket)?;
    if !has_work || !may_run || !queries::has_feature(&view, Feature::SiteComparisons)? {
        return Ok(());
    }
    drop(view);
    let link = Link::open(&shared.gateway, bucket).await?;
    let mut stored = before.clone();
    if !link.accepts_versions()? {
        stored = Stored {
            followed_round: Some(link.site.round),
            followed_since: now,
            ..Stored::default()
        };
    } else if is_due && link.site.compared.as_ref() == Some(&link.goal) {
        advance(shared, &link, &mut stored, request, start_index).await?;
    }
    if stored != before {
        link.execute(stored.replacing(bucket, &before)).await?;
    }
    let problem = link.check(false).await?.and_then(|check| check.return_link);
    problem.map_or(Ok(()), |problem| Err(Error::bucket(problem)))
}

/// Compares up to the next checkpoint whose key fits into the row.
async fn advance(
    shared: &Shared,
    link: &Link,
    stored: &mut Stored,
    request: u64,
    start_index: Option<u64>,
) -> Result<(), Error> {
    let goal = goal_digest(&link.goal, link.period());
    stored.running.take_if(|running| running.goal != goal);
    loop {
        let running = stored.running.get_or_insert_with(|| Comparison {
            goal: goal.clone(),
            request,
            is_demoted: link.site.is_standby(),
            start_index,
            ..Comparison::default()
        });
        let after = running.after.take().and_then(|key| ObjectKey::new(key).ok());
        let mut found = Box::pin(link.verify(after.clone(), SLICE)).await?;
        if !found.repairs.is_empty() {
            link.mark(&found.repairs).await?;
            // Queued versions are no difference.
            found = Box::pin(link.verify(after, SLICE)).await?;
        }
        running.matched += found.matched;
        for (kind, count) in found.counts {
            *running.counts.entry(kind.number().into()).or_default() += count;
        }
        running.after = found.next.map(|key| key.as_str().to_owned());
        if running.after.is_none() {
            running.finished = shared.metadata.agreed_now().0;
            stored.last = stored.running.take();
        }
        if stored.encoded_len() <= JOB_FIELD {
            return Ok(());
        }
    }
}
