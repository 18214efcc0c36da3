//! Planned switches and fail-overs. Each change of role is a compare-and-set of the pair's row.

use std::time::Duration;

use api_admin::AdminCaller;
use api_admin::proto::{SiteOptions, SiteStatus};
use futures_util::FutureExt;
use node_common::audit;
use node_storage::jobs::JobId;
use raft_machine::feed;
use raft_types::MillisUtc;
use raft_types::commands::JobChange;
use raft_types::pair::control::ControlRequest;
use raft_types::pair::{PairRecord, PairState};
use tokio::time::{sleep, timeout};

use super::channel::Channel;
use super::control::{self, refused};
use super::status::{self, Bucket, ONLY_THERE};
use super::{catalog, local_settings, removals, terms};
use crate::base::error::Error;
use crate::base::service::AdminService;
use crate::{LONGEST_WAIT, LOOK_EVERY};

/// A longer queue would prolong the drain, and the comparison could take its versions for the standby's own.
const MAX_UNSENT_REMOVALS: usize = 10_000;
/// Keeps the refusal for SSE-C versions within the 8 KiB that clients accept for an error.
const MAX_NAMED_BYTES: usize = 2000;

pub(super) async fn demote(
    service: &AdminService,
    admin: &AdminCaller,
    options: &SiteOptions,
) -> Result<SiteStatus, Error> {
    let (mut pair, channel) = control::connect(service).await?;
    if pair.state.sends() && !options.force {
        let other = control::greet(service, &mut pair, &channel).await?;
        if pair.state.sends() {
            return match status::role_problem(&pair, &other) {
                Some(problem) => waiting(service, problem, false).await,
                None => switch(service, admin, pair, &channel, options).boxed().await,
            };
        }
    }
    if pair.state == PairState::Fenced && !options.force {
        rejoin(service, admin, &mut pair, &channel).await?;
    } else if !pair.state.receives() {
        catalog::keep_shared(service, &pair).boxed().await?;
        enter(service, admin, &mut pair, PairState::Standby).await?;
    }
    status::stored(service).await
}

/// Demotes a fenced site. Without the exchange, the users that it never sent would become local.
async fn rejoin(
    service: &AdminService,
    admin: &AdminCaller,
    pair: &mut PairRecord,
    channel: &Channel,
) -> Result<(), Error> {
    catalog::sync(service, pair, channel).boxed().await?;
    enter(service, admin, pair, PairState::Standby).await
}

/// One step of a planned switch. Only the last one stops writes.
async fn switch(
    service: &AdminService,
    admin: &AdminCaller,
    mut pair: PairRecord,
    channel: &Channel,
    options: &SiteOptions,
) -> Result<SiteStatus, Error> {
    if let Some(why) = status::hold(service)? {
        return Err(refused(why));
    }
    check_standby(service, &pair, channel).await.map_err(refused)?;
    check_sse_c(&covered(service, &pair).await?, options)?;
    if let Some(why) = catalog_delay(service, &pair, channel).await {
        return waiting(service, why, options.is_comparing).await;
    }
    if let Some(why) = terms::switch_delay(channel).boxed().await? {
        return waiting(service, why, options.is_comparing).await;
    }
    if let Some(why) = status::unsent_removals(service, MAX_UNSENT_REMOVALS)? {
        removals::stop_waiting_for_gaps(service).boxed().await?;
        return waiting(service, why, false).await;
    }
    if !options.is_comparing {
        removals::compare(service).boxed().await?;
    }
    let limit = Duration::from_millis(options.timeout_ms).min(LONGEST_WAIT);
    let limit_ms = limit.as_millis() as u64;
    let buckets = covered(service, &pair).await?;
    if let Some(why) = queue_delay(&buckets, |bucket| bucket.lag_ms > limit_ms / 2)? {
        return waiting(service, why, true).await;
    }
    send_removals(service, channel).await?;
    let local = local_settings::warnings(service).await;

    let end = service.metadata.agreed_now().plus_millis(limit_ms);
    let end = *pair.drain_until.get_or_insert(end);
    enter(service, admin, &mut pair, PairState::Draining).await?;
    let mut delay = "the last checks have not finished".to_owned();
    let drained = timeout(limit, drain(service, &pair, channel, options, &mut delay).boxed()).await;
    let result = match drained {
        Ok(Ok(())) => enter(service, admin, &mut pair, PairState::HandedOver).await,
        Ok(Err(error)) => Err(error),
        Err(_) => Err(refused(format!("{delay}; try again, or raise --timeout"))),
    };
    if let Err(error) = result {
        resume_writes(service, end).await?;
        let role = status::stored(service).await?.role;
        return Err(refused(format!("{error}. This site's role is {role}")));
    }
    let mut status = status::stored(service).await?;
    status.warnings.extend(local);
    Ok(status)
}

