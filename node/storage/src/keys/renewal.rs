//! Keeps new data from the keys that an earlier master key has wrapped.
//!
//! A rotation only rewraps the bucket keys and the secrets of named keys, so the old master key and an old keyring
//! still reveal them. Each therefore gets a new version at its next write, and an idle one costs nothing.
//!
//! No mark is stored. A master key's `replaced_index` is the last log entry that took a key from it, so every key that
//! it ever wrapped was put before that entry. This holds for every source of master keys, and for rotations by earlier
//! releases. The new versions are ordinary ones, which those releases use too.

use raft_machine::queries;
use raft_types::named_key::{MAX_VERSIONS, NamedKeyRecord, NamedKeyState, SECRETS};
use raft_types::{BucketId, KeyVersion};

use super::contents::ContentsError;
use super::make::{BucketKeys, KeysError};
use super::rotation::MAX_BUCKET_KEYS;
use crate::replicas::markers::Conflict;

/// The other versions of a named key are left for operators and shut-outs, whose rotations must not fail.
const MAX_RENEWED_VERSIONS: u32 = MAX_VERSIONS - 55;

impl BucketKeys {
    /// Whether a write must first replace this version of the bucket's key. A deleted bucket can get no new key.
    pub(super) fn needs_renewal(&self, bucket: BucketId, version: KeyVersion) -> Result<bool, KeysError> {
        Ok(self.predates_master(bucket, version)? && self.is_live(bucket)?)
    }

    /// Whether a write to the bucket must first rotate this named key. One with a Transit key is safe without that,
    /// because no master key reveals its share.
    pub(super) fn needs_named_renewal(
        &self,
        bucket: BucketId,
        key: &NamedKeyRecord,
    ) -> Result<bool, KeysError> {
        let may_rotate = key.state == NamedKeyState::Enabled && key.versions < MAX_RENEWED_VERSIONS;
        Ok(may_rotate
            && key.transit_key.is_empty()
            && self.predates_master(SECRETS, key.newest())?
            && self.is_live(bucket)?)
    }

    /// False until all keys are rewrapped, because each batch moves `replaced_index` and would cause another version.
    /// Also false while no key can be added, because writes must go on: at the keyring's limit, and in a conflict.
    fn predates_master(&self, bucket: BucketId, version: KeyVersion) -> Result<bool, ContentsError> {
        let view = self.metadata.local();
        let masters = queries::master_keys(&view)?;
        let Some(replaced) = masters.iter().map(|master| master.replaced_index).max() else {
            return Ok(false);
        };
        if queries::key_version(&view, bucket, version)?.is_none_or(|key| key.put_index > replaced) {
            return Ok(false);
        }
        if Conflict::read(&view)?.is_some() {
            return Ok(false);
        }
        let versions = self.masters.versions()?;
        Ok(versions.split_last().is_some_and(|(newest, earlier)| {
            newest.bucket_keys < MAX_BUCKET_KEYS && earlier.iter().all(|old| old.bucket_keys == 0)
        }))
    }

    fn is_live(&self, bucket: BucketId) -> Result<bool, ContentsError> {
        Ok(queries::bucket(&self.metadata.local(), bucket)?.is_some())
    }
}

#[cfg(test)]
mod tests {
    use node_backend::fault::{Fault, KeyFilter, Rule, When};
    use node_backend::{ErrorKind, Operation};
    use node_crypto::keys::MasterKey;
    use raft_types::named_key::KeyName;

    use super::*;
    use crate::keys::{MasterSources, Rotation};
    use crate::node_report::About;
    use crate::replicas::markers::Evidence;
    use crate::testing::{World, bytes};

    const BUCKET: BucketId = BucketId(1);

    /// Configures a new master key: a local one, or one from the vault that the world has.
    fn configure_master(world: &World, is_from_vault: bool) {
        let mut sources = MasterSources::clone(&world.keys.masters.sources.load_full());
        let mut primary = sources.primary.take().unwrap();
        sources.previous.push(primary.key.clone());
        primary.key = MasterKey::generate().unwrap();
        sources.primary = (!is_from_vault).then_some(primary);
        world.keys.reconfigure(sources).unwrap();
    }

