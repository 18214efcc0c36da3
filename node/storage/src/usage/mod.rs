//! Usage counters and monthly budgets.
//!
//! A node counts in memory and reports to the Raft log at intervals. Under a budget it spends only from a grant that
//! the log has given it, so the nodes together cannot exceed the budget (ADR 40).

mod account;
mod activity;
mod bill;
mod clients;
mod extra_share;
mod left;
mod refused_reads;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use node_common::BudgetSettings;
use parking_lot::{Mutex, RwLock};
use raft::ExecuteError;
use raft_machine::{Fault, queries};
use raft_types::{BackendName, Feature, Outcome};

pub use account::Account;
pub use clients::{ClientUsage, subject_id};
pub(crate) use left::BudgetLeft;
pub use left::before_last_quarter;

use crate::metadata::Metadata;

/// Why usage was not reported. It stays counted for the next report.
#[derive(Debug, thiserror::Error)]
pub enum ReportError {
    #[error(transparent)]
    Fault(#[from] Fault),
    #[error(transparent)]
    Execute(#[from] ExecuteError),
    #[error("the usage report had the unexpected outcome {}", .0.variant_name())]
    Unexpected(Box<Outcome>),
}

/// The usage that this node counts.
#[derive(Debug, Default)]
pub struct Usage {
    /// Unset until the node has joined its cluster. Earlier requests are counted too.
    metadata: Arc<OnceLock<Metadata>>,
    accounts: RwLock<BTreeMap<BackendName, Arc<Account>>>,
    refused_read: Mutex<Option<refused_reads::RefusedRead>>,
    pub clients: Arc<ClientUsage>,
}

impl Usage {
    pub fn connect(&self, metadata: &Metadata) {
        self.metadata.get_or_init(|| metadata.clone());
    }

    pub fn account(&self, backend: &BackendName) -> Arc<Account> {
        if let Some(account) = self.accounts.read().get(backend) {
            return Arc::clone(account);
        }
        let new = || Arc::new(Account::new(backend.clone(), Arc::clone(&self.metadata)));
        Arc::clone(self.accounts.write().entry(backend.clone()).or_insert_with(new))
    }

    pub(crate) fn accounts(&self) -> Vec<Arc<Account>> {
        self.accounts.read().values().cloned().collect()
    }

    pub(crate) fn configure(&self, settings: &BTreeMap<BackendName, BudgetSettings>) {
        for account in self.accounts() {
            if !settings.contains_key(account.name()) {
                account.configure(&BudgetSettings::default());
            }
        }
        for (backend, settings) in settings {
            self.account(backend).configure(settings);
        }
    }

    /// The metadata, if it can record usage.
    pub(crate) fn ledger(&self) -> Result<Option<&Metadata>, Fault> {
        let Some(metadata) = self.metadata.get() else {
            return Ok(None);
        };
        Ok(queries::has_feature(&metadata.local(), Feature::Budgets)?.then_some(metadata))
    }

    /// Reports everything now and returns all grants.
    pub async fn flush(&self) -> Result<(), ReportError> {
        let Some(metadata) = self.ledger()? else {
            return Ok(());
        };
        for account in self.accounts() {
            account.flush(metadata, Duration::ZERO).await?;
        }
        self.clients.flush(metadata).await
    }
}
