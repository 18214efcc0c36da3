//! Describes both sides of a replicated bucket.

use std::time::Duration;

use api_admin::proto::{
    ReplicatedBucket, ReplicationComparison, ReplicationDetail, ReplicationGaps, UnreplicatedVersion,
};
use futures_util::FutureExt;
use node_common::findings::{Code, Finding};
use node_common::human::{counted, moment, printable, span};
use node_storage::jobs::JobId;
use node_storage::objects::{Gateway, differing};
use node_storage::replication::{BucketHold, Link, disabled_rule, last_comparison, status};
use raft::View;
use raft_machine::{Fault, public_ids, queries, replication};
use raft_time::{Clock, SystemClock};
use raft_types::replication::{Gaps, Kind, PeerCheck, PeerSite, PendingRecord, Role};
use raft_types::{BucketId, ObjectKey};
use tokio::time::timeout;

use super::{is_active, setup, unreplicated};
use crate::base::error::Error;
use crate::base::service::AdminService;
use crate::handlers::history::shared::gateway_failed;

const MAX_LISTED: usize = 100;
const MAX_LAG_MS: u64 = 15 * 60_000;
/// A sender reports every minute.
const MAX_REPORT_AGE_MS: u64 = 3 * 60_000;
/// For a response of the other side, and for one page of a comparison.
const TIME_LIMIT: Duration = Duration::from_secs(10);

/// Confines text that the other side may have chosen to one bounded line.
fn line(text: impl ToString) -> String {
    printable(&format!("{:.1024}", text.to_string())).replace('\n', "\\n")
}

fn refused(why: impl ToString) -> Error {
    Error::Refused(line(why))
}

fn role_name(role: Role) -> &'static str {
    match role {
        Role::Primary => "primary",
        Role::Standby => "standby",
    }
}

pub(super) fn summary(gateway: &Gateway, view: &View, id: BucketId) -> Result<ReplicatedBucket, Error> {
    let bucket = queries::bucket(view, id)?;
    let state = status(view, id, SystemClock.now())?;
    let (bucket, state) = bucket.zip(state).ok_or_else(unreplicated)?;
    let mut summary = ReplicatedBucket {
        bucket: bucket.name.to_string(),
        role: state.site.role.map_or("source", role_name).to_owned(),
        destination: state.site.is_covered().then(|| "the other site".to_owned()),
        ..ReplicatedBucket::default()
    };
    if let Some(rules) = setup::rules(view, id)? {
        let targets = &gateway.targets;
        let destination = targets.destination(&bucket, rules.role_name(), rules.destination());
        summary.destination = destination.map(|to| format!("{}/{}", to.target, to.bucket));
    }
    if state.site.has_rule {
        summary.pending = state.site.pending;
        summary.failed = state.site.failed;
        summary.lag_ms = state.lag.as_millis() as u64;
        summary.is_comparing = state.is_comparing;
    } else if !state.site.is_standby() {
        let problem = "it has no rule, so nothing is sent; run `setup` at both sites, or `remove`";
        summary.problems.push(problem.to_owned());
    }
    if state.site.role.is_some() {
        summary.problems.extend(disabled_rule(view, id)?);
    }
    if let Some(last) = last_comparison(view, id)? {
        summary.compared_ms = Some(last.finished);
        summary.matched = last.matched;
        summary.problems.extend(last.failure());
    }
    if summary.lag_ms > MAX_LAG_MS {
        let lag = span(summary.lag_ms);
        summary
            .problems
            .push(format!("a version has been unsent for {lag}"));
    }
    Ok(summary)
}

fn all(gateway: &Gateway, view: &View) -> Result<Vec<ReplicatedBucket>, Error> {
    let mut sites = replication::sites(view)?;
    sites.retain(|(_, site)| is_active(site));
    sites.iter().map(|(id, _)| summary(gateway, view, *id)).collect()
}

/// For `admin status`. The job itself reports failed versions and blocked buckets, such as two primaries.
pub(crate) fn problems(gateway: &Gateway, view: &View) -> Result<Option<Finding>, Error> {
    let mut buckets = all(gateway, view)?;
    buckets.retain(|bucket| !bucket.problems.is_empty());
    let names = Vec::from_iter(buckets.iter().take(10).map(|one| one.bucket.as_str())).join(", ");
    Ok(buckets.first().map(|first| {
        let what = format!(
            "replication is behind in {}: {names} ({}: {}); see `holdfast admin buckets replication status`",
            counted(buckets.len() as u64, "bucket"),
            first.bucket,
            first.problems.join("; ")
        );
        Finding::new(Code::ReplicationBehind, what)
    }))
}

