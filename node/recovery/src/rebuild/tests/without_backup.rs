//! Rebuilds from only the backends and the master key.

use api_s3::port::Error;
use node_backend::fault::{Fault, When};
use node_backend::{ErrorKind, Operation};
use node_storage::testing::conditions;

use super::*;

#[tokio::test]
async fn limits_are_reported_as_outdated() {
    let site = Site::new(Options::default()).await;
    site.put("key", 1).await;
    site.run().await.unwrap();
    let warnings = site.warnings.lock().unwrap().concat();
    assert!(warnings.contains("backends set"), "{warnings}");
    site.old.shutdown().await;
}

#[tokio::test]
async fn every_object_is_back_with_all_its_copies_and_nothing_else() {
    for encrypted in [true, false] {
        let options = Options {
            encrypted,
            versioned: encrypted,
            blob_bytes: 1_100_000,
            ..Options::two_copies()
        };
        let mut site = Site::new(options).await;
        let lengths = [0, 1, 4_096, 300_000, 2_200_001];
        for length in lengths {
            site.put(&length.to_string(), 1).await;
            site.old
                .put(&length.to_string(), &bytes(2, length))
                .await
                .unwrap();
        }
        site.put("deleted", 3).await;
        site.old.delete("deleted").await.unwrap();
        site.old.settle().await;
        let before = site.old.rows();

        let world = site.rebuild().await;
        for length in lengths {
            assert!(
                world.get(&length.to_string()).await.unwrap() == bytes(2, length),
                "{length}"
            );
        }
        let after = world.rows();
        assert_eq!(after.bucket_counters, before.bucket_counters);
        assert_eq!(after.backend_counters, before.backend_counters);
        for (key, mut blob) in before.blobs {
            blob.replicas.sort_by_key(|replica| replica.backend);
            assert_eq!(after.blobs[&key], blob);
        }
        for (key, object) in before.current {
            let back = &after.current[&key];
            assert_eq!((back.etag, &back.content), (object.etag, &object.content));
            assert!(
                back.modified <= object.modified,
                "it bears the time of its request"
            );
        }
        assert_eq!(found(&world, FindingKind::Object).len(), lengths.len());
        assert_eq!(found(&world, FindingKind::Superseded), [""; 0]);
        finish(world).await;
    }
}

/// Providers to which a PUT of [`CUT_LENGTH`] is sent as 16 blobs, the most there can be.
async fn site_that_cuts(options: Options) -> Site {
    let site = Site::new(options).await;
    site.old.attached.scale_extra_sizes(1 << 10);
    site.old.change_policy(|policy| {
        for backend in &mut policy.backends {
            backend.is_provider = true;
        }
    });
    site
}

const CUT_LENGTH: usize = 128 << 10;

#[tokio::test]
async fn a_put_that_was_sent_in_parallel_is_reassembled() {
    let site = site_that_cuts(Options::two_copies()).await;
    site.put("first", 1).await;
    // The retry leaves one blob twice on a provider.
    let lost = Fault::FailAfter(|| ErrorKind::Unavailable);
    site.old.backends[0].script.on(Operation::Put, When::Nth(3), lost);
    let body = bytes(2, CUT_LENGTH);
    site.old.put("cut", &body).await.unwrap();
    let blobs = site.old.blobs_of("cut");
    assert_eq!(blobs.len(), 16);
    let before = site.old.rows();

    let world = site.rebuild().await;
    assert!(world.get("cut").await.unwrap() == body);
    assert_eq!(world.blobs_of("cut"), blobs);
    assert!(blobs.iter().all(|blob| world.blob(*blob).replicas.len() == 2));
    let after = world.rows();
    for (key, object) in before.current {
        assert_eq!(after.current[&key].etag, object.etag);
    }
    finish(world).await;
}

#[tokio::test]
async fn a_parallel_put_that_lost_a_blob_supersedes_nothing() {
    let mut site = site_that_cuts(Options::default()).await;
    site.put("key", 1).await;
    // The last blob but one fails for good after its last byte, when the last blob has been received too.
    let denied = Fault::Reset {
        keep: usize::MAX,
        error: || ErrorKind::Denied,
    };
    site.old.backends[0]
        .script
        .on(Operation::Put, When::Nth(15), denied);
    site.old.put("key", &bytes(2, CUT_LENGTH)).await.unwrap_err();
    site.old.quiet().await;

    let world = site.rebuild().await;
    assert_holds(&world, "key", 1).await;
    finish(world).await;
}

