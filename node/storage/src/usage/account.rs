//! This node's account for one backend: what it has used, and what it may still spend.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use node_backend::meter::{Meter, Months, Purpose, Refusal};
use node_common::{Budget, BudgetSettings, chain};
use parking_lot::Mutex;
use raft_machine::{Fault, queries};
use raft_time::{Age as _, Clock, SystemClock};
use raft_types::commands::ReportUsage;
use raft_types::records::{Counts, Limit, UsageRecord};
use raft_types::{BackendId, BackendName, Command, Feature, Outcome, SessionId};
use tokio::sync::Mutex as AsyncMutex;

use super::extra_share::ExtraShare;
use super::{BudgetLeft, ReportError};
use crate::metadata::Metadata;

/// A request this close to the boundary of two months is charged to both, because the provider's clock decides.
const BOUNDARY_MILLIS: u64 = 30_000;
/// A request that waits for a grant asks for up to this many more of its size, on top of the recent usage.
const HEADROOM: u64 = 16;
/// Once a budget is this full, a node returns its grant as soon as it is idle.
const SCARCE: f64 = 0.9;
const IDLE: Duration = Duration::from_millis(250);
/// How long the usage of other nodes is cached.
const CACHED_FOR: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct Account {
    name: BackendName,
    metadata: Arc<OnceLock<Metadata>>,
    state: Mutex<State>,
    /// Held during a report, so that one request asks for a grant and the others wait for it. Holds the last serial.
    reporting: AsyncMutex<u64>,
}

#[derive(Debug)]
struct State {
    settings: Arc<BudgetSettings>,
    /// The last month looked up, and the times that are safely inside it.
    current: (u32, Range<u64>),
    months: BTreeMap<u32, Month>,
    /// The session and backend record under which the totals were reported.
    owner: Option<(SessionId, BackendId)>,
    spent_at: Instant,
    /// `None` if a report is due at once.
    flushed_at: Option<Instant>,
    refused: Option<LastRefusal>,
    cached: Option<CachedUsage>,
    extra: Option<ExtraShare>,
}

/// The last request that a budget did not cover.
#[derive(Clone, Debug)]
struct LastRefusal {
    budget: String,
    month: u32,
    at: Instant,
}

/// The usage of all nodes when it was read, plus what this node has spent since.
#[derive(Clone, Debug)]
struct CachedUsage {
    read_at: Instant,
    month: u32,
    period: Range<u64>,
    committed: Counts,
}

#[derive(Debug, Default)]
struct Month {
    client: Counts,
    housekeeping: Counts,
    /// Traffic that the read cache has saved.
    saved: Counts,
    /// The three totals as last reported.
    reported: (Counts, Counts, Counts),
    /// What may be spent without asking. Only limited resources have a balance.
    balance: Counts,
    /// Whether the log may hold a grant that a report would return.
    has_grant: bool,
    /// Usage since the last periodic report, which sizes the next grant.
    recent: Counts,
}

impl Month {
    fn total(&mut self, purpose: Purpose) -> &mut Counts {
        match purpose {
            Purpose::Client => &mut self.client,
            Purpose::Housekeeping | Purpose::Essential => &mut self.housekeeping,
        }
    }

    /// What to ask for beyond a waiting request of this `cost`.
    ///
    /// A crash forfeits the grant for the rest of the month. The headroom is therefore at most what the session has used,
    /// so that a crash loop forfeits at most twice its traffic and its refunds, and not [`HEADROOM`] times each first request.
    fn wish(&self, cost: Counts) -> Counts {
        let used = self.client + self.housekeeping;
        self.recent + Counts::from_fn(|resource| cost[resource].saturating_mul(HEADROOM).min(used[resource]))
    }

    fn is_settled(&self) -> bool {
        !self.has_grant && self.reported == (self.client, self.housekeeping, self.saved)
    }
}