/// Returns once the standby has everything. `delay` is what it last waited for.
async fn drain(
    service: &AdminService,
    pair: &PairRecord,
    channel: &Channel,
    options: &SiteOptions,
    delay: &mut String,
) -> Result<(), Error> {
    loop {
        let catalog = catalog_delay(service, pair, channel).await;
        send_removals(service, channel).await?;
        // Read first, because a removal can request a comparison before it leaves the queue.
        let removal = status::unsent_removals(service, 0)?;
        let buckets = covered(service, pair).await?;
        // Clients may have written more of them until the drain began.
        check_sse_c(&buckets, options)?;
        let queue = queue_delay(&buckets, |bucket| bucket.shown.pending > 0)?;
        match queue.or(removal).or(catalog) {
            Some(why) => *delay = why,
            None => return check_standby(service, pair, channel).await,
        }
        sleep(LOOK_EVERY).await;
    }
}

/// Refuses to leave SSE-C versions behind, unless the admin has accepted that.
fn check_sse_c(buckets: &[Bucket], options: &SiteOptions) -> Result<(), Error> {
    let found = Vec::from_iter(buckets.iter().filter_map(Bucket::describe_sse_c));
    if found.is_empty() || options.leave_sse_c {
        return Ok(());
    }
    let mut named = found.join("; ");
    if named.len() > MAX_NAMED_BYTES {
        named.truncate(named.floor_char_boundary(MAX_NAMED_BYTES));
        named.push_str("... (`site status` lists every bucket)");
    }
    Err(refused(format!(
        "{named}. Only their clients have the keys, so the other site would serve an earlier version or none. Upload \
         these objects again without SSE-C and delete their SSE-C versions, or pass --leave-sse-c to switch without them"
    )))
}

/// Fails if the standby refuses one, because the drain would then last until its timeout.
async fn send_removals(service: &AdminService, channel: &Channel) -> Result<(), Error> {
    let problems = removals::send(service, channel).boxed().await.map_err(refused)?;
    problems.first().map_or(Ok(()), |why| Err(refused(why)))
}

async fn check_standby(service: &AdminService, pair: &PairRecord, channel: &Channel) -> Result<(), Error> {
    let other = control::call(channel, ControlRequest::Check).await?;
    if !other.state.receives() || other.period > pair.period {
        return Err(refused("the other site is no longer a standby"));
    }
    control::check_encryption(service, &other)
}

/// Sends the catalog, and returns what still differs.
async fn catalog_delay(service: &AdminService, pair: &PairRecord, channel: &Channel) -> Option<String> {
    let differences = async {
        removals::cover(service, pair).boxed().await?;
        // Unlike the differences, these name cause and remedy.
        let problems = catalog::sync(service, pair, channel).boxed().await?;
        if !problems.is_empty() {
            return Ok(problems);
        }
        catalog::differences(service, pair, channel).boxed().await
    };
    match differences.await {
        Ok(found) => found.into_iter().next(),
        Err(error) => Some(error.to_string()),
    }
}

/// What to wait for. Fails if waiting cannot help.
fn queue_delay(buckets: &[Bucket], is_behind: impl Fn(&Bucket) -> bool) -> Result<Option<String>, Error> {
    for bucket in buckets {
        let name = &bucket.shown.bucket;
        match &bucket.failure {
            _ if !bucket.is_compared => return Ok(Some(format!("bucket {name} is being compared"))),
            Some(why) => return Err(refused(format!("bucket {name}: {why}"))),
            None if bucket.has_extras => return Err(refused(format!("bucket {name}: {ONLY_THERE}"))),
            None if is_behind(bucket) => return Ok(Some(format!("bucket {name} has unsent versions"))),
            None => {}
        }
    }
    Ok(None)
}

