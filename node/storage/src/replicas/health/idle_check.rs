//! Reads the identity of a provider that has had no request for a while, because it can die unnoticed.
//!
//! `status` starts a check, and so does the leader if alerts are set up. A failed check opens the circuit, which makes the other nodes probe too.

use std::sync::Arc;
use std::time::Duration;

use node_backend::Operation;
use node_backend::identity::Verdict;
use node_backend::meter::cost;
use node_backend::s3::ProviderResponse;
use node_common::{Budget, chain};
use raft_types::BackendId;
use raft_types::records::Counts;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::replicas::attached::{AttachedBackend, Backends};

/// Callers wait for a check until it is this old. It then continues without them.
const PATIENCE: Duration = Duration::from_secs(5);
/// All nodes' checks together spend at most one part in this many of a budget.
const BUDGET_PART: u64 = 200;
const LONGEST_MONTH: Duration = Duration::from_hours(31 * 24);
/// An upper bound on the size of an identity object.
const IDENTITY_BYTES: u64 = 1024;

/// What a node knows about a provider that is not known to be down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// It has responded lately, or its failure is reported elsewhere.
    Known,
    /// Its last check failed for this reason, and no request has succeeded since.
    Failed(String),
    /// Its last successful request is this old.
    Unchecked(Duration),
}

/// A provider's running or latest check, shared by all callers.
#[derive(Clone, Debug)]
pub(crate) struct IdleCheck {
    began: Instant,
    result: watch::Receiver<Option<CheckResult>>,
}

#[derive(Clone, Debug)]
struct CheckResult {
    ended: Instant,
    fault: Option<String>,
}

impl IdleCheck {
    fn start(provider: Arc<AttachedBackend>) -> Self {
        let began = Instant::now();
        let (sender, result) = watch::channel(None);
        tokio::spawn(async move {
            let fault = match provider.check_identity().await {
                Ok(Verdict::Ours) => None,
                Ok(verdict) => Some(verdict.to_string()),
                // The request was never sent.
                Err(error) if error.budget_refusal().is_some() || error.is_from_local_queue() => None,
                Err(error) => {
                    provider.circuit.trip();
                    let response = ProviderResponse::of(&error);
                    Some(response.map_or_else(|| chain(&error), |response| response.to_string()))
                }
            };
            let ended = Instant::now();
            sender.send_replace(Some(CheckResult { ended, fault }));
        });
        Self { began, result }
    }

    fn is_running(&self) -> bool {
        self.result.borrow().is_none()
    }

    async fn wait(mut self) {
        // `fault` reports a timeout.
        let _ = timeout_at(self.began + PATIENCE, self.result.wait_for(Option::is_some)).await;
    }

    /// `None` if a request has succeeded since.
    fn fault(&self, succeeded_at: Instant) -> Option<String> {
        match &*self.result.borrow() {
            Some(result) => result.fault.clone().filter(|_| succeeded_at <= result.ended),
            None => (succeeded_at <= self.began && self.began.elapsed() >= PATIENCE)
                .then(|| format!("no response within {} s", PATIENCE.as_secs())),
        }
    }
}

fn check_cost() -> Counts {
    cost(Operation::Get, IDENTITY_BYTES)
}

/// The shortest time between two checks by one of `nodes` nodes, if all checks may spend one `part` in so many of each
/// budget. `None` if a budget is too small for any.
pub(super) fn shortest_interval(
    budgets: &[Budget],
    check: Counts,
    part: u64,
    nodes: usize,
) -> Option<Duration> {
    let mut interval = Duration::ZERO;
    for Budget { limit, .. } in budgets {
        let each = limit.used(&check).saturating_mul(nodes.max(1) as u64);
        if let Some(checks) = (limit.max / part).checked_div(each) {
            let checks = u32::try_from(checks).unwrap_or(u32::MAX);
            interval = interval.max(LONGEST_MONTH.checked_div(checks)?);
        }
    }
    Some(interval)
}

