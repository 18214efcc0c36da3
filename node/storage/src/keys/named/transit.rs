//! Has Vault encrypt and decrypt the shares of named keys. No S3 request waits for this.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use node_crypto::MasterVersion;
use node_crypto::keys::MasterKey;
use raft_machine::named_keys;
use raft_time::Age as _;
use raft_types::named_key::{NamedKeyRecord, NamedKeyState};

use super::error::NamedKeyError;
use crate::keys::named_entries::check_of;
use crate::keys::{BucketKeys, KeyService};

const CONCURRENCY: usize = 16;
/// Ends a round early, so that a slow Vault does not delay the expiry of shares.
const ROUND_LIMIT: Duration = Duration::from_secs(15);
const START_LIMIT: Duration = Duration::from_secs(10);
/// Vault has no status code for a deleted key.
const DELETED: &str = "encryption key not found";

impl BucketKeys {
    /// Whether Vault has unwrapped this key for this node, and still has its Transit key.
    pub fn has_share(&self, record: &NamedKeyRecord) -> bool {
        self.masters.shares.get(record.base).is_some() && !self.masters.shares.is_lost(record.base)
    }

    /// A starting node's one attempt at each Transit key. The job retries and reports those that fail.
    pub async fn fetch_shares(&self) -> Result<(), NamedKeyError> {
        let attempt = tokio::time::timeout(START_LIMIT, self.renew_shares(raft_time::monotonic()));
        if attempt.await.is_err() {
            self.read_anew()?;
        }
        Ok(())
    }

    fn transit(&self, key: &str) -> Result<Arc<dyn KeyService>, NamedKeyError> {
        let service = self.masters.sources.load().service.clone();
        let service = service.ok_or(NamedKeyError::Invalid(
            "a Transit key needs encryption.vault on every node",
        ))?;
        service.with_key(key).map_err(NamedKeyError::Vault)
    }

    /// Also proves that the share can be recovered, before anything depends on it.
    pub(super) async fn encrypt_share(
        &self,
        transit_key: &str,
        share: &MasterKey,
    ) -> Result<Bytes, NamedKeyError> {
        let service = self.transit(transit_key)?;
        service.check_exists().await.map_err(NamedKeyError::Vault)?;
        let sealed = service.encrypt(share).await.map_err(NamedKeyError::Vault)?;
        if service.decrypt(&sealed).await.map_err(NamedKeyError::Vault)? != *share {
            return Err(different_key(&*service));
        }
        Ok(sealed.into())
    }

    pub(super) async fn decrypt_share(&self, record: &NamedKeyRecord) -> Result<MasterKey, NamedKeyError> {
        let service = self.transit(&record.transit_key)?;
        let share = service
            .decrypt(&record.share)
            .await
            .map_err(NamedKeyError::Vault)?;
        if !share.is(self.masters.domain, MasterVersion(record.base), &check_of(record)) {
            return Err(different_key(&*service));
        }
        Ok(share)
    }

    /// Fetches missing and old shares, and drops expired ones. Returns a message for each key that failed.
    pub(crate) async fn renew_shares(&self, now: Instant) -> Result<Vec<String>, NamedKeyError> {
        let shares = &self.masters.shares;
        let mut destroyed = BTreeSet::new();
        let mut due = Vec::new();
        let keys = named_keys::all(&self.metadata.local())?;
        for (name, record) in keys {
            if record.state == NamedKeyState::Destroyed {
                destroyed.insert(record.base);
            } else if !record.transit_key.is_empty() && shares.is_due(record.base, now) {
                due.push(async move { (name, record.base, self.decrypt_share(&record).await) });
            }
        }
        let began = raft_time::monotonic();
        let mut failures = Vec::new();
        let mut results = stream::iter(due).buffer_unordered(CONCURRENCY);
        while began.age() < ROUND_LIMIT
            && let Some((name, base, result)) = results.next().await
        {
            if matches!(&result, Err(NamedKeyError::Vault(why)) if why.contains(DELETED)) {
                shares.mark_lost(base);
            }
            match result {
                Ok(share) => shares.insert(base, share, now),
                Err(error) => failures.push(format!("{name}: {error}")),
            }
        }
        shares.expire(&destroyed, now);
        if *self.refresh()?.shares != shares.held() {
            self.read_anew()?;
        }
        Ok(failures)
    }
}

fn different_key(service: &dyn KeyService) -> NamedKeyError {
    NamedKeyError::Vault(format!("{} returned a different key", service.name()))
}
