//! Identity guard decorator: rejects requests to a backend whose identity does not match.

use std::sync::Arc;

use parking_lot::Mutex;
use raft_types::BackendName;
use tokio::sync::Mutex as AsyncMutex;

use crate::body::Body;
use crate::capabilities::Capabilities;
use crate::download::Download;
use crate::error::{Error, ErrorKind, Operation, Result};
use crate::findings::Findings;
use crate::identity::{Identity, Verdict, read_identity};
use crate::key::{BackendKey, KeyError, KeyPrefix};
use crate::listing::{ListRequest, Page, Target};
use crate::port::{Backend, GetOptions, Head, PutOptions, Reply, Stored};

/// Reads the identity before the first request and again before every delete.
///
/// | last verdict | get, head, list | put, probe, tidy | delete |
/// |---|---|---|---|
/// | none yet | reads first | reads first | reads first |
/// | [`Ours`](Verdict::Ours) | pass | pass | reads first |
/// | [`Missing`](Verdict::Missing), or malformed | pass | refused | reads first |
/// | [`EarlierIncarnation`](Verdict::EarlierIncarnation), any other [`Foreign`](Verdict::Foreign) | refused | refused | reads first |
///
/// A refused request fails with [`NotOurs`](ErrorKind::NotOurs). The identity object cannot be written or deleted
/// through a guard; [`crate::identity`] does that on the inner backend.
///
/// After a mismatch, the identity is reread only by [`check`](Self::check) or a delete.
#[derive(Debug)]
pub struct Guard<B> {
    inner: B,
    prefix: KeyPrefix,
    identity_key: BackendKey,
    expected: Identity,
    verdict: Mutex<Option<Verdict>>,
    /// Held during the first identity check, so that concurrent requests share one read.
    first: AsyncMutex<()>,
}

impl<B: Backend> Guard<B> {
    /// Guards `inner`, whose prefix must hold the identity `expected`.
    ///
    /// # Errors
    /// The prefix is too long to form a key.
    pub fn new(inner: B, prefix: KeyPrefix, expected: Identity) -> Result<Self, KeyError> {
        let identity_key = BackendKey::identity(&prefix)?;
        let verdict = Mutex::new(None);
        let first = AsyncMutex::new(());
        Ok(Self {
            inner,
            prefix,
            identity_key,
            expected,
            verdict,
            first,
        })
    }

    /// The inner backend, for writing the identity.
    pub fn inner(&self) -> &B {
        &self.inner
    }

    /// The expected identity.
    pub fn expected(&self) -> &Identity {
        &self.expected
    }

    /// The result of the last identity check.
    pub fn verdict(&self) -> Option<Verdict> {
        *self.verdict.lock()
    }

    /// Rereads the identity and updates the verdict.
    ///
    /// # Errors
    /// The request failed. The last verdict is kept.
    pub async fn check(&self) -> Result<Verdict> {
        let verdict = self
            .expected
            .judge(read_identity(&self.inner, &self.prefix).await?);
        let before = self.verdict.lock().replace(verdict);
        if before != Some(verdict) && verdict != Verdict::Ours {
            tracing::warn!(backend = %self.inner.name(), %verdict, "backend identity mismatch");
        }
        Ok(verdict)
    }

    /// The last verdict. Reads the identity if there is none yet.
    async fn known(&self) -> Result<Verdict> {
        if let Some(verdict) = self.verdict() {
            return Ok(verdict);
        }
        let _first = self.first.lock().await;
        match self.verdict() {
            Some(verdict) => Ok(verdict),
            None => self.check().await,
        }
    }

    async fn may_read(&self, operation: Operation) -> Result<()> {
        match self.known().await? {
            verdict if verdict == Verdict::Ours || verdict.is_lost() => Ok(()),
            verdict => Err(verdict.refusal(operation, self.inner.name())),
        }
    }

    async fn may_write(&self, operation: Operation) -> Result<()> {
        match self.known().await? {
            Verdict::Ours => Ok(()),
            verdict => Err(verdict.refusal(operation, self.inner.name())),
        }
    }

    fn refuse_identity(&self, key: &BackendKey, operation: Operation) -> Result<()> {
        if *key != self.identity_key {
            return Ok(());
        }
        let kind = ErrorKind::invalid("the identity object cannot be modified through the identity guard");
        Err(Error::new(kind, operation, self.inner.name()).with_key(key))
    }
}

impl<B: Backend> Backend for Guard<B> {
    fn name(&self) -> &Arc<BackendName> {
        self.inner.name()
    }

    fn capabilities(&self) -> Capabilities {
        self.inner.capabilities()
    }

    fn put<'a>(&'a self, key: &'a BackendKey, body: Body, options: PutOptions) -> Reply<'a, Stored> {
        Box::pin(async move {
            self.refuse_identity(key, Operation::Put)?;
            self.may_write(Operation::Put)
                .await
                .map_err(|error| error.with_key(key))?;
            self.inner.put(key, body, options).await
        })
    }

    fn get<'a>(&'a self, key: &'a BackendKey, options: GetOptions) -> Reply<'a, Download> {
        Box::pin(async move {
            self.may_read(Operation::Get)
                .await
                .map_err(|error| error.with_key(key))?;
            self.inner.get(key, options).await
        })
    }

    fn head<'a>(&'a self, key: &'a BackendKey) -> Reply<'a, Head> {
        Box::pin(async move {
            self.may_read(Operation::Head)
                .await
                .map_err(|error| error.with_key(key))?;
            self.inner.head(key).await
        })
    }

    fn delete<'a>(&'a self, targets: &'a [Target]) -> Reply<'a, Vec<Result<()>>> {
        Box::pin(async move {
            Target::check_batch(targets, self.inner.name())?;
            for target in targets {
                self.refuse_identity(&target.key, Operation::Delete)?;
            }
            match self.check().await? {
                Verdict::Ours => self.inner.delete(targets).await,
                verdict => Err(verdict.refusal(Operation::Delete, self.inner.name())),
            }
        })
    }

    fn list<'a>(&'a self, request: &'a ListRequest) -> Reply<'a, Page> {
        Box::pin(async move {
            self.may_read(Operation::List).await?;
            self.inner.list(request).await
        })
    }

    fn probe(&self) -> Reply<'_, Option<Findings>> {
        Box::pin(async {
            self.may_write(Operation::Put).await?;
            self.inner.probe().await
        })
    }

    fn tidy<'a>(&'a self, prefix: &'a KeyPrefix) -> Reply<'a, ()> {
        Box::pin(async move {
            self.may_write(Operation::Tidy).await?;
            self.inner.tidy(prefix).await
        })
    }
}