impl Backends {
    /// Checks a provider that has been idle for `idle_after`, if its budgets allow that on each of `nodes` nodes.
    ///
    /// One whose last request failed is checked at once: routing avoids it, so its circuit may not open for long.
    pub async fn check_if_idle(&self, id: BackendId, idle_after: Duration, nodes: usize) {
        let Some(provider) = self.get(id) else { return };
        let account = self.usage().account(provider.backend.name());
        let is_idle = provider.circuit.succeeded_at().elapsed() >= idle_after;
        let is_wanted = self.is_usable(id) && (is_idle || provider.circuit.has_failed());
        let interval = shortest_interval(&account.settings().budgets, check_cost(), BUDGET_PART, nodes)
            .filter(|_| is_wanted && !account.is_spent_for(check_cost()));
        let check = {
            let mut latest = provider.idle_check.lock();
            let is_due = interval.is_some_and(|interval| {
                latest
                    .as_ref()
                    .is_none_or(|last| !last.is_running() && last.began.elapsed() >= interval.max(idle_after))
            });
            if is_due {
                *latest = Some(IdleCheck::start(Arc::clone(&provider)));
            }
            latest.clone()
        };
        if let Some(check) = check {
            check.wait().await;
        }
    }

    /// Sends no request. A success counts for `idle_after`.
    pub fn liveness(&self, id: BackendId, idle_after: Duration) -> Liveness {
        let Some(provider) = self.get(id) else {
            return Liveness::Known;
        };
        let succeeded_at = provider.circuit.succeeded_at();
        let latest = provider.idle_check.lock().clone();
        let fault = latest.and_then(|check| check.fault(succeeded_at));
        match fault.or_else(|| self.fault_behind_budget(&provider)) {
            Some(fault) => Liveness::Failed(fault),
            None if self.is_usable(id) && succeeded_at.elapsed() >= idle_after => {
                Liveness::Unchecked(succeeded_at.elapsed())
            }
            None => Liveness::Known,
        }
    }

    /// The time since a provider's last successful request. `None` for any other backend.
    pub fn provider_silence(&self, id: BackendId) -> Option<Duration> {
        let provider = self.get(id).filter(|attached| self.is_provider(attached))?;
        Some(provider.circuit.succeeded_at().elapsed())
    }

