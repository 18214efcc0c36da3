//! Rotation of master keys and bucket keys. Neither touches a blob's bytes (ADR 41).

use std::collections::BTreeSet;
use std::sync::Arc;

use node_common::names;
use raft_machine::{Fault, ReadTables, queries};
use raft_types::commands::RewrapBucketKeys;
use raft_types::limits::REWRAPPED_KEYS;
use raft_types::records::{BucketRecord, KeyState};
use raft_types::{BucketId, Command, Feature, KeyVersion, MillisUtc};

use super::contents::ContentsError;
use super::make::{BucketKeys, KeysError};
use super::masters::MasterSources;
use super::stored::WrappedBucketKey;
use crate::node_report::About;

/// Old versions stay in the keyring, which must keep room for the first keys of new buckets.
pub(super) const MAX_BUCKET_KEYS: u64 = 250_000;

/// The next step of a master key rotation.
#[derive(Debug, PartialEq, Eq)]
pub enum Rotation {
    /// The configured key wraps everything.
    Complete,
    /// Some nodes are configured with a different key.
    AwaitsConfiguration,
    /// The cluster's feature level is too low.
    AwaitsUpgrade,
    /// The configured key is to be recorded as a new version.
    Propose,
    /// Some nodes have not obtained the new version yet.
    AwaitsHolders,
    /// Bucket keys are to be rewrapped.
    Rewrap,
    /// The keyring on the backends still needs the earlier key.
    AwaitsKeyring,
}

/// A bucket's active key, and how far its data keys have followed it.
#[derive(Debug)]
pub struct BucketKeyState {
    pub version: KeyVersion,
    pub created: MillisUtc,
    /// Data keys under this version.
    pub current: u64,
    /// Data keys under earlier ones.
    pub stale: u64,
}

impl BucketKeyState {
    /// `None` if the bucket has no key.
    pub fn read(
        tables: &impl ReadTables,
        bucket: BucketId,
        record: &BucketRecord,
    ) -> Result<Option<Self>, Fault> {
        let mut stale = 0;
        let mut state = None;
        for (key, row) in queries::bucket_keys(tables, Some(bucket))? {
            let current = queries::wrapped_blobs(tables, bucket, key.version)?;
            if Some(key.version) == record.key_version {
                state = Some(Self {
                    version: key.version,
                    created: row.put,
                    current,
                    stale,
                });
            }
            stale += current;
        }
        Ok(state)
    }
}

impl BucketKeys {
    /// Takes over the keys of a reloaded configuration.
    ///
    /// # Errors
    /// They lack a key that is in use. The earlier ones stay.
    pub fn reconfigure(&self, sources: MasterSources) -> Result<(), KeysError> {
        let leaves_vault = sources.service.is_none() && self.masters.sources.load().service.is_some();
        if leaves_vault && let Some((name, _)) = self.masters.inventory()?.transit.first() {
            return Err(KeysError::Service(format!(
                "named key {name} needs its Transit key; keep encryption.vault until that named key is destroyed"
            )));
        }
        let has_any = sources.primary.is_some() || sources.service.is_some();
        if has_any || self.masters.primary().is_some() {
            // A node that lacks a key already may get it from a service, which is asked after the reload.
            if self.locked() == 0 || sources.service.is_none() {
                self.masters.check(&sources)?;
            }
            self.masters.sources.store(Arc::new(sources));
            self.metadata.note_reload();
            self.read_anew()?;
        }
        Ok(())
    }

    /// Follows changes of the keys, and obtains new master keys from the key service.
    pub(crate) async fn follow_masters(&self) -> Result<(), KeysError> {
        if self.masters.fetch().await? {
            self.read_anew()?;
        }
        self.refresh().map(drop)
    }