/// Reads after a barrier. Includes new buckets that are about to be covered.
async fn covered(service: &AdminService, pair: &PairRecord) -> Result<Vec<Bucket>, Error> {
    control::read(service).await?;
    let mut buckets = status::buckets(service, pair)?;
    buckets.retain(|bucket| bucket.shown.uncovered.is_none());
    Ok(buckets)
}

/// Abandons the drain with this deadline, unless it has ended.
pub(super) async fn resume_writes(service: &AdminService, end: MillisUtc) -> Result<(), Error> {
    while let Some(mut pair) = control::read(service)
        .await?
        .filter(|pair| pair.drain_until == Some(end))
    {
        pair.state = PairState::Primary;
        match control::store(service, &mut pair).await {
            Ok(()) => tracing::warn!("abandoned a switch of sites; accepting writes again"),
            Err(Error::Changed(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

pub(super) async fn promote(
    service: &AdminService,
    admin: &AdminCaller,
    is_waiting: bool,
) -> Result<SiteStatus, Error> {
    let (mut pair, channel) = control::connect(service).await?;
    let other = match control::greet(service, &mut pair, &channel).await {
        Ok(other) => other,
        // If this gave up, a later handover would leave no primary.
        Err(why) if is_waiting => return waiting(service, why.to_string(), true).await,
        Err(why) => return Err(refused(format!("{why}. To fail over regardless, add --force"))),
    };
    let is_handed_over = other.state == PairState::HandedOver && other.period == pair.period;
    if !other.state.sends() && !is_handed_over && pair.state != PairState::Primary {
        return Err(refused("the other site has not handed over; add --force"));
    }
    // The primary can hand over only to a standby.
    if pair.state == PairState::Fenced {
        rejoin(service, admin, &mut pair, &channel).await?;
    }
    if other.state.sends() {
        let why = "the other site is the primary; run `holdfast admin cluster site demote` there";
        return waiting(service, why.to_owned(), true).await;
    }
    if pair.state != PairState::Primary {
        pair.period = pair.period.saturating_add(1);
        enter(service, admin, &mut pair, PairState::Primary).await?;
    }
    let mut status = status::stored(service).await?;
    if other.event_clock >= Some(service.metadata.agreed_now()) {
        status.warnings.push(feed::SEQUENCER_WARNING.to_owned());
    }
    Ok(status)
}

pub(super) async fn fail_over(service: &AdminService, admin: &AdminCaller) -> Result<SiteStatus, Error> {
    const PAUSE: &str = "versions may be missing since a fail-over; `jobs resume lifecycle` ends the pause";
    let (mut pair, channel) = control::connect(service).await?;
    // If the other site is up, this learns the period to exceed.
    let other = control::greet(service, &mut pair, &channel).await;
    let latest = other.map_or(0, |other| other.period).max(pair.period);
    let received = status::describe(service, &pair)?.buckets;
    if pair.state != PairState::Primary {
        let clock = feed::latest_clock(&service.metadata.local())?;
        node_cluster::warnings::add(clock.map(|_| feed::SEQUENCER_WARNING.to_owned()));
        let pause = JobId::Lifecycle.control(JobChange::Pause(PAUSE.to_owned()));
        service.change_bucket(pause).boxed().await?;
        // This outranks a planned promotion that the other site may have made meanwhile.
        pair.period = latest.saturating_add(2);
        enter(service, admin, &mut pair, PairState::Primary).await?;
        node_cluster::warnings::add([format!("job lifecycle is paused: {PAUSE}")]);
    }
    let mut status = status::stored(service).await?;
    status.buckets = received;
    Ok(status)
}

async fn enter(
    service: &AdminService,
    admin: &AdminCaller,
    pair: &mut PairRecord,
    state: PairState,
) -> Result<(), Error> {
    pair.state = state;
    control::store(service, pair).await?;
    audit!(WARN, "admin.site", %admin, ?state, period = pair.period, "admin changed this site's role");
    if state == PairState::Primary {
        // The job returns the buckets' own windows. If this fails, it does so at its next scan.
        let _ = service
            .change_bucket(JobId::History.control(JobChange::Run))
            .boxed()
            .await;
    }
    Ok(())
}

async fn waiting(service: &AdminService, why: String, is_comparing: bool) -> Result<SiteStatus, Error> {
    let mut status = status::stored(service).await?;
    status.waiting_for = Some(why);
    status.is_comparing = is_comparing;
    Ok(status)
}
