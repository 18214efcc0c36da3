//! Gives scrubbing and the read-back of backups half of `housekeeping.share` each, whatever other work has spent. One
//! row in `jobs` for each backend with a budget holds the month's spending.

use std::collections::BTreeMap;

use prost::Message;
use raft_machine::{Fault, ReadTables, job_rows};
use raft_types::records::{Counts, Limit, Resource};
use raft_types::rules::JobRow;
use raft_types::{BackendId, Command};

use crate::replicas::Backends;

#[derive(Clone, PartialEq, Eq, Message)]
struct Spending {
    #[prost(uint32, tag = "1")]
    month: u32,
    #[prost(btree_map = "uint32, uint64", tag = "2")]
    by_resource: BTreeMap<u32, u64>,
}

impl Spending {
    fn counts(&self) -> Counts {
        Counts::from_fn(|resource| self.by_resource.get(&(resource as u32)).copied().unwrap_or(0))
    }

    fn add_cost(&mut self, cost: Counts) {
        for resource in Resource::ALL.iter().filter(|resource| cost[**resource] > 0) {
            *self.by_resource.entry(*resource as u32).or_default() += cost[*resource];
        }
    }
}

/// One job's part of the budgets.
#[derive(Debug)]
pub struct Allowance {
    name: &'static str,
    unsaved: BTreeMap<BackendId, Spending>,
}

impl Allowance {
    /// A job's part of `housekeeping.share`.
    pub const PART: f64 = 0.5;

    pub fn new(name: &'static str) -> Self {
        Self {
            name,
            unsaved: BTreeMap::new(),
        }
    }

    /// Charges `cost`, unless that exceeds a budget or takes the job over `part` of `housekeeping.share`.
    pub fn try_spend(
        &mut self,
        backends: &Backends,
        tables: &impl ReadTables,
        backend: BackendId,
        cost: Counts,
        part: f64,
    ) -> Result<bool, Fault> {
        let Some(account) = backends.account(backend).filter(|account| account.affords(cost)) else {
            return Ok(false);
        };
        let settings = account.settings();
        if settings
            .budgets
            .iter()
            .all(|budget| budget.limit.used(&cost) == 0)
        {
            return Ok(true);
        }
        let mut spending = match self.unsaved.get(&backend) {
            Some(spending) => spending.clone(),
            None => job_rows::read(tables, self.row(backend), Spending::decode)?.unwrap_or_default(),
        };
        let month = settings.billing.month_at(account.now_ms());
        if spending.month != month {
            spending.month = month;
            spending.by_resource.clear();
        }
        let share = part * backends.policy().maintenance.housekeeping_share;
        let fits = settings.budgets.iter().all(|budget| {
            let limit = Limit {
                max: (budget.limit.max as f64 * share) as u64,
                ..budget.limit
            };
            limit.admits(&spending.counts(), &cost)
        });
        if fits {
            spending.add_cost(cost);
            self.unsaved.insert(backend, spending);
        }
        Ok(fits)
    }

    /// The commands that save the spending since the last call.
    pub fn take_commands(&mut self, tables: &impl ReadTables) -> Result<Vec<Command>, Fault> {
        let mut commands = Vec::new();
        for (backend, spending) in std::mem::take(&mut self.unsaved) {
            commands.push(job_rows::replace(
                tables,
                self.row(backend),
                spending.encode_to_vec(),
            )?);
        }
        Ok(commands)
    }

    fn row(&self, backend: BackendId) -> JobRow<'static> {
        JobRow::Spending(self.name, backend)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_bytes_are_pinned() {
        let value = Spending {
            month: 1,
            by_resource: BTreeMap::from([(2, 3)]),
        };
        assert_eq!(value.encode_to_vec(), [8, 1, 18, 4, 8, 2, 16, 3]);
    }
}
