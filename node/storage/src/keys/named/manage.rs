//! The operator's changes of named keys.

use std::time::Duration;

use bytes::Bytes;
use node_common::chain;
use node_crypto::keys::MasterKey;
use node_crypto::{KeyId, KeyVersion, MasterVersion};
use raft::View;
use raft_machine::named_keys;
use raft_types::named_key::{
    DEFAULT_KEY, Grantee, KeyName, MAX_VERSIONS, MAX_WAIT, MIN_WAIT, NAMED_BIT, NamedKeyChange,
    NamedKeyRecord, NamedKeyState, NamedVersion, SECRETS,
};
use raft_types::{Outcome, Rejection};

use super::access::require_level;
use super::error::NamedKeyError;
use super::usage::locked_versions;
use crate::keys::{BucketKeys, KeysError};
use crate::metadata::AgreedTime;

const LIMITS: &str = "a cluster has at most 10,000 named keys, and a key at most 255 versions and 256 grants";

impl BucketKeys {
    /// The record of a key that is not destroyed.
    pub(super) fn named(&self, name: &KeyName) -> Result<NamedKeyRecord, NamedKeyError> {
        match named_keys::get(&self.metadata.local(), name)? {
            None => Err(NamedKeyError::NotFound(name.clone())),
            Some(record) if record.state == NamedKeyState::Destroyed => {
                Err(NamedKeyError::State(name.clone(), record.state))
            }
            Some(record) => Ok(record),
        }
    }

    /// Creates a key, which also needs `transit_key` if that is set.
    pub async fn create_named(&self, name: &KeyName, transit_key: Option<&str>) -> Result<(), NamedKeyError> {
        require_level(&self.metadata.local())?;
        self.masters.primary().ok_or(NamedKeyError::NoMaster)?;
        loop {
            let others = named_keys::all(&self.metadata.local())?;
            if others.iter().any(|(other, _)| other == name) {
                return Err(NamedKeyError::Exists(name.clone()));
            }
            if transit_key.is_some_and(|new| {
                !new.is_empty() && others.iter().any(|(_, other)| other.transit_key == new)
            }) {
                return Err(NamedKeyError::Invalid(
                    "another named key uses this Transit key; create a new one in Vault",
                ));
            }
            let random = u128::from_be_bytes(KeyId::generate().map_err(KeysError::from)?.0);
            let base = (random as u32 | NAMED_BIT) & !MAX_VERSIONS;
            let mut first = self.new_version(base + 1)?;
            let share = MasterKey::generate().map_err(KeysError::from)?;
            if let Some(transit_key) = transit_key {
                let check = share.new_check(self.masters.domain, MasterVersion(base));
                first.check = check.map_err(KeysError::from)?.0.0.to_vec().into();
                first.share = self.encrypt_share(transit_key, &share).await?;
                first.transit_key = transit_key.to_owned();
            }
            if self.try_change(name, NamedKeyChange::Create(first)).await? {
                if transit_key.is_some() {
                    self.masters.shares.insert(base, share, raft_time::monotonic());
                    self.read_anew()?;
                }
                return Ok(());
            }
        }
    }

    /// Adds a version, and encrypts the share under the newest version of its Transit key.
    pub async fn rotate_named(&self, name: &KeyName) -> Result<(), NamedKeyError> {
        self.add_named_version(name, &self.named(name)?).await
    }

    /// Adds the version after those of `record`, unless it exists by now.
    pub(super) async fn add_named_version(
        &self,
        name: &KeyName,
        record: &NamedKeyRecord,
    ) -> Result<(), NamedKeyError> {
        let mut next = self.new_version(record.newest().0.saturating_add(1))?;
        if !record.transit_key.is_empty() {
            // Vault may have retired the version that encrypted it.
            let fetched = self.decrypt_share(record).await;
            let share = fetched.or_else(|error| self.masters.shares.get(record.base).ok_or(error))?;
            next.share = self.encrypt_share(&record.transit_key, &share).await?;
        }
        match self.change(name, NamedKeyChange::Rotate(next)).await {
            // A concurrent rotation has added this version.
            Err(NamedKeyError::State(_, NamedKeyState::Enabled | NamedKeyState::Disabled)) => Ok(()),
            result => result,
        }
    }

    pub async fn grant_named(
        &self,
        name: &KeyName,
        grantee: Grantee,
        is_granted: bool,
    ) -> Result<(), NamedKeyError> {
        if name.as_str() == DEFAULT_KEY {
            return Err(NamedKeyError::Invalid(
                "the default key is open to all users; create another key to limit access",
            ));
        }
        let change = if is_granted {
            NamedKeyChange::Grant(grantee)
        } else {
            NamedKeyChange::Revoke(grantee)
        };
        self.change(name, change).await
    }

