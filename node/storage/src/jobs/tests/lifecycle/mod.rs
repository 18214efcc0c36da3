//! Lifecycle rules. Days count from 1 January 2024, and all writes happen at noon. Versions are named `key:size`.

mod deleting;
mod idling;
mod scanning;
mod transitions;

use std::time::Duration;

use api_s3::documents::{BucketDocuments, DAY_MILLIS};
use api_s3::port::{
    BucketName, DeleteObject, ObjectGateway as _, ObjectMetadata, PutObject, RequestContext, Versioning,
    WriteConditions,
};
use raft_machine::queries;
use raft_time::{Clock as _, SystemClock};
use raft_types::commands::{BucketTarget, ConfigureBucket};
use raft_types::records::{BucketDocument, BucketDocumentKind, BucketLock, BucketRecord, ObjectAttributes};
use raft_types::{BucketId, Command, Outcome};

use crate::testing::{Options, TestBody, World, bytes, key_of};

const BUCKET: &str = "bucket";
/// Entries in a page of the scan.
const PAGE: usize = 1000;

const CURRENT: &str = "<Expiration><Days>2</Days></Expiration>";
const NONCURRENT: &str =
    "<NoncurrentVersionExpiration><NoncurrentDays>2</NoncurrentDays></NoncurrentVersionExpiration>";
const KEEP_TWO: &str = "<NoncurrentVersionExpiration><NoncurrentDays>2</NoncurrentDays>\
    <NewerNoncurrentVersions>2</NewerNoncurrentVersions></NoncurrentVersionExpiration>";
const MARKERS: &str = "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>";
const UPLOADS: &str = "<AbortIncompleteMultipartUpload><DaysAfterInitiation>2</DaysAfterInitiation>\
    </AbortIncompleteMultipartUpload>";

fn rule(filter: &str, action: &str) -> String {
    format!("<Rule><Filter>{filter}</Filter><Status>Enabled</Status>{action}</Rule>")
}

/// The start of a day, in milliseconds since 1970.
fn midnight(day: u64) -> u64 {
    1_704_067_200_000 + day * DAY_MILLIS
}

fn since_noon(day: u64) -> Duration {
    Duration::from_millis(SystemClock.now().0 - midnight(day) - DAY_MILLIS / 2)
}

/// Moves the clock that stamps writes. The job uses the real time, by which every rule is due.
fn go_to(world: &World, day: u64) {
    world.clock.set_behind(since_noon(day));
}

/// A world on day 0.
async fn unversioned() -> World {
    let options = Options {
        clock_behind: since_noon(0),
        ..Options::default()
    };
    Box::pin(World::with(options)).await
}

async fn versioned() -> World {
    let world = unversioned().await;
    world.set_versioning(Versioning::Enabled).await;
    world
}

fn bucket(world: &World) -> (BucketId, BucketRecord) {
    let found = queries::bucket_by_name(&world.metadata.local(), &BUCKET.parse().unwrap());
    found.unwrap().unwrap()
}

async fn execute(world: &World, command: Command) {
    assert_eq!(world.metadata.execute(command).await, Ok(Outcome::Done));
}

async fn configure(world: &World, documents: Vec<BucketDocument>, lock: Option<BucketLock>) {
    let command = ConfigureBucket {
        bucket: BucketTarget::Existing(bucket(world).0),
        documents,
        lock,
    };
    execute(world, Command::ConfigureBucket(Box::new(command))).await;
}

async fn set_rules(world: &World, rules: &str) {
    let documents = vec![BucketDocument {
        kind: BucketDocumentKind::Lifecycle,
        text: format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>"),
    }];
    // The scan skips invalid rules, which would pass for rules that expire nothing.
    BucketDocuments::parse(BUCKET, documents.clone()).unwrap();
    configure(world, documents, None).await;
}

async fn put(world: &World, key: &str, size: usize) {
    put_with(world, key, size, ObjectAttributes::default()).await;
}

async fn put_with(world: &World, key: &str, size: usize, attributes: ObjectAttributes) {
    let mut context = RequestContext::default();
    context.attributes = attributes;
    let caller = world.caller().with_context(context);
    let request = PutObject {
        bucket: BucketName::new(BUCKET).unwrap(),
        key: key_of(key),
        metadata: ObjectMetadata::default(),
        conditions: WriteConditions::default(),
    };
    let body = TestBody::of(&bytes(1, size));
    let view = world.view().await;
    Box::pin(world.gateway.put_object(view, caller, request, body))
        .await
        .unwrap();
}

/// Stacks delete markers on a key, which fills a page with few commands.
async fn add_markers(world: &World, key: &str, count: usize) {
    let name = BucketName::new(BUCKET).unwrap();
    let delete = || DeleteObject {
        bucket: name.clone(),
        key: key_of(key),
        conditions: WriteConditions::default(),
    };
    let objects = std::iter::repeat_with(delete)
        .take(count)
        .map(Into::into)
        .collect();
    let view = world.view().await;
    let deleted = world.gateway.delete_versions(view, world.caller(), name, objects);
    for result in Box::pin(deleted).await.unwrap() {
        assert!(result.unwrap().marker.is_some());
    }
}