impl State {
    fn months_at(&mut self, now: u64) -> Months {
        if !self.current.1.contains(&now) {
            let billing = &self.settings.billing;
            let months = billing.month_at(now.saturating_sub(BOUNDARY_MILLIS))
                ..=billing.month_at(now + BOUNDARY_MILLIS);
            if months.start() != months.end() {
                return months;
            }
            let period = billing.period(*months.start());
            self.current = (
                *months.start(),
                period.start + BOUNDARY_MILLIS..period.end - BOUNDARY_MILLIS,
            );
        }
        self.current.0..=self.current.0
    }

    /// The part of `counts` that is under some budget.
    fn limited(&self, counts: Counts) -> Counts {
        let is_limited = |resource| {
            self.settings
                .budgets
                .iter()
                .any(|budget| budget.limit.covers(resource))
        };
        Counts::from_fn(|resource| if is_limited(resource) { counts[resource] } else { 0 })
    }

    fn covers(&mut self, month: u32, cost: Counts) -> bool {
        (self.limited(cost) - self.months.entry(month).or_default().balance).is_zero()
    }

    /// Records a charge, or with `refund` corrects one.
    fn book(&mut self, month: u32, purpose: Purpose, cost: Counts, refund: Counts) {
        if let Some(cached) = &mut self.cached
            && cached.month == month
        {
            cached.committed = cached.committed + cost - refund;
        }
        let taken = self.limited(cost);
        let returned = self.limited(refund);
        let month = self.months.entry(month).or_default();
        month.balance = month.balance + returned - taken;
        month.recent = month.recent + cost - refund;
        let total = month.total(purpose);
        *total = *total + cost - refund;
        self.spent_at = raft_time::monotonic();
    }

    fn try_spend(&mut self, month: u32, purpose: Purpose, cost: Counts) -> bool {
        let is_covered = self.covers(month, cost);
        if is_covered {
            self.book(month, purpose, cost, Counts::default());
        }
        is_covered
    }

    fn move_unreported(&mut self, from: u32, to: u32) {
        let Some(from) = self.months.get_mut(&from) else {
            return;
        };
        let client = from.client - from.reported.0;
        let housekeeping = from.housekeeping - from.reported.1;
        from.client = from.client - client;
        from.housekeeping = from.housekeeping - housekeeping;
        let to = self.months.entry(to).or_default();
        to.client = to.client + client;
        to.housekeeping = to.housekeeping + housekeeping;
    }

    /// A new session starts its totals with what the old one has not reported. The old grants are forfeited. The same
    /// holds for a backend that replaces a removed one under its name.
    fn follow_owner(&mut self, session: SessionId, backend: BackendId) {
        let owner = (session, backend);
        if self.owner.replace(owner).is_some_and(|old| old != owner) {
            self.refused = None;
            for month in self.months.values_mut() {
                *month = Month {
                    client: month.client - month.reported.0,
                    housekeeping: month.housekeeping - month.reported.1,
                    saved: month.saved - month.reported.2,
                    ..Month::default()
                };
            }
        }
    }
}

impl Account {
    pub(super) fn new(name: BackendName, metadata: Arc<OnceLock<Metadata>>) -> Self {
        let state = State {
            settings: Arc::default(),
            current: (0, 0..0),
            months: BTreeMap::new(),
            owner: None,
            spent_at: raft_time::monotonic(),
            flushed_at: Some(raft_time::monotonic()),
            refused: None,
            cached: None,
            extra: None,
        };
        Self {
            name,
            metadata,
            state: Mutex::new(state),
            reporting: AsyncMutex::default(),
        }
    }

    /// The time that selects the billing month: agreed time, once the node has metadata.
    pub(crate) fn now_ms(&self) -> u64 {
        let agreed = self.metadata.get().map(Metadata::agreed_now);
        agreed.unwrap_or_else(|| SystemClock.now()).0
    }

    pub fn name(&self) -> &BackendName {
        &self.name
    }

    pub fn settings(&self) -> Arc<BudgetSettings> {
        Arc::clone(&self.state.lock().settings)
    }