#[tokio::test]
async fn an_incomplete_write_names_the_intact_one_that_it_hides() {
    let mut site = site_that_cuts(Options::default()).await;
    site.put("key", 1).await;
    site.put("key", 2).await;
    let intact = site.old.blobs_of("key")[0];
    // No footer tells these from rejected PUTs that were partly collected. The second key has no older write.
    let mut incomplete = Vec::new();
    for key in ["key", "key", "new"] {
        site.old.put(key, &bytes(3, CUT_LENGTH)).await.unwrap();
        incomplete.push(site.old.blobs_of(key)[0]);
        assert!(site.old.backends[0].memory.lose(&site.attempt(key, 0)));
    }

    let mut world = site.rebuild().await;
    assert_absent(&world, "key").await;
    let entries =
        queries::findings(&world.metadata.local(), FindingKind::Incomplete, None, usize::MAX).unwrap();
    let detail_of = |write| {
        let (_, entry) = entries
            .iter()
            .find(|(_, entry)| entry.blob == Some(write))
            .unwrap();
        entry.detail.clone()
    };
    let detail = detail_of(incomplete[1]);
    assert!(detail.contains(&format!("{intact} is intact")), "{detail}");
    assert!(detail.contains(&format!("--skip {}", incomplete[1])), "{detail}");
    assert!(!detail_of(incomplete[2]).contains("--skip"));

    // The hidden write outlasts garbage collection.
    accept(&world).await;
    world.settle().await;
    world.keys.keep_keyring().await.unwrap();
    site = Site::of(world, Options::default());
    site.choices.skip.extend(incomplete);
    let world = site.rebuild().await;
    assert_holds(&world, "key", 2).await;
    finish(world).await;
}

#[tokio::test]
async fn what_was_not_collected_is_listed_and_never_goes_before_a_later_write() {
    let site = Site::new(Options::two_copies()).await;
    for seed in 1..=20 {
        site.put("overwritten", seed).await;
    }
    site.put("deleted", 1).await;
    site.old.delete("deleted").await.unwrap();
    // Its bytes are the last to arrive.
    let refused = site.slow_put("raced", 1, conditions()).await;
    site.put("other", 1).await;
    site.put("raced", 2).await;
    assert!(matches!(refused.await, Err(Error::PreconditionFailed(_))));

    let mut world = site.rebuild().await;
    assert_holds(&world, "overwritten", 20).await;
    assert_holds(&world, "raced", 2).await;
    assert_eq!(
        found(&world, FindingKind::Object),
        ["deleted", "other", "overwritten", "raced"]
    );
    assert_eq!(
        found(&world, FindingKind::Superseded),
        [vec!["overwritten"; 19], vec!["raced"]].concat()
    );
    let before = stored(&world);
    accept(&world).await;
    world.settle().await;
    assert_eq!(stored(&world), before, "what was left out lies in quarantine");
    finish(world).await;
}

#[test]
fn the_read_index_orders_writes_whatever_the_clocks_say() {
    use node_crypto::footer::{FooterFacts, Order, Place};
    let key = |incarnation, read_index, unix_ms| {
        let facts = FooterFacts {
            cluster: node_crypto::ClusterId([1; 16]),
            bucket: node_crypto::BucketId(1),
            bucket_name: "bucket".to_owned(),
            object_key: "key".to_owned(),
            upload: None,
            place: Place::first(node_crypto::BlobId([1; 16])),
            system_metadata: Vec::new(),
            user_metadata: Vec::new(),
            order: Order {
                incarnation,
                read_index,
                unix_ms,
            },
        };
        crate::rebuild::catalog::footer_key(
            raft_types::BucketId(1),
            &facts,
            &crate::rebuild::Forks::default(),
        )
    };
    assert!([key(1, 255, 900), key(1, 256, 5), key(1, 256, 6), key(2, 1, 1)].is_sorted_by(|a, b| a < b));
}

#[tokio::test]
async fn a_write_that_is_skipped_gives_way_to_the_one_before() {
    let mut site = Site::new(Options::default()).await;
    site.put("key", 1).await;
    site.put("key", 2).await;
    site.choices.skip.extend(site.old.blobs_of("key"));
    let world = site.rebuild().await;
    assert_holds(&world, "key", 1).await;
    assert_eq!(found(&world, FindingKind::Skipped), ["key"]);
    finish(world).await;
}