    /// Where the rotation to this node's configured key stands, given the reports of the live nodes.
    pub fn rotation(&self, nodes: &[About]) -> Result<Rotation, KeysError> {
        let versions = self.masters.versions()?;
        let view = self.metadata.local();
        let (Some((newest, earlier)), Some(primary)) = (versions.split_last(), self.masters.primary()) else {
            let is_agreed = nodes
                .iter()
                .all(|node| self.masters.primary().as_ref() == Some(&node.primary_key));
            return Ok(if self.masters.lacks_first()? && is_agreed {
                Rotation::Propose
            } else {
                Rotation::Complete
            });
        };
        let is_primary = self.masters.is_primary(&newest.entry);
        if !queries::has_feature(&view, Feature::KeyRotation).map_err(ContentsError::from)? {
            return Ok(if is_primary {
                Rotation::Complete
            } else {
                Rotation::AwaitsUpgrade
            });
        }
        let id = self.masters.id_of(newest).unwrap_or_default();
        let keyring = queries::keyring(&view)
            .map_err(ContentsError::from)?
            .map_or(0, |keyring| keyring.revision);
        Ok(if nodes.iter().any(|node| node.primary_key != primary) {
            Rotation::AwaitsConfiguration
        } else if !is_primary || (newest.record.is_none() && earlier.iter().any(|old| old.bucket_keys > 0)) {
            Rotation::Propose
        } else if earlier.iter().any(|old| old.bucket_keys > 0) {
            if nodes.iter().all(|node| node.master_keys.contains(&id)) {
                Rotation::Rewrap
            } else {
                Rotation::AwaitsHolders
            }
        } else if earlier
            .iter()
            .filter_map(|old| old.record.as_ref())
            .any(|old| old.replaced_index > keyring)
        {
            Rotation::AwaitsKeyring
        } else {
            Rotation::Complete
        })
    }

    /// Takes the next step of a master key rotation, if one is due.
    pub(crate) async fn advance_rotation(&self, nodes: &[About]) -> Result<(), KeysError> {
        // Read first: a version that is recorded later has not been checked against the reports.
        let versions = self.masters.versions()?;
        match (self.rotation(nodes)?, versions.last()) {
            (Rotation::Propose, _) => self.masters.propose(&versions).await,
            (Rotation::Rewrap, Some(newest)) => {
                let (master, key) = self.masters.active(Some(&newest.entry))?;
                let contents = self.read_contents()?;
                let set = self.refresh()?;
                let mut keys = Vec::new();
                let mut replaced = BTreeSet::new();
                for old in contents
                    .keys
                    .iter()
                    .filter(|old| old.master != master.version && !old.master.is_named())
                    .take(REWRAPPED_KEYS)
                {
                    let table = set.of(BucketId(old.bucket.0));
                    let new = table.keyring().rewrap_bucket_key(old.key, &key, master.version);
                    let wrapped = new.inspect_err(|_| count_rewrapped("error", 1))?.wrapped;
                    keys.push(
                        WrappedBucketKey {
                            key: old.key,
                            wrapped,
                            master: master.clone(),
                        }
                        .command(BucketId(old.bucket.0)),
                    );
                    replaced.insert(old.master.0);
                }
                let count = keys.len();
                let replaced = replaced.into_iter().collect();
                let rewrap = RewrapBucketKeys {
                    master: master.version.0,
                    replaced,
                    keys,
                };
                self.expect_done("RewrapBucketKeys", Command::RewrapBucketKeys(rewrap))
                    .await?;
                count_rewrapped("success", count);
                tracing::info!(
                    version = master.version.0,
                    bucket_keys = count,
                    "rewrapped bucket keys under a new master key"
                );
                self.keep_keyring().await
            }
            _ => Ok(()),
        }
    }

    /// Gives an encrypted bucket a new key version, which wraps the data keys of later writes.
    pub async fn rotate(&self, bucket: BucketId) -> Result<(), KeysError> {
        if self
            .masters
            .versions()?
            .iter()
            .map(|known| known.bucket_keys)
            .sum::<u64>()
            >= MAX_BUCKET_KEYS
        {
            return Err(KeysError::TooManyKeys(MAX_BUCKET_KEYS));
        }
        let _only_one = self.making.lock().await;
        // The key of an interrupted rotation may have been exposed since, so it is completed and then replaced.
        let keys = queries::bucket_keys(&self.metadata.local(), Some(bucket)).map_err(ContentsError::from)?;
        if keys.last().is_some_and(|(_, row)| row.state == KeyState::Pending) {
            self.make(bucket).await?;
        }
        self.make(bucket).await
    }
}

pub(crate) fn count_rewrapped(status: &'static str, keys: usize) {
    metrics::counter!(names::KEY_ROTATIONS, "status" => status).increment(keys as u64);
}