    /// New settings void the grants, which were given under the old limits.
    pub(super) fn configure(&self, settings: &BudgetSettings) {
        let mut state = self.state.lock();
        if state.settings.billing != settings.billing {
            // The trial of a new backend precedes its settings, so it was booked to the calendar month.
            let now = self.now_ms();
            let from = state.settings.billing.month_at(now);
            state.move_unreported(from, settings.billing.month_at(now));
        }
        if *state.settings != *settings {
            (state.settings, state.current, state.flushed_at) = (Arc::new(settings.clone()), (0, 0..0), None);
            state.refused = None;
            state.cached = None;
            state
                .months
                .values_mut()
                .for_each(|month| month.balance = Counts::default());
        }
    }

    /// Whether the budgets seem to cover an ordinary request. A hint for routing: the charge decides.
    pub fn affords(&self, cost: Counts) -> bool {
        let mut state = self.state.lock();
        if state.settings.budgets.is_empty() {
            return true;
        }
        let settings = Arc::clone(&state.settings);
        let months = state.months_at(self.now_ms());
        let uncovered: Vec<_> = months.filter(|month| !state.covers(*month, cost)).collect();
        drop(state);
        uncovered.into_iter().all(|month| match self.seen(month) {
            Ok(Some((_, usage))) => spent(&settings, Budget::ordinary, &usage.committed, &cost)
                .inspect(|budget| self.note_refusal(budget, month))
                .is_none(),
            _ => true,
        })
    }

    /// Whether a budget is too far spent for `cost`. Unlike [`affords`](Self::affords), this notes no refusal.
    pub fn is_spent_for(&self, cost: Counts) -> bool {
        let settings = self.settings();
        if settings.budgets.is_empty() {
            return false;
        }
        let usage = self.cached_usage(&settings, self.now_ms());
        spent(&settings, Budget::ordinary, &usage.committed, &cost).is_some()
    }

    /// An upper bound of what ordinary requests may still spend of each resource this month. Grants count as unspent,
    /// because other nodes may return theirs.
    pub(crate) fn most_left(&self) -> Counts {
        let settings = self.settings();
        let usage = self.this_month().ok().flatten().unwrap_or_default();
        let used = usage.client + usage.housekeeping;
        Counts::from_fn(|resource| {
            let limits = settings.budgets.iter().map(Budget::ordinary);
            limits
                .filter(|limit| limit.covers(resource))
                .map(|limit| limit.max.saturating_sub(limit.used(&used)))
                .min()
                .unwrap_or(u64::MAX)
        })
    }

    /// What a request would leave of the budgets that it draws on. Cheap enough for every read.
    pub(crate) fn left_after(&self, cost: Counts) -> BudgetLeft {
        self.left_of(|limit| limit.used(&cost) > 0, cost)
    }

    /// What a request would leave of all budgets.
    pub(crate) fn left_of_all_after(&self, cost: Counts) -> BudgetLeft {
        self.left_of(|_| true, cost)
    }

    /// Debits `cost` from this node's share for extra requests, if that covers it. The request is charged as usual.
    pub(crate) fn try_spend_extra(&self, cost: Counts) -> bool {
        let settings = self.settings();
        if settings.budgets.is_empty() {
            return true;
        }
        let Some(Ok(nodes)) = self
            .metadata
            .get()
            .map(|metadata| queries::nodes(&metadata.local()))
        else {
            return false;
        };
        let now = self.now_ms();
        self.begin_extra_share(&settings, now);
        let limits = settings.budgets.iter().map(|budget| budget.limit);
        let mut state = self.state.lock();
        let share = state.extra.as_mut();
        share.is_some_and(|share| share.try_spend(limits, nodes.len(), cost, now))
    }

    /// Starts to count this month's extra requests. All earlier usage is assumed to be extra, so this must happen soon
    /// after the start of the process or the month, and not only with the first extra request.
    fn begin_extra_share(&self, settings: &BudgetSettings, now: u64) {
        if settings.budgets.is_empty() {
            return;
        }
        let period = settings.billing.period(settings.billing.month_at(now));
        let has_begun = |state: &State| state.extra.as_ref().is_some_and(|share| share.is_for(&period));
        if has_begun(&self.state.lock()) {
            return;
        }
        let used = self.cached_usage(settings, now).committed;
        let mut state = self.state.lock();
        if !has_begun(&state) {
            state.extra = Some(ExtraShare::new(period, now, used));
        }
    }