    pub async fn enable_named(&self, name: &KeyName, is_enabled: bool) -> Result<(), NamedKeyError> {
        let change = if is_enabled {
            NamedKeyChange::Enable
        } else {
            NamedKeyChange::Disable
        };
        self.change(name, change).await
    }

    /// Disables a key, and has the leader destroy it after `wait`.
    pub async fn schedule_destruction(&self, name: &KeyName, wait: Duration) -> Result<(), NamedKeyError> {
        self.check_destruction(name, wait).await?;
        self.change(name, NamedKeyChange::Schedule(wait.as_millis() as u64))
            .await
    }

    /// Fails if the destruction cannot be scheduled now.
    pub async fn check_destruction(&self, name: &KeyName, wait: Duration) -> Result<(), NamedKeyError> {
        if name.as_str() == DEFAULT_KEY {
            return Err(NamedKeyError::Invalid(
                "the default key is shared by all users, so it can only be disabled",
            ));
        }
        if !(MIN_WAIT..=MAX_WAIT).contains(&wait) {
            return Err(NamedKeyError::Invalid("the waiting period must be 1 to 365 days"));
        }
        let state = self.named(name)?.state;
        if state == NamedKeyState::Scheduled {
            return Err(NamedKeyError::State(name.clone(), state));
        }
        check_unlocked(self.metadata.local(), name, self.metadata.agreed_time()).await
    }

    /// Leaves the key disabled.
    pub async fn cancel_destruction(&self, name: &KeyName) -> Result<(), NamedKeyError> {
        self.change(name, NamedKeyChange::Cancel).await
    }

    /// Returns false if the key is not due, or was changed or locked during the scan.
    pub(crate) async fn destroy_named(&self, name: &KeyName) -> Result<bool, NamedKeyError> {
        // The index must not be newer than the view of the scan.
        let index = self.named(name)?.index;
        check_unlocked(self.metadata.local(), name, self.metadata.agreed_time()).await?;
        self.try_change(name, NamedKeyChange::Destroy(index)).await
    }

    fn new_version(&self, version: u32) -> Result<NamedVersion, KeysError> {
        Ok(NamedVersion {
            secret: self.generate(SECRETS, KeyVersion(version))?,
            transit_key: String::new(),
            share: Bytes::new(),
            check: Bytes::new(),
        })
    }

    async fn change(&self, name: &KeyName, change: NamedKeyChange) -> Result<(), NamedKeyError> {
        // Also keeps the command from a cluster below its feature level, which has no keys.
        self.named(name)?;
        if !self.try_change(name, change).await? {
            return Err(NamedKeyError::State(name.clone(), self.named(name)?.state));
        }
        // A restore learns of the change from the keyring.
        let _only_one = self.making.lock().await;
        if let Err(error) = Box::pin(self.write_keyring()).await {
            tracing::warn!(
                error = chain(&error),
                "failed to write the keyring; the leader will retry"
            );
        }
        Ok(())
    }

    /// Returns false if the state does not allow the change.
    pub(super) async fn try_change(
        &self,
        name: &KeyName,
        change: NamedKeyChange,
    ) -> Result<bool, NamedKeyError> {
        match Box::pin(self.metadata.execute(change.command(name)))
            .await
            .map_err(KeysError::from)?
        {
            Outcome::Done => Ok(true),
            Outcome::Rejected(Rejection::Changed) => Ok(false),
            Outcome::Rejected(Rejection::TooLarge) => Err(NamedKeyError::Invalid(LIMITS)),
            Outcome::Rejected(Rejection::RebuildPending) => Err(NamedKeyError::Invalid(
                "keys cannot change until the rebuild is accepted",
            )),
            outcome => Err(KeysError::Refused {
                command: "ChangeNamedKey",
                outcome,
            }
            .into()),
        }
    }
}

async fn check_unlocked(view: View, name: &KeyName, agreed: AgreedTime) -> Result<(), NamedKeyError> {
    let key = name.clone();
    let scan = raft_time::spawn_blocking(move || locked_versions(&view.for_scan(), &key, agreed));
    match scan.await.map_err(|_| KeysError::Ended)?? {
        0 => Ok(()),
        locked => Err(NamedKeyError::Locked(name.clone(), locked)),
    }
}