    /// A spent budget prevents the requests that would open the circuit of a provider whose check has failed.
    fn fault_behind_budget(&self, provider: &AttachedBackend) -> Option<String> {
        let failed_at = provider.provider.lock().check_failed_at?;
        let account = self.usage().account(provider.backend.name());
        let is_hidden = failed_at > provider.circuit.succeeded_at()
            && self.is_usable(provider.id)
            && account.is_spent_for(check_cost());
        is_hidden.then(|| "the last one before its budget was spent".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use node_backend::ErrorKind;
    use node_backend::fault::{Fault, KeyFilter, Rule, When};
    use node_backend::meter::{Meter, Purpose};
    use raft_types::records::{Limit, Resource};

    use super::*;
    use crate::testing::World;

    const HOUR: Duration = Duration::from_hours(1);

    fn budget(resources: &[Resource], max: u64) -> Budget {
        Budget {
            name: "test".to_owned(),
            limit: Limit::new(resources.iter().copied(), max),
        }
    }

    #[test]
    fn checks_spend_half_a_percent_of_the_tightest_budget() {
        let requests = |max| budget(&Resource::REQUESTS, max);
        for (budgets, nodes, expected) in [
            (vec![], 3, Some(Duration::ZERO)),
            (vec![budget(&[Resource::Put], 1)], 3, Some(Duration::ZERO)),
            (vec![requests(200 * 744)], 1, Some(HOUR)),
            (vec![requests(200 * 744), requests(1 << 40)], 3, Some(HOUR * 3)),
            (vec![budget(&[Resource::Egress], 200 * 744 * 1024)], 1, Some(HOUR)),
            (vec![requests(500)], 3, None),
        ] {
            let interval = shortest_interval(&budgets, check_cost(), BUDGET_PART, nodes);
            assert_eq!(interval, expected, "{budgets:?}");
        }
    }

    #[tokio::test]
    async fn a_provider_that_died_while_idle_fails_until_it_responds() {
        let world = World::new().await;
        world.change_policy(|policy| policy.breaker.enabled = true);
        let id = world.backends[0].id;
        world.backends[0].script.add(Rule {
            operation: None,
            key: KeyFilter::Any,
            when: When::Always,
            fault: Fault::FailBefore(|| ErrorKind::Unavailable),
        });
        world.attached.check_if_idle(id, HOUR, 1).await;
        assert_eq!(world.attached.liveness(id, HOUR), Liveness::Known);

        world.attached.check_if_idle(id, Duration::ZERO, 1).await;
        assert!(matches!(world.attached.liveness(id, HOUR), Liveness::Failed(_)));
        assert!(!world.attached.is_usable(id));

        world.bring_up(0).await;
        assert_eq!(world.attached.liveness(id, HOUR), Liveness::Known);
        world.shutdown().await;
    }

    #[tokio::test]
    async fn a_provider_is_checked_after_one_failed_request() {
        let world = World::new().await;
        world.change_policy(|policy| policy.breaker.enabled = true);
        let id = world.backends[0].id;
        let down = Fault::FailBefore(|| ErrorKind::Unavailable);
        world.backends[0].script.on(Operation::Get, When::Always, down);
        let provider = world.attached.get(id).unwrap();
        provider.check_identity().await.unwrap_err();
        assert!(world.attached.is_usable(id));

        world.attached.check_if_idle(id, HOUR, 1).await;
        assert!(!world.attached.is_usable(id));
        world.shutdown().await;
    }

    #[tokio::test]
    async fn a_spent_budget_does_not_hide_a_failed_check() {
        for is_dead in [false, true] {
            let world = World::new().await;
            let id = world.backends[0].id;
            let provider = world.attached.get(id).unwrap();
            let script = &world.backends[0].script;
            let down = Fault::FailBefore(|| ErrorKind::Unavailable);
            let rule = script.on(Operation::Get, When::Always, down);
            provider.check_identity().await.unwrap_err();
            if !is_dead {
                script.end(rule);
                provider.check_identity().await.unwrap();
            }
            world.change_policy(|policy| {
                let name = policy.backends[0].name.clone();
                policy.budgets.entry(name).or_default().budgets = vec![budget(&[Resource::Get], 0)];
            });
            assert!(provider.check_identity().await.unwrap_err().is_over_budget());
            let liveness = world.attached.liveness(id, HOUR);
            assert_eq!(matches!(liveness, Liveness::Failed(_)), is_dead, "{liveness:?}");
            world.shutdown().await;
        }
    }

    #[tokio::test]
    async fn polling_checks_once_and_never_from_the_reserve() {
        for (is_spent, expected) in [(false, 1), (true, 0)] {
            let world = World::new().await;
            let id = world.backends[0].id;
            let name = world.attached.policy().backends[0].name.clone();
            world.change_policy(|policy| {
                let settings = policy.budgets.entry(name.clone()).or_default();
                settings.budgets = vec![budget(&[Resource::Get], 1000)];
            });
            let account = world.attached.usage().account(&name);
            let read = || account.charge(cost(Operation::Get, 0), Purpose::Client);
            while is_spent && read().await.is_ok() {}
            let gets = || account.this_month().unwrap().unwrap().housekeeping.get;
            let before = gets();
            for _ in 0..10 {
                world.attached.check_if_idle(id, Duration::ZERO, 1).await;
            }
            assert_eq!(gets() - before, expected);
            let liveness = world.attached.liveness(id, Duration::ZERO);
            assert!(matches!(liveness, Liveness::Unchecked(_)), "{liveness:?}");
            world.shutdown().await;
        }
    }
}
