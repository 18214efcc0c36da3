//! Verifies, rewrites and finally deletes the identity object of an attached backend.

use node_backend::capabilities::ListOrder;
use node_backend::identity::{self, Verdict};
use node_backend::{BackendKey, ListRequest, Listing, Operation, Position, Result};
use raft_types::{IncarnationCounter, PhysicalKey};

use super::attached::AttachedBackend;

impl AttachedBackend {
    /// Rereads the identity and checks that it matches.
    ///
    /// # Errors
    /// The identity does not match, or the request failed.
    pub async fn confirm_identity(&self) -> Result<()> {
        match self.check_identity().await? {
            Verdict::Ours => Ok(()),
            verdict => Err(verdict.refusal(Operation::Get, self.backend.name())),
        }
    }

    /// Like [`confirm_identity`](Self::confirm_identity), also for the store of its originals.
    ///
    /// # Errors
    /// An identity does not match, or a request failed.
    pub async fn confirm_store(&self, store: &dyn node_backend::plain::PlainStore) -> Result<()> {
        self.confirm_identity().await?;
        match store
            .identity_at_path()
            .await?
            .map(|found| self.guard.expected().judge(found))
        {
            None | Some(Verdict::Ours) => Ok(()),
            Some(verdict) => Err(verdict.refusal(Operation::Get, self.backend.name())),
        }
    }

    /// Writes the identity object if it is missing or damaged.
    ///
    /// # Errors
    /// The backend has a different identity, or a request failed.
    pub async fn restore_identity(&self) -> Result<()> {
        identity::mend_identity(self.guard.inner(), &self.prefix, self.guard.expected()).await?;
        self.confirm_identity().await
    }

    /// Whether the backend stores any attempt of this cluster.
    ///
    /// # Errors
    /// The listing failed.
    pub async fn holds_attempts(&self) -> Result<bool> {
        self.holds_attempts_from(IncarnationCounter::FIRST).await
    }

    /// Whether a later incarnation of this cluster has stored an attempt on the backend.
    ///
    /// # Errors
    /// The listing failed.
    pub async fn holds_later_incarnation(&self) -> Result<bool> {
        let own = self.guard.expected().incarnation.counter;
        self.holds_attempts_from(IncarnationCounter(own.0.saturating_add(1)))
            .await
    }

    async fn holds_attempts_from(&self, first: IncarnationCounter) -> Result<bool> {
        let cluster = self.guard.expected().cluster;
        let mut request = ListRequest::first(Listing::Objects, self.prefix.home());
        if self.backend.capabilities().order == ListOrder::ByKey {
            let key = format!("{}{}", self.prefix, PhysicalKey::lives_from(cluster, first));
            request = request.after(Position::after_key(key));
        }
        loop {
            let page = self.backend.list(&request).await?;
            let mut attempts = page
                .entries
                .iter()
                .filter_map(|entry| BackendKey::parse(&entry.key).ok()?.physical(&self.prefix));
            if attempts.any(|attempt| attempt.cluster == cluster && attempt.incarnation.counter >= first) {
                return Ok(true);
            }
            let Some(next) = page.next else { return Ok(false) };
            request = request.after(next);
        }
    }

    /// Checks the marker for a delete that does not go through [`backend`](Self::backend).
    pub(crate) async fn confirm_marker(&self) -> Result<()> {
        match self.marker() {
            Some(marker) => marker.permit(Operation::Delete).await,
            None => Ok(()),
        }
    }

    /// Deletes the keyring and the marker, then the identity.
    ///
    /// # Errors
    /// The identity does not match, or a request failed.
    pub async fn vacate(&self) -> Result<()> {
        self.confirm_marker().await?;
        identity::vacate(self.guard.inner(), &self.prefix, self.guard.expected()).await
    }
}
