//! Versions whose named key is destroyed, or missing from their metadata.

use node_common::findings::Code;
use raft_types::commands::{CopyReference, NewObject};
use raft_types::named_key::{DEFAULT_KEY, Grantee, KeyName, MIN_WAIT};
use raft_types::{Command, MillisUtc};

use super::Source;
use crate::jobs::encryption::named_keys::DestroyKeys;
use crate::jobs::tests::findings::{assert_set_while_leading, step_until};
use crate::jobs::tests::scanned_rows::rows_of_step;
use crate::keys::named::NamedKeyError;
use crate::testing::{bytes, log};

/// A source whose object `a` is under a key that the bucket has no grant on.
async fn source_with_key() -> (Source, KeyName) {
    let source = Source::new().await;
    let name = KeyName::new("k").unwrap();
    source.world.keys.create_named(&name, None).await.unwrap();
    source.world.put_under(&name, "a", &bytes(1, 1)).await;
    (source, name)
}

#[tokio::test]
async fn key_is_taken_from_the_blobs() {
    let (source, name) = Box::pin(source_with_key()).await;
    let grantee = Grantee::Bucket(source.bucket);
    source.world.keys.grant_named(&name, grantee, true).await.unwrap();
    let original = source.current("a");
    let copy = CopyReference {
        bucket: source.bucket,
        source: "a".parse().unwrap(),
        source_version: original.version,
        source_conditions: None,
        key: "bare".parse().unwrap(),
        object: NewObject {
            size: original.size,
            etag: original.etag,
            headers: None,
            metadata: Vec::new(),
            checksums: Vec::new(),
            storage_class: None,
            owner: None,
            placement: original.placement,
        },
        conditions: None,
    };
    source.execute(Command::CopyReference(Box::new(copy))).await;
    source.step().await;
    let headers = source.there.version("bare", 0).object_headers;
    let key_id = ("x-amz-server-side-encryption-aws-kms-key-id", "k".to_owned());
    assert!(headers.contains(&key_id), "{headers:?}");
    source.world.shutdown().await;
}

#[tokio::test]
#[cfg_attr(not(debug_assertions), ignore = "needs the fake system clock")]
async fn destruction_is_audited_and_holds_up_no_later_version() {
    let _log = log::keep();
    let (source, name) = Box::pin(source_with_key()).await;
    let world = &source.world;
    world.keys.schedule_destruction(&name, MIN_WAIT).await.unwrap();
    world.clock.install();
    world.clock.set_ahead(2 * MIN_WAIT);
    rows_of_step(world, &mut DestroyKeys::default()).await;
    assert!(
        log::lines()
            .iter()
            .any(|line| line["fields"]["audit"] == "named_key.destroyed")
    );

    source.step().await;
    source.write("a", &[2]).await;
    source.step().await;
    assert_eq!(source.there.sizes("a"), [2]);
    assert_eq!(source.backlog(), (1, 1));
    source.world.shutdown().await;
}

#[tokio::test]
async fn a_lock_clock_ahead_allows_no_destruction() {
    let (source, name) = Box::pin(source_with_key()).await;
    source.world.clock.set(MillisUtc(4_200_000_000_000));
    super::clocks::retain(&source, MillisUtc(4_000_000_000_000)).await;
    let scheduled = source.world.keys.schedule_destruction(&name, MIN_WAIT).await;
    assert!(matches!(scheduled, Err(NamedKeyError::Locked(_, 1))));
    let destroyed = source.world.keys.destroy_named(&name).await;
    assert!(matches!(destroyed, Err(NamedKeyError::Locked(_, 1))));
    source.world.shutdown().await;
}

#[tokio::test]
async fn another_store_uses_its_own_default_key() {
    let source = Source::new().await;
    let name = KeyName::new(DEFAULT_KEY).unwrap();
    source.world.put_under(&name, "a", &bytes(1, 1)).await;
    source.step().await;
    let encryption = ("x-amz-server-side-encryption", "aws:kms".to_owned());
    assert_eq!(source.there.version("a", 0).object_headers, [encryption]);
    source.world.shutdown().await;
}

#[tokio::test]
#[cfg_attr(not(debug_assertions), ignore = "needs the fake system clock")]
async fn blocked_destruction_is_reported_until_it_is_cancelled() {
    let (source, name) = Box::pin(source_with_key()).await;
    let world = &source.world;
    world.keys.schedule_destruction(&name, MIN_WAIT).await.unwrap();
    super::clocks::retain(&source, MillisUtc(4_000_000_000_000)).await;
    world.clock.install();
    world.clock.set_ahead(2 * MIN_WAIT);
    let mut job = DestroyKeys::default();
    assert_set_while_leading(world, &mut job, Code::KeyDestructionBlocked).await;
    world.keys.cancel_destruction(&name).await.unwrap();
    step_until(world, &mut job, Code::KeyDestructionBlocked, false).await;
    source.world.shutdown().await;
}