    /// Returns a part of what [`try_spend_extra`](Self::try_spend_extra) took at the time `debited_at`.
    pub(crate) fn refund_extra(&self, cost: Counts, debited_at: u64) {
        if let Some(share) = &mut self.state.lock().extra {
            share.refund(cost, debited_at);
        }
    }

    fn left_of(&self, applies: impl Fn(&Limit) -> bool, cost: Counts) -> BudgetLeft {
        let settings = self.settings();
        if settings.budgets.is_empty() {
            return BudgetLeft::UNLIMITED;
        }
        let now = self.now_ms();
        let usage = self.cached_usage(&settings, now);
        let limits = settings.budgets.iter().map(|budget| budget.limit).filter(applies);
        BudgetLeft::of(limits, &(usage.committed + cost), &usage.period, now)
    }

    fn cached_usage(&self, settings: &BudgetSettings, now: u64) -> CachedUsage {
        if let Some(cached) = &self.state.lock().cached
            && cached.read_at.age() < CACHED_FOR
            && cached.period.contains(&now)
        {
            return cached.clone();
        }
        let month = settings.billing.month_at(now);
        // This is only a hint. The charge reports a state that cannot be read.
        let seen = self.seen(month).ok().flatten();
        let cached = CachedUsage {
            read_at: raft_time::monotonic(),
            month,
            period: settings.billing.period(month),
            committed: seen.map(|(_, usage)| usage.committed).unwrap_or_default(),
        };
        self.state.lock().cached = Some(cached.clone());
        cached
    }

    /// Counts a request that the read cache has made unnecessary.
    pub(crate) fn note_saved(&self, cost: Counts) {
        let mut state = self.state.lock();
        let month = *state.months_at(self.now_ms()).end();
        let month = state.months.entry(month).or_default();
        month.saved = month.saved + cost;
    }

    fn note_refusal(&self, budget: &Budget, month: u32) {
        self.state.lock().refused = Some(LastRefusal {
            budget: budget.name.clone(),
            month,
            at: raft_time::monotonic(),
        });
    }

    /// The budget that has turned a request away within `time`, unless its month has ended by `now_ms`.
    pub(crate) fn refused_within(&self, time: Duration, now_ms: u64) -> Option<String> {
        let refused = self.state.lock().refused.clone()?;
        let is_current = refused.at.age() < time && refused.month >= self.settings().billing.month_at(now_ms);
        is_current.then_some(refused.budget)
    }

    /// Whether housekeeping stays within `share` of every budget with `cost` added.
    pub(crate) fn is_within_share(&self, cost: Counts, share: f64) -> bool {
        let settings = self.settings();
        let of_share = |budget: &Budget| Limit {
            max: (budget.limit.max as f64 * share) as u64,
            ..budget.limit
        };
        settings.budgets.is_empty()
            || matches!(self.this_month(), Ok(Some(usage)) if spent(&settings, of_share, &usage.housekeeping, &cost).is_none())
    }

    /// The usage of the current month; see `seen`.
    pub fn this_month(&self) -> Result<Option<UsageRecord>, Fault> {
        let month = self.settings().billing.month_at(self.now_ms());
        Ok(self.seen(month)?.map(|(_, usage)| usage))
    }

    /// The usage row as it would be if this node reported now and returned its grant. `None` if the backend has no
    /// record.
    fn seen(&self, month: u32) -> Result<Option<(BackendId, UsageRecord)>, Fault> {
        let Some(metadata) = self.metadata.get() else {
            return Ok(None);
        };
        let view = metadata.local();
        let session = metadata.session().id();
        let Some((backend, _)) = queries::backend_by_name(&view, &self.name)? else {
            return Ok(None);
        };
        let mut usage = queries::backend_usage(&view, backend, month)?;
        let grant = queries::grant(&view, session, backend, month)?;
        let mut state = self.state.lock();
        state.follow_owner(session, backend);
        let own = state.months.get(&month).map(|own| (own.client, own.housekeeping));
        let (client, housekeeping) = own.unwrap_or((grant.client, grant.housekeeping));
        usage.client = usage.client - grant.client + client;
        usage.housekeeping = usage.housekeeping - grant.housekeeping + housekeeping;
        usage.committed = usage.committed - grant.granted + client + housekeeping;
        Ok(Some((backend, usage)))
    }

