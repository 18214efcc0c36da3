//! Serves the other site's requests, and keeps that site up to date.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api_s3::port::{Caller, Error as S3Error};
use api_s3::s3::ErrorCode;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use node_common::findings::Code;
use node_storage::jobs::{BackgroundTask, BackgroundTasks, LocalNodeStatus, StepError, next_tick};
use node_storage::objects::site_handler::SiteHandler;
use raft_machine::feed;
use raft_types::Record;
use raft_types::feature_level::window;
use raft_types::pair::control::{ControlRequest, Greeting};
use raft_types::pair::peer::{SiteRequest, SiteResponse};
use raft_types::pair::{PairRecord, PairState};
use tokio::time::timeout;

use super::channel::Channel;
use super::control::{self, refused};
use super::{
    catalog, channel, completeness, demotion, frontier, local_settings, pairing, removals, status, switching,
    terms,
};
use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::AdminService;

const INTERVAL: Duration = Duration::from_secs(1);

impl Administrator {
    /// Learns of a fail-over and of revocations before this node serves. Handles the other site while `self` lives.
    pub async fn open_site(self: &Arc<Self>) {
        let Ok(service) = self.service() else { return };
        let handler: Arc<dyn SiteHandler> = Arc::<Self>::clone(self);
        service
            .gateway
            .site_handler
            .get_or_init(|| Arc::downgrade(&handler));
        let catch_up = async {
            let (mut pair, channel) = control::connect(service).await?;
            greet_and_cover(service, &mut pair, &channel).boxed().await?;
            catalog::sync(service, &pair, &channel).boxed().await
        };
        if service.local_pair().is_some()
            && !matches!(timeout(control::HELLO_LIMIT, catch_up.boxed()).await, Ok(Ok(_)))
        {
            tracing::warn!("cannot check the other site for a fail-over or revocations; serving regardless");
        }
    }

    /// The tasks keep `self` alive.
    pub fn follow_site(self: Arc<Self>, tasks: &mut BackgroundTasks) {
        tasks.spawn(ExchangeWithSite {
            administrator: Arc::clone(&self),
            has_failed: false,
            reporter: terms::TermReporter::default(),
        });
        tasks.spawn(frontier::SendFrontiers::new(Arc::clone(&self)));
        tasks.spawn(EndOverdueSwitch(self));
    }
}

/// On the leader, each step is one exchange with the other site.
struct ExchangeWithSite {
    administrator: Arc<Administrator>,
    has_failed: bool,
    reporter: terms::TermReporter,
}

impl BackgroundTask for ExchangeWithSite {
    const NAME: &'static str = "site-exchange";
    const STARTS_AT_ONCE: bool = true;

    async fn wait(&mut self) {
        next_tick(INTERVAL).await;
    }

    async fn step(&mut self) -> Result<(), StepError> {
        let service = self.administrator.service()?;
        if !service.metadata.leads() || service.local_pair().is_none() {
            return Ok(());
        }
        let result = exchange(service, &mut self.reporter).boxed().await;
        let had_failed = std::mem::replace(&mut self.has_failed, result.is_err());
        if had_failed && result.is_ok() && status::hold(service)?.is_none() {
            // The standby may have been restored during the break. If this fails, the next refresh finds out.
            let refresh = frontier::send_changed(service, BTreeMap::new()).boxed();
            let _ = timeout(control::HELLO_LIMIT, refresh).await;
        }
        match result? {
            Some(problem) => Err(problem.into()),
            None => Ok(()),
        }
    }

    fn show_failure(&self, status: &LocalNodeStatus, why: Option<&str>) {
        let problem = why.map(|why| format!("site pair: {why}; see `holdfast admin cluster site status`"));
        status.set_problem(Code::SitePairUnhealthy, problem);
    }
}

/// A task of its own, because an exchange can wait long for the other site.
struct EndOverdueSwitch(Arc<Administrator>);

impl BackgroundTask for EndOverdueSwitch {
    const NAME: &'static str = "site-switch-deadline";
    const STARTS_AT_ONCE: bool = true;

    async fn wait(&mut self) {
        next_tick(INTERVAL).await;
    }

    async fn step(&mut self) -> Result<(), StepError> {
        let service = self.0.service()?;
        if let Some(end) = service.local_pair().and_then(|pair| pair.drain_until)
            && service.metadata.leads()
            && end <= service.metadata.agreed_now()
        {
            switching::resume_writes(service, end).boxed().await?;
        }
        Ok(())
    }
}

impl AdminService {
    /// The row without a barrier, once an invitation is accepted.
    pub(crate) fn local_pair(&self) -> Option<PairRecord> {
        let pair = raft_machine::pair::get(&self.metadata.local()).ok()?;
        pair.filter(|pair| pair.peer.is_some())
    }
}

