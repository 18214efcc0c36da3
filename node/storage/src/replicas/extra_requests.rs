//! The one rule for requests that only buy time: parallel ranges, read-ahead, cut PUTs and hedged puts (ADR 77).
//!
//! Such a request goes only to a provider, only while none of its budgets is tight, and only within a small share of
//! each budget. Its memory is spare body memory, which the caller takes without waiting. A refusal is never an error:
//! the caller reports it (`refusals`), and continues with one request at a time.
//!
//! The bytes of ranges and blocks are debited when their get starts, and refunded as the client takes them. So the share
//! pays only for bytes that were fetched in vain, and covers those in flight even if every client disconnects.

mod refusals;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use node_common::names;
use parking_lot::Mutex;
use raft_types::BackendId;
use raft_types::records::{Counts, Resource};
use tokio::time::Instant;

use self::refusals::ExtraStops;
pub(crate) use self::refusals::{ExtraKind, ExtraRefusal};
use super::Backends;
use crate::usage::Account;

const MIB: u64 = 1 << 20;

/// The sizes in which transfers to providers are divided, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ExtraSizes {
    /// One of the parallel ranges of a long read.
    pub(crate) range: u64,
    /// One block that is read ahead of successive range requests.
    pub(crate) read_ahead_block: u64,
    /// The first get of an open-ended range, where egress is limited or priced.
    pub(crate) first_step: u64,
    /// A longer body is cut into blobs that are sent in parallel.
    pub(crate) cut_above: u64,
    /// The longest body that is cut. Clients nearly always send longer ones in parts.
    pub(crate) cut_up_to: u64,
    /// The longest blob of a cut body.
    pub(crate) cut_blob: u64,
}

impl Default for ExtraSizes {
    fn default() -> Self {
        Self {
            range: 4 * MIB,
            read_ahead_block: MIB,
            first_step: MIB,
            cut_above: 16 * MIB,
            cut_up_to: 128 * MIB,
            cut_blob: 8 * MIB,
        }
    }
}

/// This node's settings for extra requests, and the reasons for which it refuses them.
#[derive(Debug, Default)]
pub(crate) struct ExtraRequests {
    is_off: AtomicBool,
    sizes: Mutex<ExtraSizes>,
    backend_timeout: Mutex<Option<Duration>>,
    cutting_resumes_at: Mutex<Option<Instant>>,
    stops: ExtraStops,
}

impl ExtraRequests {
    pub(crate) fn sizes(&self) -> ExtraSizes {
        *self.sizes.lock()
    }

    pub(crate) fn backend_timeout(&self) -> Option<Duration> {
        *self.backend_timeout.lock()
    }

    pub(crate) fn pause_cutting(&self, time: Duration) {
        *self.cutting_resumes_at.lock() = Some(Instant::now() + time);
    }

    pub(crate) fn is_cutting_paused(&self) -> bool {
        self.cutting_resumes_at
            .lock()
            .is_some_and(|at| Instant::now() < at)
    }

    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn set_sizes(&self, sizes: ExtraSizes) {
        *self.sizes.lock() = sizes;
    }
}

/// A debit from the share for extra requests. Whatever has not been refunded when it is dropped stays spent.
pub(crate) struct ExtraDebit {
    account: Arc<Account>,
    debited_at: u64,
    unrefunded: Mutex<Counts>,
}

impl ExtraDebit {
    /// Refunds what a client's own request would have cost, up to the amount of the debit.
    pub(crate) fn refund(&self, cost: Counts) {
        let mut unrefunded = self.unrefunded.lock();
        let refund = Counts::from_fn(|resource| cost[resource].min(unrefunded[resource]));
        *unrefunded = *unrefunded - refund;
        self.account.refund_extra(refund, self.debited_at);
    }

    /// Refunds `bytes` of egress, but no request.
    pub(crate) fn refund_bytes(&self, bytes: u64) {
        self.refund(Counts {
            egress: bytes,
            ..Counts::default()
        });
    }
}

impl Drop for ExtraDebit {
    fn drop(&mut self) {
        let unread = self.unrefunded.get_mut().egress;
        if unread > 0 {
            metrics::counter!(names::EXTRA_UNREAD).increment(unread);
        }
    }
}