    /// The fraction of the fullest budget that is committed.
    pub(crate) fn fullness(&self) -> Result<f64, Fault> {
        let settings = self.settings();
        if settings.budgets.is_empty() {
            return Ok(0.0);
        }
        let committed = self.this_month()?.unwrap_or_default().committed;
        let fractions = settings
            .budgets
            .iter()
            .map(|Budget { limit, .. }| limit.used(&committed) as f64 / limit.max as f64);
        Ok(fractions.fold(0.0, f64::max))
    }

    /// Reports if `interval` has passed, or if other nodes may need this node's idle grant. A busy node gets a new
    /// grant unless `interval` is zero.
    pub(crate) async fn flush(&self, metadata: &Metadata, interval: Duration) -> Result<(), ReportError> {
        let is_scarce = self.fullness()? >= SCARCE;
        self.begin_extra_share(&self.settings(), self.now_ms());
        let has_new_settings;
        let (mut months, renews) = {
            let mut state = self.state.lock();
            has_new_settings = state.flushed_at.is_none();
            let is_idle = state.spent_at.age() >= IDLE;
            if state.flushed_at.is_some_and(|at| at.age() < interval) && !(is_scarce && is_idle) {
                return Ok(());
            }
            state.flushed_at = Some(raft_time::monotonic());
            // A long download may still correct last month's totals.
            let oldest = state.months_at(self.now_ms()).start().saturating_sub(1);
            state
                .months
                .retain(|month, own| *month >= oldest || !own.is_settled());
            let unsettled = state.months.iter().filter(|(_, own)| !own.is_settled());
            (
                unsettled.map(|(month, _)| *month).collect::<Vec<_>>(),
                !is_idle && !interval.is_zero(),
            )
        };
        if (has_new_settings || self.settings().price.is_some())
            && let Some(month) = self.month_with_stale_bill(metadata)?
            && !months.contains(&month)
        {
            months.push(month);
        }
        for month in months {
            let mut serial = self.reporting.lock().await;
            let Some((backend, _)) = self.seen(month)? else {
                continue;
            };
            let recent = std::mem::take(&mut self.state.lock().months.entry(month).or_default().recent);
            let wish = if renews { recent } else { Counts::default() };
            let ask = Ask {
                backend,
                month,
                need: Counts::default(),
                wish,
                limit: Budget::ordinary,
            };
            self.report(metadata, &mut serial, ask).await?;
        }
        Ok(())
    }

    /// The current month, if it needs a report even without traffic.
    fn month_with_stale_bill(&self, metadata: &Metadata) -> Result<Option<u32>, Fault> {
        if !queries::has_feature(&metadata.local(), Feature::Bills)? {
            return Ok(None);
        }
        let settings = self.settings();
        let now = self.now_ms();
        let month = settings.billing.month_at(now);
        let seen = self.seen(month)?;
        let is_stale =
            seen.is_some_and(|(_, usage)| super::bill::is_stale(usage.bill.as_ref(), &settings, now));
        Ok(is_stale.then_some(month))
    }

