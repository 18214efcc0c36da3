//! Rebuilds from a backup plus the footers of later writes.

use api_s3::port::Error;
use node_backend::Operation;
use node_backend::fault::{Fault, KeyFilter, Rule, When};
use raft_types::records::FindingRecord;
use raft_types::{IncarnationCounter, Rejection};

use super::*;

#[tokio::test]
async fn current_backup_is_restored_without_reading_blobs() {
    let mut site = Site::new(Options::two_copies()).await;
    site.put("key", 1).await;
    site.put("key", 2).await;
    site.put("deleted", 1).await;
    site.old.delete("deleted").await.unwrap();
    let upload = site.old.create_upload("parts", None).await;
    let part = site
        .old
        .part("parts", &upload, 1, TestBody::of(&bytes(3, LENGTH)))
        .await;
    site.old
        .complete("parts", &upload, &[(1, &part.unwrap())])
        .await
        .unwrap();
    site.back_up().await;
    site.old.backends[0].script.add(Rule {
        operation: Some(Operation::Get),
        key: KeyFilter::Contains(site.old.identity.cluster.to_string()),
        when: When::Always,
        fault: Fault::FailBefore(|| node_backend::ErrorKind::Denied),
    });
    let data = |world: &World| {
        let rows = world.rows();
        (
            rows.buckets,
            rows.keys,
            rows.current,
            rows.blobs,
            rows.manifests,
            rows.parts,
            rows.uploads,
            rows.garbage,
            rows.backends,
        )
    };
    let before = data(&site.old);
    let world = site.rebuild().await;
    assert_eq!(data(&world), before);
    assert_eq!(found(&world, FindingKind::Restored), ["key", "parts"]);
    assert_eq!(world.rows().findings.len(), 2);
    finish(world).await;
}

#[tokio::test]
async fn later_writes_are_merged_and_read_only_until_accepted() {
    let mut site = Site::new(Options::default()).await;
    site.put("kept", 1).await;
    site.put("overwritten", 1).await;
    site.put("slow", 1).await;
    let slow = site.slow_put("slow", 2, WriteConditions::default()).await;
    site.put("kept", 2).await;
    site.back_up().await;
    slow.await.unwrap();
    site.put("overwritten", 2).await;
    site.old.epochs.rotate();
    site.put("new", 2).await;

    let world = site.rebuild().await;
    for key in ["kept", "overwritten", "slow", "new"] {
        assert_holds(&world, key, 2).await;
    }
    assert_eq!(found(&world, FindingKind::Object), ["new", "overwritten", "slow"]);
    let before = stored(&world);
    assert_eq!(world.put("more", &bytes(1, 1)).await.err(), Some(Error::ReadOnly));
    assert_eq!(world.delete("kept").await.err(), Some(Error::ReadOnly));
    assert_eq!(world.delete_bucket().await, Err(Error::ReadOnly));
    let end = Command::EndQuarantine(EndQuarantine {
        incarnation: IncarnationCounter::FIRST,
    });
    assert_eq!(
        world.metadata.execute(end).await,
        Ok(Outcome::Rejected(Rejection::RebuildPending))
    );
    world.jobs.collect().await;
    world.jobs.sweep().await;
    world.keys.keep_keyring().await.unwrap();
    assert_eq!(stored(&world), before);

    accept(&world).await;
    world.jobs.collect().await;
    assert_eq!(world.attempts_on(0).len(), 4, "the same step deletes now");
    world.put("more", &bytes(1, 1)).await.unwrap();
    finish(world).await;
}

#[tokio::test]
async fn uncollected_object_deleted_after_backup_reappears() {
    let mut site = Site::new(Options::default()).await;
    for key in ["deleted", "kept", "overwritten"] {
        site.put(key, 1).await;
    }
    site.back_up().await;
    site.old.delete("deleted").await.unwrap();
    site.put("overwritten", 2).await;
    let world = site.rebuild().await;
    assert_holds(&world, "deleted", 1).await;
    assert_eq!(found(&world, FindingKind::Restored), ["deleted", "kept"]);
    assert_eq!(found(&world, FindingKind::Object), ["overwritten"]);
    finish(world).await;
}

