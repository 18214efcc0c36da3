//! The backend decorator that checks the marker before each request that could destroy another history's data.

use std::sync::Arc;

use node_backend::{
    Backend, BackendKey, Body, Capabilities, Download, Error, ErrorKind, Findings, GetOptions, Head,
    KeyPrefix, ListRequest, Operation, Page, PutMode, PutOptions, Reply, Result, Stored, Target,
};
use raft_types::BackendName;

use super::{Marker, MarkerError};

/// Guards deletes, and the puts that may replace an object: keyrings and backup files. Replicas have unique keys.
#[derive(Debug)]
pub(crate) struct MarkerGuard {
    marker: Arc<Marker>,
    /// Objects under this prefix hold no data, and disk comparisons time their requests.
    probes: String,
}

impl MarkerGuard {
    pub(crate) fn new(marker: Arc<Marker>, prefix: &KeyPrefix) -> Self {
        Self {
            marker,
            probes: format!("{}probe/", prefix.home()),
        }
    }

    fn protects(&self, key: &BackendKey) -> bool {
        !key.as_str().starts_with(&self.probes)
    }
}

impl Marker {
    /// Fails if `operation` could destroy another history's data.
    pub(crate) async fn permit(&self, operation: Operation) -> Result<()> {
        if operation == Operation::Delete {
            match self.delays_deletions() {
                Ok(false) => {}
                Ok(true) => return Err(self.refusal(operation, MarkerError::Waiting)),
                Err(fault) => return Err(self.refusal(operation, fault.into())),
            }
        }
        self.confirm(operation).await
    }

    /// Like [`check`](Self::check), with the error of the `operation` that must not be sent.
    pub(super) async fn confirm(&self, operation: Operation) -> Result<()> {
        match Box::pin(self.check()).await {
            Ok(_) => Ok(()),
            // A put does not pass the error on: a denied put suggests a full backend, and costs older backups.
            Err(MarkerError::Read(error)) if operation == Operation::Delete => Err(error),
            Err(error) => Err(self.refusal(operation, error)),
        }
    }

    fn refusal(&self, operation: Operation, cause: MarkerError) -> Error {
        let refusal = Error::new(ErrorKind::Unavailable, operation, self.backend.name());
        refusal.with_source(cause).unsent()
    }
}

impl Backend for MarkerGuard {
    fn name(&self) -> &Arc<BackendName> {
        self.marker.backend.name()
    }

    fn capabilities(&self) -> Capabilities {
        self.marker.backend.capabilities()
    }

    fn put<'a>(&'a self, key: &'a BackendKey, body: Body, options: PutOptions) -> Reply<'a, Stored> {
        if options.mode == PutMode::Create || !self.protects(key) {
            return self.marker.backend.put(key, body, options);
        }
        Box::pin(async move {
            self.marker.permit(Operation::Put).await?;
            self.marker.backend.put(key, body, options).await
        })
    }

    fn get<'a>(&'a self, key: &'a BackendKey, options: GetOptions) -> Reply<'a, Download> {
        self.marker.backend.get(key, options)
    }

    fn head<'a>(&'a self, key: &'a BackendKey) -> Reply<'a, Head> {
        self.marker.backend.head(key)
    }

    fn delete<'a>(&'a self, targets: &'a [Target]) -> Reply<'a, Vec<Result<()>>> {
        Box::pin(async move {
            if targets.iter().any(|target| self.protects(&target.key)) {
                self.marker.permit(Operation::Delete).await?;
            }
            self.marker.backend.delete(targets).await
        })
    }

    fn list<'a>(&'a self, request: &'a ListRequest) -> Reply<'a, Page> {
        self.marker.backend.list(request)
    }

    fn probe(&self) -> Reply<'_, Option<Findings>> {
        self.marker.backend.probe()
    }

    fn tidy<'a>(&'a self, prefix: &'a KeyPrefix) -> Reply<'a, ()> {
        self.marker.backend.tidy(prefix)
    }
}