    /// Returns the balance, reports the totals and takes the new grant.
    async fn report(&self, metadata: &Metadata, serial: &mut u64, ask: Ask) -> Result<(), ReportError> {
        let Ask {
            backend,
            month,
            need,
            wish,
            limit,
        } = ask;
        *serial += 1;
        let has_bills = queries::has_feature(&metadata.local(), Feature::Bills)?;
        let (session, settings);
        let command = {
            let mut state = self.state.lock();
            (session, settings) = (metadata.session(), Arc::clone(&state.settings));
            state.follow_owner(session.id(), backend);
            let need = state.limited(need);
            let wish = state.limited(wish);
            let own = state.months.entry(month).or_default();
            (own.balance, own.has_grant) = (Counts::default(), true);
            let limits = settings.budgets.iter().map(limit).collect();
            ReportUsage {
                backend,
                month,
                serial: *serial,
                client: own.client,
                housekeeping: own.housekeeping,
                saved: Some(own.saved).filter(|saved| !saved.is_zero()),
                need,
                wish,
                limits,
                terms: has_bills.then(|| settings.terms(month)),
            }
        };
        let reported = (
            command.client,
            command.housekeeping,
            command.saved.unwrap_or_default(),
        );
        let granted = match session.submit(Command::ReportUsage(Box::new(command))).await? {
            Outcome::Granted(granted) => *granted,
            outcome => return Err(ReportError::Unexpected(Box::new(outcome))),
        };
        let mut state = self.state.lock();
        let is_valid = Arc::ptr_eq(&state.settings, &settings);
        if state.owner == Some((session.id(), backend)) {
            let own = state.months.entry(month).or_default();
            (own.reported, own.has_grant) = (reported, !granted.is_zero());
            if is_valid {
                own.balance = own.balance + granted;
            }
        }
        Ok(())
    }

    /// Gets a grant for a request that the balance does not cover, and charges it.
    async fn spend_slowly(&self, month: u32, purpose: Purpose, cost: Counts) -> Result<(), Refusal> {
        let mut serial = self.reporting.lock().await;
        while !self.state.lock().try_spend(month, purpose, cost) {
            let seen = self
                .seen(month)
                .map_err(|fault| Refusal::NoGrant(chain(&fault)))?;
            let (Some(metadata), Some((backend, usage))) = (self.metadata.get(), seen) else {
                // The identity check that precedes the backend's record. It is reported once the record exists.
                self.state.lock().book(month, purpose, cost, Counts::default());
                return Ok(());
            };
            // Deciding on the local state first keeps refused requests out of the log.
            let settings = self.settings();
            let whole = |budget: &Budget| budget.limit;
            let wish = self.state.lock().months.entry(month).or_default().wish(cost);
            let mut ask = Ask {
                backend,
                month,
                need: cost,
                wish,
                limit: Budget::ordinary,
            };
            if let Some(budget) = spent(&settings, Budget::ordinary, &usage.committed, &cost) {
                if purpose != Purpose::Essential || spent(&settings, whole, &usage.committed, &cost).is_some()
                {
                    self.note_refusal(budget, month);
                    return Err(Refusal::Spent(budget.name.clone()));
                }
                (ask.wish, ask.limit) = (Counts::default(), whole);
            }
            // If another node was faster, the next round sees that in the local state.
            let report = self.report(metadata, &mut serial, ask).await;
            report.map_err(|error| Refusal::NoGrant(chain(&error)))?;
        }
        Ok(())
    }
}

/// What a report asks for.
struct Ask {
    backend: BackendId,
    month: u32,
    need: Counts,
    wish: Counts,
    limit: fn(&Budget) -> Limit,
}

/// The first budget that does not admit `cost`.
fn spent<'a>(
    settings: &'a BudgetSettings,
    limit: impl Fn(&Budget) -> Limit,
    used: &Counts,
    cost: &Counts,
) -> Option<&'a Budget> {
    settings
        .budgets
        .iter()
        .find(|budget| !limit(budget).admits(used, cost))
}

impl Meter for Account {
    fn charge(&self, cost: Counts, purpose: Purpose) -> BoxFuture<'_, Result<Months, Refusal>> {
        Box::pin(async move {
            let months = self.state.lock().months_at(self.now_ms());
            for month in months.clone() {
                if !self.state.lock().try_spend(month, purpose, cost)
                    && let Err(refusal) = Box::pin(self.spend_slowly(month, purpose, cost)).await
                {
                    self.correct(*months.start()..=month - 1, purpose, cost, Counts::default());
                    return Err(refusal);
                }
            }
            Ok(months)
        })
    }

    fn correct(&self, months: Months, purpose: Purpose, charged: Counts, actual: Counts) {
        let mut state = self.state.lock();
        months.for_each(|month| state.book(month, purpose, actual, charged));
    }
}
