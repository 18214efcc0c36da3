//! How a repair task gets the right to move bytes, and reports how its transfer went.

use std::sync::Arc;
use std::time::Duration;

use node_common::ReplicationSettings;
use node_planner::repair::Action;
use raft_types::records::BlobRecord;
use tokio::time::Instant;

use super::RepairTask;
use crate::jobs::JobError;
use crate::jobs::repair::slots::{self, SLOT, SMALL_BYTES, WeightedSlots};
use crate::objects::extra_slots::SmallTransfer;

/// A plan is kept after a shorter wait for an extra slot. A new plan often has another target, and would wait again.
const PLAN_LIFETIME: Duration = Duration::from_secs(1);

impl RepairTask {
    /// The action as a transfer that may use an extra slot. A concurrency that the operator has changed is a limit, and
    /// so is that of rebalancing.
    pub(super) fn small_transfer(&self, action: &Action, record: &BlobRecord) -> Option<SmallTransfer> {
        let is_default = self.context.settings().concurrency == ReplicationSettings::default().concurrency;
        if !is_default || self.moving.is_some() {
            return None;
        }
        SmallTransfer::of(&self.context.shared.backends, action, record)
    }

    /// Returns whether the task had to wait for a permit, so that its plan may be outdated.
    pub(super) async fn acquire_permit(&mut self, action: &Action, record: &BlobRecord) -> bool {
        if self.extra_slot.is_some() {
            return false;
        }
        let backends = &self.context.shared.backends;
        let concurrency = self.context.settings().concurrency;
        let share = backends.pace().current_share();
        let is_urgent = self.urgent.is_some();
        let request = slots::disk_request(backends, action, record)
            .filter(|_| self.moving.is_none() && !slots::is_exact(concurrency, share, is_urgent));
        let weight = match request {
            Some((_, ..=SMALL_BYTES)) => slots::small_weight(concurrency, share, is_urgent),
            _ => SLOT,
        };
        let disk = request.map(|(disk, _)| disk);
        // Another disk's permit will do, or a task whose target keeps changing would never start.
        if (disk.is_some() || !self.has_disk_permit)
            && self
                .permit
                .as_ref()
                .is_some_and(|permit| permit.num_permits() >= weight as usize)
        {
            return false;
        }
        if let Some(slot) = &mut self.task_slot {
            let surplus = slot.num_permits().saturating_sub(weight as usize);
            drop(slot.split(surplus));
        }
        // Waiting while holding a smaller permit could deadlock.
        self.permit = None;
        self.has_disk_permit = disk.is_some();
        let regular = self.transfers.of(disk);
        if let Some(small) = self.small.clone() {
            return self.acquire_either(&regular, &small).await;
        }
        self.permit = regular.acquire(weight).await;
        true
    }

    /// Takes a regular or an extra slot, whichever is free first. Returns whether the plan may be outdated.
    async fn acquire_either(&mut self, regular: &WeightedSlots, small: &SmallTransfer) -> bool {
        let context = Arc::clone(&self.context);
        let shared = &context.shared;
        let began = Instant::now();
        let budget = &shared.gateway.parts.budget;
        let extra = shared.extra_slots.acquire(small, &shared.backends, budget);
        tokio::select! {
            biased;
            permit = regular.acquire(SLOT) => {
                self.permit = permit;
                return true;
            }
            slot = extra => self.extra_slot = Some(slot),
        }
        if let Some(slot) = shared.extra_slots.try_task_slot() {
            self.task_slot = Some(slot);
        }
        began.elapsed() > PLAN_LIFETIME || !context.may_run()
    }

    /// A transfer that shares its slot, or has an extra one, runs on the leader: a worker would add round trips and a
    /// connection per task.
    pub(super) fn shares_slot(&self) -> bool {
        let mut permit = self.permit.iter();
        self.extra_slot.is_some() || permit.any(|permit| permit.num_permits() < SLOT as usize)
    }

    /// Ends a transfer that the backends have served.
    pub(super) fn transfer_succeeded(&mut self, began: Instant) {
        if let Some(small) = &self.small {
            let extra_slots = &self.context.shared.extra_slots;
            extra_slots.record_success(small, began.elapsed());
        }
        self.extra_slot = None;
    }

    /// Ends a transfer at a backend's failure. The window shrinks before the slot is released to the next task.
    pub(super) fn transfer_failed(&mut self) {
        if let Some(small) = &self.small {
            self.context.shared.extra_slots.record_failure(small);
        }
        self.extra_slot = None;
    }

    /// A missing or corrupt replica is a regular response of its backend, and no sign of congestion.
    pub(super) fn read_failed(&mut self, began: Instant, error: &JobError) {
        if error.suggests_damage() {
            self.transfer_succeeded(began);
        } else {
            self.transfer_failed();
        }
    }
}