impl Backends {
    pub(crate) fn extra_requests(&self) -> &ExtraRequests {
        &self.extra_requests
    }

    /// Applies `server.extra_requests`.
    pub fn set_extra_requests(&self, is_on: bool) {
        self.extra_requests.is_off.store(!is_on, Ordering::Relaxed);
    }

    pub(crate) fn has_extra_requests(&self) -> bool {
        !self.extra_requests.is_off.load(Ordering::Relaxed)
    }

    /// Records the `server.backend_timeout` of the adapters, which the blobs of a cut body must stay well within.
    pub fn set_backend_timeout(&self, timeout: Duration) {
        *self.extra_requests.backend_timeout.lock() = Some(timeout);
    }

    /// Lets small objects take the paths of large ones. `unit` replaces one MiB in the default sizes.
    #[cfg(any(test, feature = "testing"))]
    pub fn scale_extra_sizes(&self, unit: u64) {
        let default = ExtraSizes::default();
        let scaled = |size: u64| size / MIB * unit;
        self.extra_requests.set_sizes(ExtraSizes {
            range: scaled(default.range),
            read_ahead_block: scaled(default.read_ahead_block),
            first_step: scaled(default.first_step),
            cut_above: scaled(default.cut_above),
            cut_up_to: scaled(default.cut_up_to),
            cut_blob: scaled(default.cut_blob),
        });
    }

    /// Whether the backend may get extra requests at all. Spends nothing.
    pub(crate) fn allows_extra(&self, id: BackendId) -> bool {
        self.check_extra(id).is_ok()
    }

    /// Like [`allows_extra`](Self::allows_extra), with the reason.
    pub(crate) fn check_extra(&self, id: BackendId) -> Result<(), ExtraRefusal> {
        self.account_for_extra(id, Counts::default()).map(drop)
    }

    /// Whether one extra request may be sent now. If so, `cost` is debited from the share of each budget.
    pub(crate) fn admit_extra(&self, id: BackendId, cost: Counts) -> bool {
        self.debit_extra(id, cost).is_ok()
    }

    /// Like [`admit_extra`](Self::admit_extra), with the reason. The debit lets a get refund the bytes that a client takes.
    pub(crate) fn debit_extra(&self, id: BackendId, cost: Counts) -> Result<ExtraDebit, ExtraRefusal> {
        let account = self.account_for_extra(id, cost)?;
        let debited_at = account.now_ms();
        if !account.try_spend_extra(cost) {
            return Err(ExtraRefusal::ShareSpent(id));
        }
        Ok(ExtraDebit {
            account,
            debited_at,
            unrefunded: Mutex::new(cost),
        })
    }

    /// Whether a body may be cut into several blobs. That multiplies the requests for the whole life of the object,
    /// which no share of one month's budget could bound.
    pub(crate) fn check_cutting(&self, id: BackendId) -> Result<(), ExtraRefusal> {
        let account = self.account_for_extra(id, Counts::default())?;
        let settings = account.settings();
        let is_limited = |resource| {
            settings
                .budgets
                .iter()
                .any(|budget| budget.limit.covers(resource))
        };
        if Resource::REQUESTS.into_iter().any(is_limited) {
            return Err(ExtraRefusal::RequestBudget(id));
        }
        if self.extra_requests.is_cutting_paused() {
            return Err(ExtraRefusal::SlowUplink);
        }
        Ok(())
    }

    /// The backend's account, if the setting is on, it is a provider, and `cost` would leave no budget tight.
    fn account_for_extra(&self, id: BackendId, cost: Counts) -> Result<Arc<Account>, ExtraRefusal> {
        if !self.has_extra_requests() {
            return Err(ExtraRefusal::NotApplicable);
        }
        let provider = self.get(id).filter(|attached| self.is_provider(attached));
        let attached = provider.ok_or(ExtraRefusal::NotApplicable)?;
        let account = self.usage().account(attached.backend.name());
        let left = account.left_of_all_after(cost);
        if left.is_ahead || left.is_in_last_quarter() {
            return Err(ExtraRefusal::TightBudget(id));
        }
        Ok(account)
    }
}