#[tokio::test]
async fn leftover_deleted_blobs_do_not_override_the_backup() {
    let mut site = Site::new(Options::default()).await;
    let memory = site.old.backends[0].memory.clone();
    let mut undead = Vec::new();
    for key in ["of a swept epoch", "of an open epoch"] {
        site.old.settle().await;
        site.put(key, 1).await;
        let attempt = site.attempt(key, 0);
        undead.push((memory.bytes(&attempt).unwrap(), attempt));
        site.put(key, 2).await;
    }
    site.old.jobs.collect().await;
    for (body, attempt) in undead {
        memory.plant(&attempt, body);
    }
    site.back_up().await;
    let world = site.rebuild().await;
    assert_holds(&world, "of a swept epoch", 2).await;
    assert_holds(&world, "of an open epoch", 2).await;
    assert_eq!(found(&world, FindingKind::Skipped).len(), 1);
    assert_eq!(found(&world, FindingKind::Superseded), ["of an open epoch"]);
    finish(world).await;
}

#[tokio::test]
async fn what_was_moved_since_is_followed_and_what_is_gone_is_listed() {
    let mut site = Site::new(Options {
        backends: 2,
        ..Options::default()
    })
    .await;
    site.put("moved", 1).await;
    site.put("gone", 1).await;
    site.back_up().await;
    site.old.copy(site.old.blobs_of("moved")[0], 1).await;
    for key in ["moved", "gone"] {
        assert!(site.old.backends[0].memory.lose(&site.attempt(key, 0)));
    }
    let world = site.rebuild().await;
    assert_holds(&world, "moved", 1).await;
    assert_eq!(found(&world, FindingKind::Missing), ["gone"]);
    assert_eq!(found(&world, FindingKind::Restored), ["moved"]);
    accept(&world).await;
    for key in ["moved", "gone"] {
        world.delete(key).await.unwrap();
    }
    finish(world).await;
}

#[tokio::test]
async fn recreated_bucket_takes_the_name_and_old_one_is_kept() {
    let mut site = Site::new(Options::default()).await;
    site.put("earlier", 1).await;
    site.back_up().await;
    site.old.delete("earlier").await.unwrap();
    site.old.delete_bucket().await.unwrap();
    site.old.create_bucket().await;
    site.put("later", 2).await;
    site.choices
        .owners
        .insert("bucket".parse().unwrap(), "ann".parse().unwrap());
    let world = site.rebuild().await;
    assert_holds(&world, "later", 2).await;
    assert_absent(&world, "earlier").await;
    let buckets = world.rows().buckets.into_values();
    let buckets: Vec<_> = buckets
        .map(|bucket| format!("{} of {}", bucket.name, bucket.owner))
        .collect();
    assert_eq!(buckets, ["holdfast-replaced-1 of tester", "bucket of ann"]);
    finish(world).await;
}

#[tokio::test]
async fn a_backup_that_does_not_fit_the_backends_is_refused() {
    let mut site = Site::new(Options::two_copies()).await;
    site.back_up().await;
    site.old.backends.pop();
    assert!(matches!(site.run().await, Err(RebuildError::UnnamedBackend(_))));
    let mut other = Site::new(Options::default()).await;
    other.backup = site.backup.clone();
    assert!(matches!(
        other.run().await,
        Err(RebuildError::OtherCluster { .. })
    ));
    site.choices.without.insert("memory-2".parse().unwrap());
    site.run().await.unwrap();
    site.old.shutdown().await;
    other.old.shutdown().await;
}

