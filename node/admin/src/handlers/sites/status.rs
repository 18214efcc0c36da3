//! Describes the pair and its buckets.

use api_admin::proto::{SiteBucket, SiteStatus};
use futures_util::FutureExt;
use node_common::human::counted;
use node_storage::jobs::JobId;
use node_storage::replicas::markers::{Conflict, MarkerError};
use node_storage::replication::{self as sender, SseCVersions, last_comparison};
use raft::View;
use raft_machine::{Fault, pair, queries};
use raft_types::pair::control::{ControlRequest, Greeting};
use raft_types::pair::{PairRecord, PairState};
use raft_types::replication::Kind;
use raft_types::{BucketId, MillisUtc, PrincipalName};

use super::{catalog, completeness, control, local_settings, removals, terms, windows};
use crate::base::error::Error;
use crate::base::service::AdminService;

const MAX_LAG_MS: u64 = 15 * 60_000;
pub(super) const ONLY_THERE: &str = "the standby has versions that the primary lacks; run `holdfast admin cluster site resolve --versions` there";
/// The later change of a hold wins, even if it repeats the value.
const CHANGED_HOLD: &str = ". If a legal hold was changed at the standby, set it again at the primary, on or off, with \
                            `aws s3api put-object-legal-hold --version-id`";

/// A bucket, as the sending site sees it.
pub(super) struct Bucket {
    pub(super) shown: SiteBucket,
    pub(super) lag_ms: u64,
    /// Whether it is covered, and the last requested comparison has finished.
    pub(super) is_compared: bool,
    pub(super) failure: Option<String>,
    /// Whether only the standby had some versions. That blocks only a switch.
    pub(super) has_extras: bool,
    sse_c: SseCVersions,
    /// Its owner, if the other site does not get that user.
    local_owner: Option<PrincipalName>,
}

impl Bucket {
    /// Names the SSE-C versions, if it has any.
    pub(super) fn describe_sse_c(&self) -> Option<String> {
        let SseCVersions { count, keys } = &self.sse_c;
        let names = Vec::from_iter(keys.iter().map(|key| format!("{:?}", key.as_str())));
        (*count > 0).then(|| {
            format!(
                "bucket {}: {} will stay only at this site, starting with {}",
                self.shown.bucket,
                counted(*count, "SSE-C version"),
                names.join(", ")
            )
        })
    }
}

pub(super) fn buckets(service: &AdminService, pair: &PairRecord) -> Result<Vec<Bucket>, Error> {
    let view = service.metadata.local();
    let mut uncovered = removals::uncovered(service, &view, pair)?;
    let mut all = Vec::new();
    for (id, record) in queries::buckets_after(&view, None, usize::MAX)? {
        let mut bucket = read_bucket(&view, id, service.metadata.agreed_now())?;
        bucket.shown.bucket = record.name.to_string();
        bucket.shown.uncovered = uncovered.remove(record.name.as_str());
        let owner = pair::entry_row(&view, format!("user/{}", record.owner))?;
        bucket.local_owner = owner.is_local.then_some(record.owner);
        all.push(bucket);
    }
    Ok(all)
}

fn read_bucket(view: &View, id: BucketId, now: MillisUtc) -> Result<Bucket, Fault> {
    let mut bucket = Bucket {
        shown: SiteBucket::default(),
        lag_ms: 0,
        is_compared: false,
        failure: None,
        has_extras: false,
        sse_c: SseCVersions::default(),
        local_owner: None,
    };
    let Some((pair, queue)) = pair::covering(view, id)?.zip(sender::status(view, id, now)?) else {
        return Ok(bucket);
    };
    bucket.shown.pending = queue.site.pending;
    bucket.sse_c = queue.sse_c;
    bucket.lag_ms = queue.lag.as_millis() as u64;
    if !pair.state.sends() {
        bucket.shown.complete_until_ms = completeness::claim(view, &pair, id)?.map(|time| time.0);
    } else if let Some(last) = last_comparison(view, id)? {
        bucket.shown.compared_ms = Some(last.finished);
        bucket.is_compared = last.request >= sender::wake_count(view, id)?;
        bucket.has_extras = last.count(Kind::OnlyThere) > 0;
        let failed = "versions cannot be sent; see `buckets replication status`";
        let causes = [
            (queue.site.failed, failed),
            (last.count(Kind::Forgotten), ONLY_THERE),
        ];
        let cause = causes.into_iter().find(|(count, _)| *count > 0);
        let advice = if last.count(Kind::Different) > 0 {
            CHANGED_HOLD
        } else {
            ""
        };
        let failure = last.failure().map(|why| why + advice);
        bucket.failure = failure.or(cause.map(|(_, why)| why.to_owned()));
    }
    Ok(bucket)
}

/// Names a bucket if more than `allowed` removals are queued.
pub(super) fn unsent_removals(service: &AdminService, allowed: usize) -> Result<Option<String>, Error> {
    let rows = pair::removals(&service.metadata.local(), None, allowed + 1)?;
    let excess = rows.get(allowed);
    Ok(excess.map(|(_, one)| format!("bucket {} has unsent removals", one.bucket)))
}

/// Why this site sends no versions or removals.
pub(super) fn hold(service: &AdminService) -> Result<Option<String>, Error> {
    let view = service.metadata.local();
    if Conflict::read(&view)?.is_some() {
        return Ok(Some(MarkerError::Conflict.to_string()));
    }
    let job = JobId::ReplicateBuckets.name();
    let is_held = service.held_jobs(&view)?.contains_key(job) || queries::job(&view, job)?.paused;
    Ok(is_held.then(|| format!("job {job} is paused or held; resume it with `holdfast admin jobs`")))
}