/// What holds up the job, each reason with its bucket, or with `None` if it concerns all.
async fn holds(service: &AdminService) -> Result<Vec<(Option<String>, String)>, Error> {
    let prefix = format!("{}: ", JobId::ReplicateBuckets.name());
    let parse = |text: &str| match text.strip_prefix(&prefix).and_then(BucketHold::decode) {
        Some(BucketHold { bucket, reason }) => (Some(bucket.to_owned()), line(reason)),
        None => (None, line(text)),
    };
    let held = service.held_jobs(&service.metadata.local())?;
    if held.contains_key(JobId::ReplicateBuckets.name()) {
        let why =
            "nothing is sent since a recovery; resume `replicate-buckets` with `holdfast admin jobs held`";
        return Ok(vec![(None, why.to_owned())]);
    }
    let holds = service.held_by(&[JobId::ReplicateBuckets]).await?;
    Ok(holds.iter().map(|hold| parse(&hold.reason)).collect())
}

pub(super) async fn summaries(service: &AdminService) -> Result<Vec<ReplicatedBucket>, Error> {
    let gateway = service.gateway.clone();
    let mut buckets = service.query(move |view| all(&gateway, view)).await?;
    if buckets.is_empty() {
        return Ok(buckets);
    }
    for (only, reason) in holds(service).await? {
        for bucket in &mut buckets {
            if only.as_ref().is_none_or(|name| *name == bucket.bucket) {
                bucket.problems.push(reason.clone());
            }
        }
    }
    Ok(buckets)
}

async fn in_time<T, E: ToString>(request: impl Future<Output = Result<T, E>>) -> Result<T, Error> {
    let late = |_| refused(format!("the destination did not respond within {TIME_LIMIT:?}"));
    timeout(TIME_LIMIT, request).await.map_err(late)?.map_err(refused)
}

pub(super) async fn open(service: &AdminService, id: BucketId) -> Result<Link, Error> {
    in_time(Link::open(&service.gateway, id).boxed()).await
}

pub(super) async fn detail(service: &AdminService, id: BucketId) -> Result<ReplicationDetail, Error> {
    let mut detail = describe(service, id, true).await?;
    // A risk makes `promote` advise --force, which a covered bucket refuses too.
    if super::refuse_covered(service, id).is_err() {
        detail.promotion_risk = None;
    }
    Ok(detail)
}

/// Without `quotes_job`, leaves out the job's last error, which a new setup has outdated.
pub(super) async fn describe(
    service: &AdminService,
    id: BucketId,
    quotes_job: bool,
) -> Result<ReplicationDetail, Error> {
    let link = open(service, id).await;
    let peer = link.as_ref().ok().and_then(|link| link.peer.clone());
    let gateway = service.gateway.clone();
    let read = service.query(move |view| stored_detail(&gateway, view, id, peer.as_ref()));
    let (mut detail, has_rule) = read.await?;
    let summary = detail.summary.get_or_insert_default();
    match link {
        Ok(link) => {
            let role = link.peer.as_ref().and_then(|peer| peer.role);
            detail.other_role = Some(role.map_or("s3", role_name).to_owned());
            summary.problems.extend(link.accepts_versions().err().map(line));
            if role.is_some() {
                let for_switch = summary.role == "standby" && detail.promotion_risk.is_none();
                match ask_peer(service, id, &link, for_switch).boxed().await {
                    Ok((gaps, check)) => {
                        add_gaps(detail.there.get_or_insert_default(), &gaps);
                        summary.problems.extend(check.return_link.map(line));
                        if let Some(why) = check.obstacle {
                            detail.promotion_risk = Some(line(format!("at the other side, {why}")));
                        }
                    }
                    Err(error) => {
                        summary.problems.push(error.to_string());
                        if for_switch {
                            detail.promotion_risk = Some(error.to_string());
                        }
                    }
                }
            }
        }
        Err(error) if has_rule => summary.problems.push(error.to_string()),
        Err(_) => return Ok(detail),
    }
    // The job's last error for this bucket may be outdated, but it can explain a backlog.
    let quotes_job = quotes_job && detail.other_role.as_deref() != Some("primary");
    for (only, reason) in holds(service).await? {
        let is_unexplained = summary.problems.is_empty() && (summary.pending > 0 || summary.is_comparing);
        if only.is_none_or(|name| quotes_job && name == summary.bucket && is_unexplained) {
            summary.problems.push(reason);
        }
    }
    Ok(detail)
}

async fn ask_peer(
    service: &AdminService,
    id: BucketId,
    link: &Link,
    for_switch: bool,
) -> Result<(Gaps, PeerCheck), Error> {
    let mut gaps = in_time(link.report().boxed()).await?;
    let check = in_time(link.check(for_switch).boxed()).await?;
    if let Some(check) = &check {
        let gateway = service.gateway.clone();
        let read = move |view: &View| gateway.replication_settings(view, id).map_err(gateway_failed);
        let own = service.query_with_access(read).await?;
        gaps.users = differing(&own.users, &check.users);
        gaps.documents.extend(differing(&own.settings, &check.settings));
    }
    Ok((gaps, check.unwrap_or_default()))
}