#[tokio::test]
async fn what_lies_only_on_a_backend_that_is_left_out_is_missing() {
    let mut site = Site::new(Options::two_copies()).await;
    site.put("on both", 1).await;
    site.put("only there", 1).await;
    site.back_up().await;
    assert!(site.old.backends[0].memory.lose(&site.attempt("only there", 0)));
    site.old.backends.pop();
    site.choices.without.insert("memory-2".parse().unwrap());
    let world = site.rebuild().await;
    assert_eq!(found(&world, FindingKind::Missing), ["only there"]);
    world.shutdown().await;
}

#[tokio::test]
async fn copies_on_a_backend_that_is_left_out_are_no_surplus() {
    let mut site = Site::new(Options::two_copies()).await;
    site.put("key", 1).await;
    site.back_up().await;
    site.options.copies = 1;
    assert!(matches!(site.run().await, Err(RebuildError::Surplus { .. })));
    site.old.backends.pop();
    site.choices.without.insert("memory-2".parse().unwrap());
    assert_eq!(site.run().await.unwrap().summary.surplus, 0);
    site.old.shutdown().await;
}

#[tokio::test]
async fn a_backend_that_is_gone_and_unconfigured_is_removed() {
    let mut site = Site::new(Options::two_copies()).await;
    site.put("key", 1).await;
    site.back_up().await;
    site.old.backends.pop();
    let gone: BackendName = "memory-2".parse().unwrap();
    site.configured.remove(&gone);
    assert!(matches!(site.run().await, Err(RebuildError::UnnamedBackend(name)) if name == gone));
    site.choices.without.insert(gone.clone());
    let world = site.rebuild().await;
    assert_eq!(
        raft_machine::queries::backend_by_name(&world.metadata.local(), &gone).unwrap(),
        None
    );
    assert_holds(&world, "key", 1).await;
    world.shutdown().await;
}

#[tokio::test]
async fn the_parts_of_uploads_that_were_open_in_the_backup_are_listed() {
    let mut site = Site::new(Options::default()).await;
    let body = |seed| TestBody::of(&bytes(seed, LENGTH));
    let mut uploads = Vec::new();
    for key in ["aborted", "completed", "replaced"] {
        let upload = site.old.create_upload(key, None).await;
        let part = site.old.part(key, &upload, 1, body(1)).await.unwrap();
        uploads.push((upload, part));
    }
    site.back_up().await;
    let [(aborted, _), (completed, part), (replaced, _)] = &uploads[..] else {
        unreachable!()
    };
    site.old.abort("aborted", aborted).await.unwrap();
    site.old
        .complete("completed", completed, &[(1, part)])
        .await
        .unwrap();
    site.old.part("replaced", replaced, 1, body(2)).await.unwrap();
    site.old.settle().await;

    let world = site.rebuild().await;
    assert_eq!(found(&world, FindingKind::Part), ["completed", "replaced"]);
    assert_eq!(found(&world, FindingKind::Missing), ["aborted"]);
    accept(&world).await;
    world.abort("aborted", aborted).await.unwrap();
    world
        .complete("completed", completed, &[(1, part)])
        .await
        .unwrap();
    assert_holds(&world, "completed", 1).await;
    finish(world).await;
}

#[tokio::test]
async fn skipping_the_backup_blob_restores_an_overlapping_put() {
    for (is_skipped, winner) in [(false, 1), (true, 2)] {
        let mut site = Site::new(Options::default()).await;
        let slow = site.slow_put("key", 2, WriteConditions::default()).await;
        site.put("key", 1).await;
        let of_backup = site.old.blobs_of("key")[0];
        site.back_up().await;
        slow.await.unwrap();
        site.choices.skip.extend(is_skipped.then_some(of_backup));

        let world = site.rebuild().await;
        assert_holds(&world, "key", winner).await;
        let names_it = |finding: &FindingRecord| finding.detail.contains(&of_backup.to_string());
        assert_eq!(world.rows().findings.values().any(names_it), !is_skipped);
        finish(world).await;
    }
}
