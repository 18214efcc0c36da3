//! Deletes take effect at once for clients; the data is removed later.

use api_s3::port::{DeleteObject, Error, ObjectGateway, WriteConditions};

use crate::testing::{Fate, World, bytes, key_of};

fn delete(key: &str) -> DeleteObject {
    DeleteObject {
        bucket: api_s3::port::BucketName::new("bucket").unwrap(),
        key: key_of(key),
        conditions: WriteConditions::default(),
    }
}

#[tokio::test]
async fn delete_hides_object_and_collection_frees_its_bytes() {
    let world = World::new().await;
    world.put("k", &bytes(1, 70_000)).await.unwrap();
    world.delete("k").await.unwrap();
    assert_eq!(world.get("k").await, Err(Error::NoSuchKey { marker: None }));
    assert_eq!(world.attempts_on(0).len(), 1);
    world.jobs.collect().await;
    assert_eq!(world.attempts_on(0).len(), 0);
    world.delete("k").await.unwrap();
    world.finish().await;
}

#[tokio::test]
async fn batch_delete_reports_partial_success_on_lost_command() {
    let world = World::new().await;
    let body = bytes(1, 10);
    for n in 0..230 {
        world.put(&format!("k{n:03}"), &body).await.unwrap();
    }
    let objects: Vec<_> = (0..230).map(|n| delete(&format!("k{n:03}")).into()).collect();
    let delete_all = async || {
        let bucket = api_s3::port::BucketName::new("bucket").unwrap();
        let (view, caller) = (world.view().await, world.caller());
        world
            .gateway
            .delete_versions(view, caller, bucket, objects.clone())
            .await
    };
    // Three commands of at most a hundred keys; of the second one nothing is heard.
    world.wire.next("DeleteObjects", Fate::Sent);
    world.wire.next("DeleteObjects", Fate::Lost);
    let results = delete_all().await.unwrap();
    assert!(results[..100].iter().all(Result::is_ok));
    let unknown = |result: &Result<_, Error>| matches!(result, Err(Error::Unavailable { .. }));
    assert!(results[100..].iter().all(unknown));
    assert_eq!(world.rows().current.len(), 130);
    // Where not even the first one gets through, the whole request is answered so.
    world.wire.next("DeleteObjects", Fate::NotTaken);
    assert!(matches!(delete_all().await, Err(Error::Unavailable { .. })));
    assert!(delete_all().await.unwrap().iter().all(Result::is_ok));
    assert_eq!(world.rows().current.len(), 0);
    world.finish().await;
}