#[tokio::test]
async fn uploads_are_open_again_whether_they_were_completed_or_not() {
    let site = Site::new(Options::default()).await;
    let mut uploads = Vec::new();
    for key in ["completed", "open"] {
        let upload = site.old.create_upload(key, None).await;
        let part = |seed| site.old.part(key, &upload, 7, TestBody::of(&bytes(seed, LENGTH)));
        part(1).await.unwrap();
        let part = part(2).await.unwrap();
        uploads.push((key, upload, part));
    }
    let (key, upload, part) = &uploads[0];
    site.old.complete(key, upload, &[(7, part)]).await.unwrap();

    let world = site.rebuild().await;
    assert_eq!(found(&world, FindingKind::Part), ["completed", "open"]);
    assert_eq!(world.abort(key, upload).await, Err(Error::ReadOnly));
    accept(&world).await;
    for (key, upload, part) in &uploads {
        assert_absent(&world, key).await;
        world.complete(key, upload, &[(7, part)]).await.unwrap();
        assert_holds(&world, key, 2).await;
    }
    finish(world).await;
}

#[tokio::test]
async fn a_rebuilt_cluster_is_rebuilt_again_and_the_later_life_wins() {
    let site = Site::new(Options::default()).await;
    site.put("kept", 1).await;
    // The log of the first incarnation is the longer one.
    for _ in 0..60 {
        site.old.delete("nothing").await.unwrap();
    }
    site.put("key", 1).await;
    let site = Site::of(site.rebuild().await, Options::default());
    accept(&site.old).await;
    site.put("key", 2).await;
    site.old.keys.keep_keyring().await.unwrap();

    let mut site = Site::of(site.rebuild().await, Options::default());
    assert_holds(&site.old, "key", 2).await;
    // A backup contains its rebuild's report, which must not carry over to the next rebuild.
    site.back_up().await;
    let world = site.rebuild().await;
    assert_eq!(world.identity.incarnation.counter.0, 4);
    assert_eq!(found(&world, FindingKind::Object), [""; 0]);
    assert_holds(&world, "kept", 1).await;
    assert_holds(&world, "key", 2).await;
    finish(world).await;
}

#[tokio::test]
async fn what_a_destroyed_key_has_wrapped_is_never_rebuilt() {
    let site = Site::new(Options::default()).await;
    site.put("shredded", 1).await;
    site.old.delete("shredded").await.unwrap();
    site.old.delete_bucket().await.unwrap();
    site.old.create_bucket().await;
    site.put("new", 2).await;
    let world = site.rebuild().await;
    assert_absent(&world, "shredded").await;
    assert_holds(&world, "new", 2).await;
    assert_eq!(found(&world, FindingKind::Unreadable), [""]);
    finish(world).await;
}

#[tokio::test]
async fn the_offsite_copy_is_no_surplus() {
    let mut site = Site::new(Options::two_copies()).await;
    site.put("key", 1).await;
    site.options.copies = 1;
    let offsite = node_storage::replicas::ListedBackend::OFFSITE;
    site.old
        .change_policy(|policy| policy.backends[1].domain = Some(offsite.to_owned()));
    assert_eq!(site.run().await.unwrap().summary.surplus, 0);
    site.old.shutdown().await;
}

#[tokio::test]
async fn dropping_surplus_replicas_needs_confirmation() {
    let mut site = Site::new(Options::two_copies()).await;
    site.put("key", 1).await;
    site.options.copies = 1;
    let refused = site.run().await;
    assert!(
        matches!(refused, Err(RebuildError::Surplus { blobs: 1, factor: 1 })),
        "{refused:?}"
    );
    site.choices.drop_surplus = true;
    assert_eq!(site.run().await.unwrap().summary.surplus, 1);
    site.old.shutdown().await;
}

#[tokio::test]
async fn warns_if_a_new_bucket_id_ends_a_quota() {
    let site = Site::new(Options {
        encrypted: false,
        ..Options::default()
    })
    .await;
    site.put("key", 1).await;
    site.old.change_policy(|policy| {
        let own = policy.buckets.entry("bucket".parse().unwrap()).or_default();
        own.quota = Some(1 << 20);
        own.quota_bucket = Some(raft_types::BucketId(99));
    });
    site.run().await.unwrap();
    let warnings = site.warnings.lock().unwrap().concat();
    assert!(warnings.contains("does not limit bucket bucket"), "{warnings}");
    site.old.shutdown().await;
}