/// Covers a primary's new buckets even if the greeting fails or fences it. Otherwise they would keep accepting writes.
async fn greet_and_cover(
    service: &AdminService,
    pair: &mut PairRecord,
    channel: &Channel,
) -> Result<Greeting, Error> {
    let before = pair.clone();
    let other = control::greet(service, pair, channel).await;
    // `unpair` may have begun during the greeting.
    if service.local_pair().as_ref() == Some(&*pair) {
        removals::cover(service, &before).boxed().await?;
    }
    other
}

/// Returns the first problem.
async fn exchange(
    service: &AdminService,
    reporter: &mut terms::TermReporter,
) -> Result<Option<String>, Error> {
    let (mut pair, channel) = control::connect(service).await?;
    let other = greet_and_cover(service, &mut pair, &channel).boxed().await?;
    let mut problems = Vec::from_iter(status::role_problem(&pair, &other));
    problems.extend(catalog::sync(service, &pair, &channel).boxed().await?);
    // The report precedes the removals, so that no copy of this site removes anything unnoticed.
    if pair.state.sends() && other.state.receives() {
        problems.extend(reporter.report(service, &pair, &channel).boxed().await?);
    }
    problems.extend(terms::problem(service, &pair)?);
    if status::hold(service)?.is_none() {
        problems.extend(removals::send(service, &channel).boxed().await?);
    }
    demotion::follow_earlier_period(service, &mut pair, &channel, &other)
        .boxed()
        .await?;
    Ok(problems.into_iter().next())
}

impl SiteHandler for Administrator {
    fn handle(&self, caller: Caller, sealed: Bytes) -> BoxFuture<'_, Result<Bytes, S3Error>> {
        Box::pin(async move {
            let failed = |error: Error| S3Error::refused(ErrorCode::InvalidRequest, error.to_string());
            let service = self.service().map_err(failed)?;
            let request = channel::open_request(service, &caller, &sealed).map_err(failed)?;
            let response = match serve(service, &caller, request).boxed().await {
                Ok(result) => SiteResponse::Done(result),
                // The outcome is unknown, so this must not read as a refusal.
                Err(error @ (Error::Unavailable(_) | Error::Internal(_))) => return Err(failed(error)),
                Err(error) => SiteResponse::Refused(error.to_string()),
            };
            channel::seal_response(&caller, &sealed, &response).map_err(failed)
        })
    }
}

/// An old site still gets a greeting, by which a former primary learns that it must stop accepting writes.
fn check_release(caller: &Caller, request: &SiteRequest) -> Result<(), Error> {
    let is_hello = matches!(request, SiteRequest::Control(body) if *body == ControlRequest::Hello.encode());
    match &caller.context().client.user_agent {
        // Not a refusal, which the caller could take for the final outcome of an entry or a removal.
        Some(agent) if !is_hello => {
            window::check_site(agent.as_bytes()).map_err(|too_old| Error::Unavailable(too_old.to_string()))
        }
        _ => Ok(()),
    }
}

async fn serve(service: &AdminService, caller: &Caller, request: SiteRequest) -> Result<Bytes, Error> {
    let denied = || refused("the key does not allow this; repeat `site invite` and `site pair`");
    let pair = control::read(service).await?.ok_or_else(denied)?;
    let key_id: &str = &caller.credential().access_key;
    let key = pair.keys.iter().find(|key| key.id == key_id).ok_or_else(denied)?;
    let is_link = key.expires.is_none();
    check_release(caller, &request)?;
    let request = match request {
        SiteRequest::Control(body) => ControlRequest::decode(body).map_err(refused)?,
        _ if !is_link => return Err(denied()),
        SiteRequest::LocalSettings => return Ok(local_settings::read(service)?.encode()),
        SiteRequest::Catalog(body) => return catalog::serve(service, &pair, body).boxed().await,
        SiteRequest::Completeness(body) => return completeness::serve(service, &pair, body).boxed().await,
        SiteRequest::Removals(body) => return removals::serve(service, &pair, body).boxed().await,
    };
    let notes = match (request, is_link) {
        (ControlRequest::Hello, true) => Vec::new(),
        (ControlRequest::Check, true) => {
            let (_, channel) = control::connect(service).await?;
            pairing::check_return_link(&channel).await?;
            status::describe(service, &pair)?.problems
        }
        (ControlRequest::Compare, true) => {
            demotion::check_standby_followed(service).boxed().await?;
            removals::compare(service).boxed().await?;
            Vec::new()
        }
        (ControlRequest::Term(report), true) => return terms::serve(service, &pair, report).boxed().await,
        (ControlRequest::Join(join), false) => {
            pairing::accept(service, pair.clone(), key, *join).boxed().await?
        }
        _ => return Err(denied()),
    };
    let greeting = Greeting {
        state: pair.state,
        period: pair.period,
        authorities: pairing::own_authorities(service).await,
        notes,
        encrypts: control::encrypts(service)?,
        event_clock: match pair.state {
            PairState::HandedOver => feed::latest_clock(&service.metadata.local())?,
            _ => None,
        },
    };
    Ok(greeting.encode())
}
