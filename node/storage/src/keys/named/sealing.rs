//! Selects and creates the bucket keys under named keys.

use std::sync::Arc;

use node_crypto::{Encryption, KeyId, KeyRef};
use raft_machine::{named_keys, queries};
use raft_trace::timings::{Cause, wait_for};
use raft_types::commands::{ActivateKey, PutBucketKey};
use raft_types::named_key::{DEFAULT_KEY, KeyName, NamedKeyChange, NamedKeyRecord, SECRETS};
use raft_types::records::KeyState;
use raft_types::{BucketId, Command, KeyVersion, Outcome, Rejection};

use super::error::NamedKeyError;
use crate::keys::keep::Cleanup;
use crate::keys::rotation::MAX_BUCKET_KEYS;
use crate::keys::{BucketKeys, KeysError, WrappedBucketKey, named_entries};

impl BucketKeys {
    /// Fails if this node lacks the key's share.
    pub(crate) fn check_share(&self, name: &KeyName, record: &NamedKeyRecord) -> Result<(), NamedKeyError> {
        if !record.transit_key.is_empty() && !self.current().shares.contains_key(&record.base) {
            return Err(NamedKeyError::Unavailable(name.clone()));
        }
        Ok(())
    }

    /// `None` for the default key before its first use.
    fn available(&self, name: &KeyName) -> Result<Option<NamedKeyRecord>, NamedKeyError> {
        let record = match self.named(name) {
            Err(NamedKeyError::NotFound(_)) if name.as_str() == DEFAULT_KEY => return Ok(None),
            result => result?,
        };
        self.check_share(name, &record)?;
        // Reads go on, so that objects can be rescued. A new one would be unreadable after a restart.
        if self.masters.shares.is_lost(record.base) {
            return Err(NamedKeyError::Unavailable(name.clone()));
        }
        Ok(Some(record))
    }

    /// Like [`encryption`](Self::encryption), under a named key. Ignores grants and the disabled state.
    pub(crate) async fn named_encryption(
        self: &Arc<Self>,
        bucket: BucketId,
        name: &KeyName,
    ) -> Result<Encryption, NamedKeyError> {
        if let Some(record) = self.available(name)?
            && self.state_of(bucket, record.newest())? == Some(KeyState::Active)
            && !self.is_exposed_named(name)?
            && !self.needs_named_renewal(bucket, &record)?
            && self.has_own_keyring().map_err(KeysError::from)?
            && let Some(encryption) = self.current().of(bucket).encryption(bucket, record.newest())
        {
            return Ok(encryption);
        }
        // Use a separate task, so that a client disconnect cannot interrupt key creation.
        let keys = Arc::clone(self);
        let key = name.clone();
        let making = tokio::spawn(async move {
            Box::pin(keys.replace_named(&key)).await?;
            Box::pin(keys.renew_named(bucket, &key)).await?;
            keys.make_named(bucket, &key).await
        });
        let _timer = wait_for(Cause::Keys);
        let version = making.await.map_err(|_| KeysError::Ended)??;
        let encryption = self.refresh()?.of(bucket).encryption(bucket, version);
        encryption.ok_or_else(|| NamedKeyError::Unavailable(name.clone()))
    }

    /// Rotates the key if it is exposed. After a restore, the next version numbers may be marked too.
    pub(crate) async fn replace_named(&self, name: &KeyName) -> Result<(), NamedKeyError> {
        while self.is_exposed_named(name)? {
            self.rotate_named(name).await?;
        }
        Ok(())
    }

    /// Rotates the key if an earlier master key has wrapped its newest version. Concurrent writes add only one.
    async fn renew_named(&self, bucket: BucketId, name: &KeyName) -> Result<(), NamedKeyError> {
        if let Some(record) = self.available(name)?
            && self.needs_named_renewal(bucket, &record)?
        {
            self.add_named_version(name, &record).await?;
        }
        Ok(())
    }

    fn state_of(&self, bucket: BucketId, version: KeyVersion) -> Result<Option<KeyState>, NamedKeyError> {
        Ok(queries::key_version(&self.metadata.local(), bucket, version)?.map(|row| row.state))
    }

