//! The `Buckets` service.

use api_admin::proto::buckets_server::Buckets;
use api_admin::proto::{ListBucketsRequest, ListBucketsResponse};
use api_s3::port::{BucketName, CreateBucket, ObjectGateway, Versioning};
use node_storage::testing::{World, bytes};
use tonic::{Code, Request, Response, Status};

use super::admin_service;
use crate::Administrator;

async fn list(world: &World, after: Option<&str>, limit: u32) -> Result<ListBucketsResponse, Status> {
    let service = Administrator::default();
    service.open(admin_service(world));
    let after = after.map(str::to_owned);
    let request = Request::new(ListBucketsRequest { after, limit });
    service.list_buckets(request).await.map(Response::into_inner)
}

fn names(page: &ListBucketsResponse) -> Vec<&str> {
    page.buckets.iter().map(|bucket| bucket.name.as_str()).collect()
}

#[tokio::test]
async fn list_shows_usage_and_versioning() {
    let world = World::new().await;
    world.set_versioning(Versioning::Enabled).await;
    for (key, length) in [("one", 100), ("one", 20), ("two", 3)] {
        world.put(key, &bytes(1, length)).await.unwrap();
    }
    let page = list(&world, None, 0).await.unwrap();
    assert_eq!(names(&page), ["bucket"]);
    let bucket = &page.buckets[0];
    assert_eq!((bucket.objects, bucket.versions, bucket.bytes), (2, 1, 123));
    assert_eq!(bucket.owner, "tester");
    assert_eq!(bucket.versioning, "enabled");
    assert!(bucket.created_ms > 0);
    world.finish().await;
}

#[tokio::test]
async fn list_is_paged_in_name_order() {
    let world = World::new().await;
    for name in ["zebra", "apple"] {
        let name = BucketName::new(name).unwrap();
        let view = world.view().await;
        let created = world
            .gateway
            .create_bucket(view, world.caller(), CreateBucket { name });
        created.await.unwrap();
    }
    let first = list(&world, None, 2).await.unwrap();
    assert_eq!(names(&first), ["apple", "bucket"]);
    let last = list(&world, first.next.as_deref(), 1).await.unwrap();
    assert_eq!(names(&last), ["zebra"]);
    assert_eq!(last.next, None);
    let invalid = list(&world, Some("/"), 0).await.unwrap_err();
    assert_eq!(invalid.code(), Code::InvalidArgument);
    world.finish().await;
}
