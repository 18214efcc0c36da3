//! Reports the primary's term, and detects a second primary at the standby. See [`raft_types::pair::terms`].

use bytes::Bytes;
use futures_util::FutureExt;
use raft::View;
use raft_machine::{Fault, job_rows, queries};
use raft_types::pair::PairRecord;
use raft_types::pair::control::ControlRequest;
use raft_types::pair::peer::SiteRequest;
use raft_types::pair::terms::{LeaderTerm, PrimaryTerm, TermReport, TermResponse};
use raft_types::rules::JobRow;
use raft_types::{Command, Feature, MillisUtc, Record};
use tokio::time::timeout;

use super::channel::Channel;
use super::control::HELLO_LIMIT;
use super::{completeness, frontier, removals, status};
use crate::base::error::Error;
use crate::base::service::{AdminService, require};

const TWO_PRIMARIES: &str = "the standby has heard from two primaries, such as a machine and a copy of it, and may lack \
                             objects; stop the copy, and this ends once the primary has compared every bucket";

fn read(view: &View, pair: &PairRecord) -> Result<Option<PrimaryTerm>, Fault> {
    let stored = job_rows::read(view, JobRow::PrimaryTerm, PrimaryTerm::decode)?;
    let primary = pair.peer.as_ref().map(|peer| peer.cluster);
    Ok(stored.filter(|stored| Some(stored.cluster) == primary && stored.period == pair.period))
}

/// The open conflict of a standby.
pub(super) fn conflict(view: &View, pair: &PairRecord) -> Result<Option<u64>, Fault> {
    let stored = read(view, pair)?.filter(|_| pair.state.receives());
    Ok(stored.and_then(|stored| stored.conflict))
}

/// The problem of a standby with an open conflict.
pub(super) fn problem(service: &AdminService, pair: &PairRecord) -> Result<Option<String>, Error> {
    let open = conflict(&service.metadata.local(), pair)?;
    Ok(open.map(|_| TWO_PRIMARIES.to_owned()))
}

pub(super) async fn serve(
    service: &AdminService,
    pair: &PairRecord,
    report: TermReport,
) -> Result<Bytes, Error> {
    removals::require_standby(pair)?;
    require(&service.metadata.local(), Feature::PrimaryTerms)?;
    let open = conflict(&service.metadata.local(), pair)?;
    if open.is_some() && open == report.compared {
        // The stored claims may hold positions of the other primary's history.
        completeness::forget(service).boxed().await?;
    }
    let seen = pair.clone();
    completeness::update(service, move |view| follow(view, &seen, report))
        .boxed()
        .await?;
    let seen = pair.clone();
    let open = service.query(move |view| Ok(conflict(view, &seen)?));
    Ok(TermResponse {
        conflict: open.await?,
    }
    .encode())
}

/// `None` if the report changes nothing, as with every one of an unchanged leader.
fn follow(view: &View, pair: &PairRecord, report: TermReport) -> Result<Option<Command>, Fault> {
    let Some((leader, peer)) = report.leader.zip(pair.peer.as_ref()) else {
        return Ok(None);
    };
    let stored = read(view, pair)?;
    let mut record = stored.unwrap_or(PrimaryTerm {
        cluster: peer.cluster,
        period: pair.period,
        leader,
        conflict: None,
    });
    record.follow(leader, report.compared, view.applied_index());
    if stored == Some(record) {
        return Ok(None);
    }
    job_rows::replace(view, JobRow::PrimaryTerm, record.encode()).map(Some)
}

/// Returns the standby's open conflict. A standby below feature level 11 refuses the report, and has none.
async fn send(channel: &Channel, report: TermReport) -> Result<Option<u64>, Error> {
    let request = SiteRequest::Control(ControlRequest::Term(report).encode());
    match timeout(HELLO_LIMIT, channel.call::<TermResponse>(request).boxed()).await {
        Ok(Ok(response)) => Ok(response.conflict),
        Ok(Err(Error::Refused(_))) => Ok(None),
        Ok(Err(error)) => Err(error),
        Err(_) => Err(Error::Unavailable(format!(
            "the other site did not respond within {HELLO_LIMIT:?}"
        ))),
    }
}

/// A planned switch waits for the end of a conflict, because a second primary could undo what it has compared.
pub(super) async fn switch_delay(channel: &Channel) -> Result<Option<String>, Error> {
    let open = send(channel, TermReport::default()).await?;
    Ok(open.map(|_| TWO_PRIMARIES.to_owned()))
}

/// The state of the primary's leader. A new leader starts without it, and only repeats a comparison.
#[derive(Default)]
pub(super) struct TermReporter {
    started: Option<MillisUtc>,
    /// The conflict in the previous response.
    previous: Option<u64>,
    /// The conflict for which this node last requested a comparison.
    requested: Option<u64>,
}

impl TermReporter {
    /// Reports this node's term, and starts the comparison that ends a conflict. Returns the problem while one is open.
    pub(super) async fn report(
        &mut self,
        service: &AdminService,
        pair: &PairRecord,
        channel: &Channel,
    ) -> Result<Option<String>, Error> {
        // After the barrier, a deposed leader knows of its successor, and the view has the requested comparisons.
        let identity = service.query(|view| Ok(queries::identity(view)?)).await?;
        let Some((identity, term)) = identity.zip(service.metadata.leading_term()) else {
            return Ok(None);
        };
        let leader = Some(LeaderTerm {
            incarnation: identity.incarnation,
            term,
            started: *self.started.get_or_insert_with(|| service.metadata.agreed_now()),
        });
        let is_compared = self.requested.is_some() && is_all_compared(service, pair)?;
        let compared = self.requested.filter(|_| is_compared);
        let open = send(channel, TermReport { leader, compared }).await?;
        let previous = std::mem::replace(&mut self.previous, open);
        if open.is_none() {
            if self.requested.take().is_some() {
                // The standby has dropped its claims. If this fails, the next refresh restores them.
                let refresh = frontier::send_changed(service, Default::default()).boxed();
                let _ = timeout(HELLO_LIMIT, refresh).await;
            }
            return Ok(None);
        }
        // The first comparison repairs the standby at once. Another one helps only when the renewals have stopped.
        if self.requested.is_none() || (is_compared && open == previous) {
            removals::compare(service).boxed().await?;
            self.requested = open;
        }
        Ok(Some(TWO_PRIMARIES.to_owned()))
    }
}

fn is_all_compared(service: &AdminService, pair: &PairRecord) -> Result<bool, Error> {
    let buckets = status::buckets(service, pair)?;
    Ok(buckets
        .iter()
        .all(|bucket| bucket.is_compared || bucket.shown.uncovered.is_some()))
}
