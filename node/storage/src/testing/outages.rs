//! Backend outages and recoveries, and a world's policy.

use std::time::Duration;

use node_backend::ErrorKind;
use node_backend::breaker::BreakerSettings;
use node_backend::fault::{Fault, KeyFilter, Rule, When};
use node_common::{Budget, Price, ReplicationSettings};
use raft_types::records::{Counts, Limit, Resource};

use super::{Options, World};
use crate::replicas::{ListedBackend, StoragePolicy};

impl Options {
    /// Nothing in it depends on time: the breaker is off, so that backends are used in their order, and once it is on
    /// it forgets nothing while a test lasts.
    pub(super) fn policy(&self, backends: Vec<ListedBackend>) -> StoragePolicy {
        let factor = self.copies as u32;
        StoragePolicy {
            replication: ReplicationSettings {
                factor,
                write_copies: self.write_copies.unwrap_or(factor),
                ..ReplicationSettings::default()
            },
            breaker: BreakerSettings {
                enabled: false,
                open_timeout: Duration::from_secs(60 * 60),
                ..BreakerSettings::default()
            },
            backends,
            ..StoragePolicy::default()
        }
    }
}

impl World {
    /// Changes the settings, as a reload does.
    pub fn change_policy(&self, change: impl FnOnce(&mut StoragePolicy)) {
        let mut policy = StoragePolicy::clone(&self.attached.policy());
        change(&mut policy);
        self.attached.set_policy(policy);
    }

    /// Gives the backend with this index a monthly budget for reads.
    pub fn limit_egress(&self, backend: usize, bytes: u64) {
        let budget = Budget {
            name: "egress".to_owned(),
            limit: Limit::new([Resource::Egress], bytes),
        };
        self.change_policy(|policy| {
            let name = policy.backends[backend].name.clone();
            policy.budgets.entry(name).or_default().budgets = vec![budget];
        });
    }

    /// Makes every backend a provider whose downloads have a price.
    pub fn price_egress(&self) {
        let price = Price {
            egress_gb: 0.09,
            ..Price::default()
        };
        self.change_policy(|policy| {
            for listed in &mut policy.backends {
                listed.is_provider = true;
                policy.budgets.entry(listed.name.clone()).or_default().price = Some(price);
            }
        });
    }

    /// Makes every backend a provider, and turns on the chunk store.
    pub fn cache_chunks(&self) {
        self.price_egress();
        self.chunks.reset(64 << 20);
    }

    /// The gets and bytes that clients have been charged at all backends.
    pub fn client_downloads(&self) -> (u64, u64) {
        let accounts = self.attached.usage().accounts();
        let months = accounts
            .iter()
            .filter_map(|account| account.this_month().unwrap());
        let sum = months.fold(Counts::default(), |sum, month| sum + month.client);
        (sum.get, sum.egress)
    }

    /// Lets every request to a backend fail, and its circuit open.
    pub async fn take_down(&self, backend: usize) {
        self.change_policy(|policy| policy.breaker.enabled = true);
        let backend = &self.backends[backend];
        backend.script.add(Rule {
            operation: None,
            key: KeyFilter::Any,
            when: When::Always,
            fault: Fault::FailBefore(|| ErrorKind::Unavailable),
        });
        let attached = self.attached.get(backend.id).unwrap();
        for _ in 0..self.attached.policy().breaker.failure_threshold {
            attached.check_identity().await.unwrap_err();
        }
        assert!(!self.attached.is_usable(backend.id));
    }

    /// Ends the faults of a backend, and lets its circuit close.
    pub async fn bring_up(&self, backend: usize) {
        let backend = &self.backends[backend];
        backend.script.end_all();
        self.attached
            .get(backend.id)
            .unwrap()
            .check_identity()
            .await
            .unwrap();
        assert!(self.attached.is_usable(backend.id));
    }
}
