//! Keeps new data from the keys that a lost machine knows.

use std::sync::atomic::Ordering;

use node_common::chain;
use raft_machine::{named_keys, queries, secrets};
use raft_types::named_key::{KeyName, SECRETS};
use raft_types::secrets::{ChangeSecrets, Credential, Phase, REVOKED_AT_ONCE, ReplacementKind, Revoke};
use raft_types::{BucketId, KeyVersion};

use super::contents::ContentsError;
use super::make::{BucketKeys, KeysError};
use super::masters::MasterSources;

/// The mark of the master key with this id, which a lost machine knows. The key still unwraps.
pub fn exposed_master(id: &str) -> Credential<'static> {
    Credential::Secret(queries::revision_of(format!("exposed master key {id}")))
}

impl BucketKeys {
    /// Whether the master key with this id has the mark of [`exposed_master`].
    pub fn is_exposed_master(&self, id: &str) -> Result<bool, KeysError> {
        Ok(secrets::is_revoked(&self.metadata.local(), exposed_master(id)).map_err(ContentsError::from)?)
    }

    /// Fails if a reload to `sources` would activate an exposed master key. The key that is configured already
    /// passes, so that other secrets can be replaced meanwhile.
    pub fn check_reload(&self, sources: &MasterSources) -> Result<(), KeysError> {
        let Some(primary) = &sources.primary else {
            return Ok(());
        };
        let id = primary.key.id(self.masters.domain);
        if self.masters.primary().as_ref() != Some(&id) && self.is_exposed_master(&id)? {
            return Err(KeysError::Service(format!(
                "master key {id} is known to a lost machine or kit; configure a new one, and list this one only in \
                 encryption.previous_keys"
            )));
        }
        Ok(())
    }

    /// Whether a recovery may have brought back exposed keys that are not marked yet.
    pub fn awaits_marks(&self) -> Result<bool, KeysError> {
        if !self.was_shut_out.load(Ordering::Relaxed) {
            return Ok(false);
        }
        let row = secrets::replacement(&self.metadata.local()).map_err(ContentsError::from)?;
        Ok(row.is_none_or(|row| row.plan.kind == ReplacementKind::Recovered && row.phase == Phase::Rewrap))
    }

    /// Whether the key needs a new version before the next write. Fails while that is unknown.
    pub(super) fn is_exposed(&self, key: Credential<'_>) -> Result<bool, KeysError> {
        if self.awaits_marks()? {
            let why = "the recovered keys are being replaced; see `holdfast admin status`";
            return Err(KeysError::Service(why.to_owned()));
        }
        Ok(secrets::is_revoked(&self.metadata.local(), key).map_err(ContentsError::from)?)
    }

    /// Whether the bucket's key is missing, exposed, or older than the master key.
    pub(super) fn needs_key(&self, bucket: BucketId) -> Result<bool, KeysError> {
        let version = self.active_version(bucket)?;
        // Also without a key: until the marks exist, an exposed master key could wrap the first one.
        let key = Credential::BucketKey(bucket, version.unwrap_or(KeyVersion(0)));
        if self.is_exposed(key)? {
            return Ok(true);
        }
        version.map_or(Ok(true), |version| self.needs_renewal(bucket, version))
    }

    pub(super) fn is_exposed_named(&self, name: &KeyName) -> Result<bool, KeysError> {
        let record = named_keys::get(&self.metadata.local(), name).map_err(ContentsError::from)?;
        let version = record.map_or(0, |record| record.versions);
        self.is_exposed(Credential::NamedKey(name.as_str(), version))
    }

    /// Revokes credentials by their [`Credential::id`], in order.
    pub async fn revoke(&self, ids: &[String]) -> Result<(), KeysError> {
        for batch in ids.chunks(REVOKED_AT_ONCE) {
            let revoke = ChangeSecrets::Revoke(Revoke { ids: batch.to_vec() });
            Box::pin(self.expect_done("ChangeSecrets", revoke.command())).await?;
        }
        Ok(())
    }

    /// Marks all named and bucket keys, also pending ones and those of deleted buckets.
    pub async fn mark_exposed(&self) -> Result<(), KeysError> {
        let mut ids = Vec::new();
        for (name, record) in named_keys::all(&self.metadata.local()).map_err(ContentsError::from)? {
            ids.push(Credential::NamedKey(name.as_str(), record.versions).id());
        }
        for (key, _) in queries::bucket_keys(&self.metadata.local(), None).map_err(ContentsError::from)? {
            if key.bucket != SECRETS {
                ids.push(Credential::BucketKey(key.bucket, key.version).id());
            }
        }
        self.revoke(&ids).await
    }

    /// Gives the marked keys a new version, which their next write would otherwise do.
    pub async fn replace_exposed(&self) -> Result<(), KeysError> {
        let named = named_keys::all(&self.metadata.local()).map_err(ContentsError::from)?;
        for (name, _) in named {
            if let Err(error) = Box::pin(self.replace_named(&name)).await {
                tracing::warn!(%name, error = chain(&error), "an exposed named key takes no writes");
            }
        }
        let buckets = queries::buckets_after(&self.metadata.local(), None, usize::MAX);
        for (bucket, _) in buckets.map_err(ContentsError::from)? {
            if self.active_version(bucket)?.is_some() {
                Box::pin(self.keyring_with_active(bucket)).await?;
            }
        }
        Ok(())
    }
}
