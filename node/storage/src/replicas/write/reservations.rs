//! One epoch's quota reservations on all backends.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use raft_machine::{Fault, queries};
use raft_types::{BackendId, EpochId};

use super::reservation::{QuotaReservation, QuotaTerms, ReserveError, Trim};
use crate::metadata::Metadata;
use crate::replicas::placement::quotas::{Limits, Quotas};

/// An epoch uses the quotas in effect when it was opened, and ends when any of them changes. On each backend, either
/// all of its attempts are therefore reserved or none is, and lowering a limit recalls every reservation.
#[derive(Debug)]
pub(super) struct QuotaReservations {
    epoch: EpochId,
    quotas: Quotas,
    limits: Arc<Limits>,
    /// `None` for a backend without a quota.
    by_backend: Mutex<BTreeMap<BackendId, Option<Arc<QuotaReservation>>>>,
}

impl QuotaReservations {
    pub(super) fn new(epoch: EpochId, quotas: &Quotas) -> Self {
        Self {
            epoch,
            quotas: quotas.clone(),
            limits: quotas.limits(),
            by_backend: Mutex::default(),
        }
    }

    /// Whether a quota has changed.
    pub(super) fn are_outdated(&self) -> bool {
        self.quotas.revision_stating(&self.limits).is_none()
    }

    /// Claims quota for an attempt. A failed or cancelled call claims nothing.
    ///
    /// # Errors
    /// The quota is exhausted, or the reservation command failed.
    pub(super) async fn claim(
        &self,
        metadata: &Metadata,
        backend: BackendId,
        bytes: u64,
    ) -> Result<(), ReserveError> {
        match self.on(metadata, backend)? {
            // Box the rare path through the Raft log to keep the future of every write small.
            Some(reservation) if !reservation.claim_held(bytes) => {
                Box::pin(reservation.claim(metadata, bytes)).await
            }
            _ => Ok(()),
        }
    }

    /// Like [`claim`](Self::claim), but only from what is reserved already. Returns `false` if the bytes do not fit.
    pub(super) fn claim_held(&self, metadata: &Metadata, backend: BackendId, bytes: u64) -> bool {
        self.on(metadata, backend)
            .is_ok_and(|reservation| reservation.is_none_or(|held| held.claim_held(bytes)))
    }

    /// Whether claims on this backend are made under a quota.
    pub(super) fn is_held_on(&self, backend: BackendId) -> bool {
        self.by_backend.lock().get(&backend).is_some_and(Option::is_some)
    }

    /// Releases the claim of an attempt that sent nothing.
    pub(super) fn unclaim(&self, backend: BackendId, bytes: u64) {
        if let Some(Some(reservation)) = self.by_backend.lock().get(&backend) {
            reservation.unclaim(bytes);
        }
    }

    /// Releases the unclaimed bytes on all backends.
    ///
    /// # Errors
    /// The command failed. The next call retries it.
    pub(super) async fn trim(&self, metadata: &Metadata, when: Trim) -> Result<(), ReserveError> {
        let reservations: Vec<_> = self.by_backend.lock().values().flatten().cloned().collect();
        for reservation in reservations {
            reservation.trim(metadata, when).await?;
        }
        Ok(())
    }

    fn on(&self, metadata: &Metadata, backend: BackendId) -> Result<Option<Arc<QuotaReservation>>, Fault> {
        if self.limits.is_empty() {
            return Ok(None);
        }
        if let Some(known) = self.by_backend.lock().get(&backend) {
            return Ok(known.clone());
        }
        let row = queries::backend(&metadata.local(), backend)?;
        let limit = row.and_then(|row| self.limits.get(&row.name).copied());
        let reservation = limit.map(|limit| {
            let terms = QuotaTerms {
                limit,
                among: Arc::clone(&self.limits),
                quotas: self.quotas.clone(),
            };
            Arc::new(QuotaReservation::new(backend, self.epoch, terms))
        });
        Ok(self
            .by_backend
            .lock()
            .entry(backend)
            .or_insert(reservation)
            .clone())
    }
}
