//! One epoch's quota reservations on all backends.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use raft_machine::{Fault, queries};
use raft_types::{BackendId, EpochId};

use super::quotas::{Limits, Quotas};
use super::reservation::{QuotaReservation, QuotaTerms, ReserveError, Trim};
use crate::metadata::Metadata;

/// An epoch goes by the quotas that held when it was opened, and ends when one of them changes. So on a backend
/// either all of its attempts are reserved or none is, and a lower limit recalls every portion.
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

    /// Takes room for an attempt. A call that fails or is dropped has taken none.
    ///
    /// # Errors
    /// There is none, or the state could not be asked for it.
    pub(super) async fn claim(
        &self,
        metadata: &Metadata,
        backend: BackendId,
        bytes: u64,
    ) -> Result<(), ReserveError> {
        match self.on(metadata, backend)? {
            // Boxed: the rare way through the log would make the future of every write larger.
            Some(portion) if !portion.claim_held(bytes) => Box::pin(portion.claim(metadata, bytes)).await,
            _ => Ok(()),
        }
    }

    /// Whether claims on this backend are made under a quota.
    pub(super) fn is_held_on(&self, backend: BackendId) -> bool {
        self.by_backend.lock().get(&backend).is_some_and(Option::is_some)
    }

    /// Takes back the claim of an attempt of which nothing was sent.
    pub(super) fn unclaim(&self, backend: BackendId, bytes: u64) {
        if let Some(Some(portion)) = self.by_backend.lock().get(&backend) {
            portion.unclaim(bytes);
        }
    }

    /// Gives back what is idle.
    ///
    /// # Errors
    /// The state did not take it; it is offered again at the next call.
    pub(super) async fn trim(&self, metadata: &Metadata, when: Trim) -> Result<(), ReserveError> {
        let portions: Vec<_> = self.by_backend.lock().values().flatten().cloned().collect();
        for portion in portions {
            portion.trim(metadata, when).await?;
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
        let portion = limit.map(|limit| {
            let terms = QuotaTerms {
                limit,
                among: Arc::clone(&self.limits),
                quotas: self.quotas.clone(),
            };
            Arc::new(QuotaReservation::new(backend, self.epoch, terms))
        });
        Ok(self.by_backend.lock().entry(backend).or_insert(portion).clone())
    }
}