pub(super) fn role_problem(pair: &PairRecord, greeting: &Greeting) -> Option<String> {
    const AHEAD: &str = "the standby was promoted, and has yet to follow the primary again; if this lasts, upgrade it, \
                         or see `holdfast admin status` there";
    let own = pair.state;
    let other = greeting.state;
    let is_handed_over = own == PairState::HandedOver || other == PairState::HandedOver;
    let problem = match (own.sends(), other.sends()) {
        (true, true) => "both sites accept writes; run `site demote --force` at one",
        (false, false) if is_handed_over => "neither site accepts writes; run `site promote` at one",
        (false, false) => {
            "neither site accepts writes; run `site promote --force` at the one with the latest data"
        }
        (true, false) if other.receives() && greeting.period > pair.period => AHEAD,
        (false, true) if own.receives() && pair.period > greeting.period => AHEAD,
        _ if own.receives() || other.receives() => return None,
        _ => "the former primary is fenced; run `site demote` or `site promote` there",
    };
    Some(problem.to_owned())
}

fn role_name(state: PairState) -> &'static str {
    match state {
        PairState::Primary => "primary",
        PairState::Draining => "draining",
        PairState::HandedOver | PairState::Standby => "standby",
        PairState::Fenced => "fenced",
    }
}

pub(super) fn describe(service: &AdminService, pair: &PairRecord) -> Result<SiteStatus, Error> {
    let mut status = SiteStatus::default();
    let Some(peer) = &pair.peer else {
        status.role = "invited".to_owned();
        return Ok(status);
    };
    status.role = role_name(pair.state).to_owned();
    status.other_endpoint.clone_from(&peer.endpoint);
    status.period = pair.period;
    status.problems.extend(hold(service)?);
    let full = completeness::space_problem(&service.metadata.local(), pair);
    status.problems.extend(full?);
    status.problems.extend(terms::problem(service, pair)?);
    status.warnings.extend(unsent_removals(service, 0)?);
    if pair.state == PairState::Primary {
        let protected = windows::warnings(&service.metadata.local(), service.metadata.agreed_now());
        status.warnings.extend(protected?);
        status.warnings.extend(local_settings::missing_targets(service)?);
    }
    for bucket in buckets(service, pair)? {
        status.warnings.extend(bucket.describe_sse_c());
        let shown = bucket.shown;
        let named = |what: &str| format!("bucket {}: {what}", shown.bucket);
        if let Some(owner) = bucket.local_owner.filter(|_| shown.uncovered.is_none()) {
            status.warnings.push(named(&format!(
                "its owner {owner} is this site's own user, whose keys do not follow to the other site; give it to a \
                 shared user with `holdfast admin buckets set-owner` at the primary"
            )));
        }
        if pair.state.sends() && shown.uncovered.is_none() {
            let uncompared = shown.compared_ms.is_none().then_some("it has yet to be compared");
            let late = (bucket.lag_ms > MAX_LAG_MS).then_some("it is over 15 minutes behind");
            let problem = bucket.failure.as_deref().or(uncompared).or(late);
            status.problems.extend(problem.map(named));
            status
                .warnings
                .extend(bucket.has_extras.then(|| named(ONLY_THERE)));
        } else if shown.pending > 0 {
            let unsent = counted(shown.pending, "version") + " will be sent at the next switch";
            status.warnings.push(named(&unsent));
        }
        status.buckets.push(shown);
    }
    Ok(status)
}

/// The result of a command. It leaves out problems, because a new primary has compared nothing yet.
pub(super) async fn stored(service: &AdminService) -> Result<SiteStatus, Error> {
    let mut status = SiteStatus {
        role: "unpaired".to_owned(),
        ..SiteStatus::default()
    };
    if let Some(pair) = control::read(service).await? {
        status = describe(service, &pair)?;
        status.problems.clear();
    }
    Ok(status)
}

pub(super) async fn checked(service: &AdminService) -> Result<SiteStatus, Error> {
    let mut status = match control::read(service).await? {
        Some(pair) => describe(service, &pair)?,
        None => stored(service).await?,
    };
    if let Err(error) = add_other(service, &mut status).boxed().await {
        status.problems.push(error.to_string());
    }
    Ok(status)
}

async fn add_other(service: &AdminService, status: &mut SiteStatus) -> Result<(), Error> {
    let (pair, channel) = control::connect(service).await?;
    let other = control::call(&channel, ControlRequest::Check).await?;
    status.other_role = Some(role_name(other.state).to_owned());
    status.warnings.extend(local_settings::warnings(service).await);
    let problems = &mut status.problems;
    problems.extend(role_problem(&pair, &other));
    problems.extend(
        other
            .notes
            .iter()
            .map(|what| format!("at the other site, {what}")),
    );
    let differences = catalog::differences(service, &pair, &channel).boxed().await?;
    let remedy =
        "if users or buckets keep differing, see `holdfast admin status` and `site resolve --catalog`";
    status
        .warnings
        .extend(differences.first().map(|_| remedy.to_owned()));
    problems.extend(differences);
    if pair.state.sends() {
        let holds = service.held_by(&[JobId::ReplicateBuckets]).await?;
        problems.extend(holds.into_iter().map(|hold| hold.reason));
    }
    control::check_encryption(service, &other)
}
