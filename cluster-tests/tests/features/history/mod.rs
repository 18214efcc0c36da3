//! History, undelete and snapshots on clusters from `init`.

mod backups;
mod failover;
mod snapshots;
mod space;
mod undelete;

use cluster_tests::machine::{Machine, PATIENCE};
use cluster_tests::{Client, wait};
use jiff::Timestamp;
use serde_json::Value;

use crate::operations::machines::OBJECTS;

/// Waits for a time that separates earlier changes from later ones. History has a resolution of one second.
async fn next_second() -> Timestamp {
    let next = Timestamp::from_second(Timestamp::now().as_second() + 1).unwrap();
    wait::until_true("the next second", PATIENCE, || Timestamp::now() > next).await;
    next
}

/// Runs an admin command that must succeed.
#[track_caller]
fn admin_json(machine: &Machine, words: &str) -> Value {
    machine.admin(&format!("{words} --json")).expect(0).json()
}

fn bucket_history(machine: &Machine) -> Value {
    admin_json(machine, "buckets history show bucket")["buckets"][0].take()
}

/// Deletes the objects of `fill`.
async fn delete_all(s3: &Client) {
    for n in 0..OBJECTS {
        s3.delete(&format!("/bucket/{n}")).await.expect(204);
    }
}

/// Asserts that a bucket has exactly the objects of `fill`.
async fn assert_filled(s3: &Client, bucket: &str) {
    assert_eq!(s3.list(bucket).await.len(), usize::from(OBJECTS), "{bucket}");
    for n in 0..OBJECTS {
        let response = s3.get(&format!("/{bucket}/{n}")).await.expect(200);
        assert!(response.body == vec![n; 20_000], "{bucket}/{n}");
    }
}