    /// Takes the missing steps to an active bucket key under the newest version. Other nodes may take them too.
    async fn make_named(&self, bucket: BucketId, name: &KeyName) -> Result<KeyVersion, NamedKeyError> {
        Box::pin(self.replace_inherited_keyring()).await?;
        let _only_one = self.making.lock().await;
        loop {
            queries::bucket(&self.metadata.local(), bucket)?.ok_or(KeysError::NoSuchBucket(bucket))?;
            let Some(record) = self.available(name)? else {
                match self.create_named(name, None).await {
                    Ok(()) | Err(NamedKeyError::Exists(_)) => continue,
                    Err(error) => return Err(error),
                }
            };
            let version = record.newest();
            match self.state_of(bucket, version)? {
                None => {
                    let key = self.generate_under(bucket, name, &record)?;
                    self.try_change(name, NamedKeyChange::AddBucketKey(key)).await?;
                }
                Some(KeyState::Pending) => Box::pin(self.activate_named(bucket, version)).await?,
                Some(_) => return Ok(version),
            }
        }
    }

    fn generate_under(
        &self,
        bucket: BucketId,
        name: &KeyName,
        record: &NamedKeyRecord,
    ) -> Result<PutBucketKey, NamedKeyError> {
        let set = self.refresh()?;
        if set.count() >= MAX_BUCKET_KEYS {
            return Err(KeysError::TooManyKeys(MAX_BUCKET_KEYS).into());
        }
        let secrets = set.of(SECRETS);
        let share = set.shares.get(&record.base);
        let secret = secrets
            .key_ref(SECRETS, record.newest())
            .filter(|_| share.is_none() == record.transit_key.is_empty())
            .ok_or_else(|| NamedKeyError::Unavailable(name.clone()))?;
        let parent = secrets
            .keyring()
            .named_key(secret, share)
            .map_err(KeysError::from)?;
        let master = named_entries::entry(name, record);
        let key = KeyRef {
            id: KeyId::generate().map_err(KeysError::from)?,
            version: secret.version,
        };
        let wrapped = parent
            .new_bucket_key(
                self.masters.domain,
                master.version,
                node_crypto::BucketId(bucket.0),
                key,
            )
            .map_err(KeysError::from)?;
        Ok(WrappedBucketKey { key, wrapped, master }.command(bucket))
    }

    async fn activate_named(&self, bucket: BucketId, version: KeyVersion) -> Result<(), KeysError> {
        self.update_keyring(Cleanup::AfterActivation).await?;
        let activate = ActivateKey {
            bucket,
            version,
            silent: Vec::new(),
        };
        match self.metadata.execute(Command::ActivateKey(activate)).await? {
            Outcome::Done | Outcome::Rejected(Rejection::Changed | Rejection::NoSuchBucket) => Ok(()),
            outcome => Err(KeysError::Refused {
                command: "ActivateKey",
                outcome,
            }),
        }
    }

    /// Creates the bucket keys that `rewrap` needs after the rotation of named keys. Returns how many data keys it can
    /// then move, which excludes those of unavailable keys and deleted buckets.
    pub(crate) async fn prepare_rewrap(&self) -> Result<u64, NamedKeyError> {
        if named_keys::revision(&self.metadata.local())? == 0 {
            return Ok(0);
        }
        let view = self.metadata.local();
        let rows = raft_time::spawn_blocking(move || named_keys::key_rows(&view, None));
        let rows = rows.await.map_err(|_| KeysError::Ended)??;
        let mut stale = 0;
        for (place, row) in rows {
            if named_keys::wraps(&place)
                && let Ok(name) = KeyName::new(row.master)
                && self
                    .available(&name)
                    .ok()
                    .flatten()
                    .is_some_and(|record| record.newest() > place.version)
            {
                let blobs = queries::wrapped_blobs(&self.metadata.local(), place.bucket, place.version)?;
                if blobs > 0 && queries::bucket(&self.metadata.local(), place.bucket)?.is_some() {
                    self.make_named(place.bucket, &name).await?;
                    stale += blobs;
                }
            }
        }
        Ok(stale)
    }
}