    /// Returns the step that was due.
    async fn step(world: &World) -> Rotation {
        world.keys.follow_masters().await.unwrap();
        let nodes = [About {
            master_keys: world.keys.masters.ids(),
            primary_key: world.keys.masters.primary().unwrap(),
            ..About::default()
        }];
        let due = world.keys.rotation(&nodes).unwrap();
        Box::pin(world.keys.advance_rotation(&nodes)).await.unwrap();
        due
    }

    async fn finish_rotation(world: &World) {
        for _ in 0..5 {
            if step(world).await == Rotation::Complete {
                return;
            }
        }
        panic!("the rotation does not finish");
    }

    /// Returns the bucket key version that wraps the new object's data key.
    async fn write(world: &World, key: &str) -> u32 {
        world.put(key, &bytes(1, 100)).await.unwrap();
        let content = world.blob(world.blobs_of(key)[0]).content.unwrap();
        content.frame.sealing.unwrap().key_version.0
    }

    #[tokio::test]
    async fn each_master_rotation_renews_the_keys_of_written_buckets_once() {
        let world = World::new().await;
        let _vault = world.add_vault();
        let idle = world.create_buckets("idle", 1).await[0];
        world.keys.rotate(idle).await.unwrap();
        assert_eq!(write(&world, "first").await, 1);
        for (is_from_vault, version) in [(false, 2), (true, 3)] {
            configure_master(&world, is_from_vault);
            assert_eq!(step(&world).await, Rotation::Propose);
            assert_eq!(write(&world, "during").await, version - 1);
            finish_rotation(&world).await;
            for key in ["after", "later"] {
                assert_eq!(write(&world, key).await, version);
            }
        }
        assert_eq!(world.keys.active_version(idle).unwrap(), Some(KeyVersion(1)));
        assert!(world.get("first").await.unwrap() == bytes(1, 100));
        world.shutdown().await;
    }

    #[tokio::test]
    async fn failed_renewal_does_not_fall_back_to_the_old_key() {
        let world = World::new().await;
        write(&world, "before").await;
        configure_master(&world, false);
        finish_rotation(&world).await;
        world.backends[0].script.add(Rule {
            operation: Some(Operation::Put),
            key: KeyFilter::Contains("/keyring/".to_owned()),
            when: When::Always,
            fault: Fault::FailBefore(|| ErrorKind::Full),
        });
        assert!(world.put("after", &bytes(1, 100)).await.is_err());
        world.backends[0].script.end_all();
        assert_eq!(write(&world, "after").await, 2);
        world.shutdown().await;
    }

    #[tokio::test]
    async fn conflict_defers_the_renewal() {
        let world = World::new().await;
        write(&world, "before").await;
        configure_master(&world, false);
        finish_rotation(&world).await;
        Conflict::record(&world.metadata, &Evidence::default(), None)
            .await
            .unwrap();
        assert_eq!(write(&world, "after").await, 1);
        world.shutdown().await;
    }

    #[tokio::test]
    async fn master_rotation_renews_named_keys_without_a_transit_key() {
        let world = World::new().await;
        let _vault = world.add_vault();
        let cases = [("plain", None, 2), ("in-vault", Some("transit"), 1)];
        for (name, transit_key, _) in cases {
            let name = KeyName::new(name).unwrap();
            world.keys.create_named(&name, transit_key).await.unwrap();
            world.keys.named_encryption(BUCKET, &name).await.unwrap();
        }
        configure_master(&world, false);
        finish_rotation(&world).await;
        for (name, _, versions) in cases.repeat(2) {
            let name = KeyName::new(name).unwrap();
            world.keys.named_encryption(BUCKET, &name).await.unwrap();
            let view = world.metadata.local();
            let record = raft_machine::named_keys::get(&view, &name).unwrap().unwrap();
            assert_eq!(record.versions, versions, "{name}");
            assert!(
                queries::key_version(&view, BUCKET, record.newest())
                    .unwrap()
                    .is_some()
            );
        }
        world.shutdown().await;
    }
}