/// Also returns whether the bucket has a rule.
fn stored_detail(
    gateway: &Gateway,
    view: &View,
    id: BucketId,
    peer: Option<&PeerSite>,
) -> Result<(ReplicationDetail, bool), Error> {
    let site = replication::site(view, id)?.unwrap_or_default();
    let mut detail = ReplicationDetail {
        clock_ms: queries::clock(view)?.0,
        ..ReplicationDetail::default()
    };
    let own = detail.summary.insert(summary(gateway, view, id)?);
    // The job may not have noticed yet that the other side was restored.
    let compared = site.compared.as_ref().and_then(|last| last.instance.as_ref());
    own.is_comparing |= peer.is_some_and(|peer| compared != Some(&peer.instance));
    if site.has_rule {
        let there = detail.there.get_or_insert_default();
        there.time_ms = SystemClock.now().0;
        there.version_count = site.pending;
        for (version, row) in replication::pending(view, id, None, MAX_LISTED)? {
            let version = raft_machine::public_ids::of(view, id, version)?;
            there.versions.push(unsent(&row, version));
        }
    }
    if let Some(report) = replication::report(view, id)? {
        let here = detail.here.get_or_insert_default();
        here.time_ms = report.time.0;
        here.version_count = report.pending;
        let sample = report.sample.iter().take(MAX_LISTED);
        here.versions = sample.map(|row| unsent(row, "")).collect();
        // A site pair compares its catalogs instead, and does not repeat the report of an idle bucket.
        if !site.is_covered() {
            let gaps = gateway.replication_gaps(view, id, &report);
            add_gaps(here, &gaps.map_err(gateway_failed)?);
        }
    }
    let is_fed = !site.is_standby() || has_fresh_report(view, id)?;
    detail.promotion_risk = site.role.and(promotion_risk(peer, is_fed)).map(str::to_owned);
    Ok((detail, site.has_rule))
}

/// An empty queue proves nothing if the other side has no rule, or has not noticed a restore here.
fn has_fresh_report(view: &View, id: BucketId) -> Result<bool, Fault> {
    let Some((report, identity)) = replication::report(view, id)?.zip(queries::identity(view)?) else {
        return Ok(false);
    };
    let incarnation = queries::incarnation(view, identity.incarnation.counter)?;
    let age = SystemClock.now().0.saturating_sub(report.time.0);
    Ok(age < MAX_REPORT_AGE_MS && incarnation.is_none_or(|current| current.began < report.time))
}

fn promotion_risk(peer: Option<&PeerSite>, is_fed: bool) -> Option<&'static str> {
    match peer {
        None => Some("the other side cannot be asked, so it may accept writes or have unsent versions"),
        Some(peer) if peer.role == Some(Role::Primary) => Some("the other side is a primary; demote it"),
        Some(peer) if peer.pending > 0 || peer.is_comparing => Some("the other side has not sent everything"),
        Some(_) => (!is_fed).then_some("the other side has sent no recent report; check its status"),
    }
}

fn add_gaps(shown: &mut ReplicationGaps, gaps: &Gaps) {
    shown.users = gaps.users.iter().take(MAX_LISTED).map(line).collect();
    shown.documents = gaps.documents.iter().take(MAX_LISTED).map(line).collect();
}

fn unsent(row: &PendingRecord, version: impl ToString) -> UnreplicatedVersion {
    let waiting = format!("pending since {}", moment(row.since.0));
    listed(&row.key, version, row.failure.as_ref().unwrap_or(&waiting))
}

fn listed(key: &ObjectKey, version: impl ToString, reason: &str) -> UnreplicatedVersion {
    UnreplicatedVersion {
        key: key.as_str().to_owned(),
        version: version.to_string(),
        reason: line(reason),
    }
}

pub(super) async fn verify(
    service: &AdminService,
    id: BucketId,
    after: Option<String>,
) -> Result<ReplicationComparison, Error> {
    let after = after.map(ObjectKey::new).transpose().map_err(refused)?;
    let link = open(service, id).await?;
    if !link.accepts_versions().map_err(refused)? {
        return Err(refused("this bucket is the standby; verify at the primary"));
    }
    let mut page = ReplicationComparison::default();
    if after.is_none() && link.peer.is_some() {
        let disabled = disabled_rule(&service.metadata.local(), id)?;
        let check = in_time(link.check(false).boxed()).await?.unwrap_or_default();
        page.problems = disabled.into_iter().chain(check.return_link).map(line).collect();
    }
    let mut found = link.verify(after, TIME_LIMIT).boxed().await.map_err(refused)?;
    found.differences.sort_by_key(|one| one.kind);
    found.differences.truncate(MAX_LISTED);
    found.notes.retain(|one| one.kind != Kind::OnlyThere);
    for one in found.notes.iter().take(MAX_LISTED) {
        page.warnings.push(listed(&one.key, "", &one.what));
    }
    page.matched = found.matched;
    page.pending = found.pending;
    page.pending_since_ms = found.pending_since.map(|since| since.0);
    page.unselected = found.unselected;
    page.only_there = found.only_there;
    page.different = found.different;
    page.next = found.next.map(|key| key.as_str().to_owned());
    for one in found.differences {
        let version = public_ids::shown(&service.metadata.local(), id, one.version)?;
        page.differences.push(listed(&one.key, version, &one.what));
    }
    Ok(page)
}
