//! The `replicate-buckets` job. Versions are told apart by their sizes.

mod clocks;
mod covered;
mod destination;
mod guards;
mod isolation;
mod named_keys;
mod retries;
mod site_roles;
mod verification;

use std::sync::Arc;
use std::time::Duration;

use api_s3::documents::replication::ReplicationRules;
use api_s3::port::Versioning;
use node_common::findings::Code;
use raft_machine::{RecoveryHold, queries, replication};
use raft_types::commands::{ChangeObject, ExpireObjects, ExpireTarget, ObjectChange, TagSet};
use raft_types::document::PutDocument;
use raft_types::named_key::{Grantee, KeyName};
use raft_types::records::{CustomerKeyCheck, DocumentKind, MetadataPair, ObjectAttributes, ObjectRecord};
use raft_types::replication::{
    PeerRequest, REPLICA_HEADER, Replica, ReplicaWrite, ReplicatedContent, ReplicationChange, Revisions, Role,
};
use raft_types::{BucketId, Command, ObjectKey, Outcome};
use tokio::sync::watch;

use super::running_job::RunningJob;
use crate::jobs::replicate_buckets::ReplicateBuckets;
use crate::jobs::scheduling::runner;
use crate::jobs::tests::findings::{assert_set_while_leading, step_until};
use crate::objects::export;
use crate::replication::{Link, Verification, is_retried};
use crate::testing::{Options, TestBody, World, bytes, until};
use destination::Destination;

struct Source {
    world: World,
    bucket: BucketId,
    name: String,
    there: Arc<Destination>,
}

impl Source {
    async fn without_rule() -> Self {
        let world = Box::pin(World::new()).await;
        world.set_versioning(Versioning::Enabled).await;
        let (bucket, record) = queries::buckets_after(&world.metadata.local(), None, 1)
            .unwrap()
            .remove(0);
        let there = Destination::new();
        world.add_s3_target("site", Arc::<Destination>::clone(&there));
        Self {
            world,
            bucket,
            name: record.name.to_string(),
            there,
        }
    }

    async fn new() -> Self {
        let source = Self::without_rule().await;
        source.add_rule().await;
        source
    }

    /// Replaces the node with one restored from `backup`, which has the same destination.
    async fn restore(&mut self, mut backup: &[u8]) {
        let restored = Box::pin(self.world.next_life(&mut backup, 0, Options::default())).await;
        restored.add_s3_target("site", Arc::<Destination>::clone(&self.there));
        std::mem::replace(&mut self.world, restored).shutdown().await;
    }

    async fn execute(&self, command: Command) {
        let outcome = self.world.metadata.execute(command).await.unwrap();
        assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
    }

    async fn add_rule(&self) {
        self.put_rules(ReplicationRules::whole_bucket("site", &self.name).to_xml())
            .await;
    }

    async fn put_rules(&self, text: String) {
        let put = PutDocument {
            bucket: self.bucket,
            kind: DocumentKind::Replication,
            text,
            seen: None,
        };
        self.execute(Command::PutDocument(Box::new(put))).await;
    }

    /// Size 0 adds a delete marker.
    async fn write(&self, key: &str, sizes: &[usize]) {
        for &size in sizes {
            if size == 0 {
                Box::pin(self.world.delete(key)).await.unwrap();
            } else {
                Box::pin(self.world.put(key, &bytes(1, size))).await.unwrap();
            }
        }
    }

    fn current(&self, key: &str) -> ObjectRecord {
        let key: ObjectKey = key.parse().unwrap();
        queries::current(&self.world.metadata.local(), self.bucket, &key)
            .unwrap()
            .unwrap()
    }

    async fn tag(&self, key: &str, value: &str) {
        let tags = vec![MetadataPair {
            name: "tag".to_owned(),
            value: value.to_owned(),
        }];
        let change = ChangeObject {
            bucket: self.bucket,
            key: key.parse().unwrap(),
            version: self.current(key).version,
            change: ObjectChange::Tags(TagSet { tags }),
            bypasses_governance: false,
        };
        self.execute(Command::ChangeObject(Box::new(change))).await;
    }

    /// Runs the job like a new leader, until it is idle or backs off.
    async fn step(&self) {
        let (_stop, stopped) = watch::channel(false);
        Box::pin(runner::run_once(
            ReplicateBuckets::default(),
            self.world.jobs.shared.clone(),
            stopped,
        ))
        .await;
    }

    async fn change(&self, change: ReplicationChange) {
        self.execute(Command::replication(self.bucket, change)).await;
    }

    async fn repair(&self) {
        self.execute(Command::replication(self.bucket, ReplicationChange::Recompare))
            .await;
        self.step().await;
    }

    fn start(&self) -> RunningJob {
        RunningJob::start(&self.world, ReplicateBuckets::default())
    }

    /// The pending versions, and the failed ones among them.
    fn backlog(&self) -> (u64, u64) {
        let site = replication::site(&self.world.metadata.local(), self.bucket)
            .unwrap()
            .unwrap();
        (site.pending, site.failed)
    }

    async fn until_backlog(&self, expected: (u64, u64)) {
        until("the backlog", || async {
            let found = self.backlog();
            if found == expected {
                Ok(())
            } else {
                Err(format!("{found:?}"))
            }
        })
        .await;
    }

    async fn verify(&self) -> Verification {
        let link = Link::open(&self.world.gateway, self.bucket).await.unwrap();
        Box::pin(link.verify(None, Duration::MAX)).await.unwrap()
    }

    async fn assert_blocked(&self, reason: &str) {
        let before = self.backlog();
        self.step().await;
        assert_eq!(self.backlog(), before);
        let link = Link::open(&self.world.gateway, self.bucket).await;
        let error = link.and_then(|link| link.accepts_versions()).unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[tokio::test]
async fn existing_and_new_versions_arrive_in_order() {
    let source = Source::without_rule().await;
    source.write("a", &[1, 2, 0]).await;
    source.add_rule().await;
    source.write("a", &[3, 3, 0, 0, 4]).await;
    let upload = source.world.create_upload("b", None).await;
    let part = source
        .world
        .part("b", &upload, 1, TestBody::of(&bytes(1, 9)))
        .await
        .unwrap();
    source.world.complete("b", &upload, &[(1, &part)]).await.unwrap();
    source.step().await;
    assert_eq!(source.there.sizes("a"), [1, 2, 0, 3, 3, 0, 0, 4]);
    assert_eq!(source.there.version("b", 0).parts[0].size, 9);
    assert_eq!(source.verify().await.matched, 9);
    source.world.finish().await;
}

#[tokio::test]
async fn too_many_parts_are_cut_anew_and_the_etag_is_noted() {
    let source = Source::new().await;
    source.there.state.lock().max_parts = Some(0);
    source.write("a", &[9]).await;
    source.step().await;
    let version = source.there.version("a", 0);
    assert!(version.parts.is_empty());
    let etag = source.current("a").etag.to_string();
    assert_eq!(version.details.head.metadata["holdfast-etag"], etag);
    source.world.finish().await;
}

#[tokio::test]
async fn new_version_needs_no_read_and_passes_a_hanging_key() {
    let source = Source::new().await;
    source.write("a", &[1]).await;
    source.there.state.lock().hanging_size = Some(7);
    let job = source.start();
    source.until_backlog((0, 0)).await;
    let reads = source.there.state.lock().reads;
    source.write("hangs", &[7, 8]).await;
    source.write("b", &[2, 3]).await;
    source.until_backlog((2, 0)).await;
    assert_eq!(source.there.sizes("b"), [2, 3]);
    assert_eq!(source.there.state.lock().reads, reads);

    // This row is behind the queue's cursor.
    source.tag("a", "late").await;
    source.until_backlog((2, 0)).await;
    assert_eq!(source.there.version("a", 0).details.tags[0].1, "late");
    job.stop().await;
    source.world.shutdown().await;
}

#[tokio::test]
async fn lost_responses_leave_no_duplicates() {
    let source = Source::new().await;
    source.there.state.lock().loses_responses = true;
    source.write("a", &[1, 1, 0, 2]).await;
    source.step().await;
    let job = source.start();
    source.until_backlog((0, 0)).await;
    job.stop().await;
    assert_eq!(source.there.sizes("a"), [1, 1, 0, 2]);
    source.world.shutdown().await;
}

#[tokio::test]
async fn refused_version_holds_up_only_its_key() {
    let source = Source::new().await;
    source.there.state.lock().refused_size = Some(1);
    source.write("a", &[1, 2]).await;
    source.write("b", &[3]).await;
    let job = source.start();
    source.until_backlog((2, 2)).await;
    job.stop().await;
    assert_eq!(source.there.sizes("b"), [3]);
    assert!(source.verify().await.differences[0].what.contains("refused"));

    source.there.state.lock().refused_size = None;
    source.step().await;
    assert_eq!(source.there.sizes("a"), [1, 2]);
    source.world.shutdown().await;
}

#[tokio::test]
async fn customer_key_is_a_final_failure() {
    let source = Source::new().await;
    source.write("a", &[1]).await;
    let mut object = source.current("a");
    let customer_key = Some(CustomerKeyCheck {
        salt: [0; 16],
        check: [0; 16],
    });
    object.set_attributes(ObjectAttributes {
        customer_key,
        ..ObjectAttributes::default()
    });
    let error = crate::replication::Error::from(export::details_of(&object).unwrap_err());
    assert!(!is_retried(&error.to_string()));
    source.world.shutdown().await;
}

#[tokio::test]
async fn filter_selects_versions() {
    let source = Source::without_rule().await;
    source.write("in", &[1]).await;
    source.write("out", &[1]).await;
    let rules = format!(
        "<ReplicationConfiguration><Role>site</Role><Rule><Prefix>in</Prefix><Status>Enabled</Status>\
         <Destination><Bucket>arn:aws:s3:::{}</Bucket></Destination></Rule></ReplicationConfiguration>",
        source.name
    );
    source.put_rules(rules).await;
    source.write("out", &[2]).await;
    source.step().await;
    let found = source.verify().await;
    assert_eq!((found.matched, found.unselected), (1, 2));
    source.world.shutdown().await;
}

#[tokio::test]
async fn unfit_destination_gets_nothing() {
    let source = Source::new().await;
    source.write("a", &[1, 0]).await;
    source.there.state.lock().replicates_to = Some(source.name.clone());
    source.assert_blocked("replicates to a bucket").await;
    source.there.state.lock().is_suspended = true;
    source.assert_blocked("keeps no versions").await;
    source.there.state.lock().role = Some(Role::Primary);
    source.assert_blocked("both sides accept writes").await;
    source.world.change_policy(|policy| policy.targets.clear());
    source.assert_blocked("no target allows").await;
    assert!(source.there.sizes("a").is_empty());
    source.world.shutdown().await;
}

#[tokio::test]
async fn comparison_repairs_in_any_listing_order() {
    let source = Source::new().await;
    for key in ["a", "b", "c"] {
        source.write(key, &[1, 2]).await;
    }
    source.tag("c", "kept").await;
    source.step().await;
    {
        let mut there = source.there.state.lock();
        there.lists_backwards = true;
        there.keys.get_mut("b").unwrap().pop();
        there.keys.get_mut("c").unwrap()[1].1.details.tags.clear();
    }
    assert_eq!(source.verify().await.different, 2);
    source.repair().await;
    let found = source.verify().await;
    assert_eq!((found.matched, found.only_there), (6, 0));
    source.world.shutdown().await;
}

#[tokio::test]
async fn restored_source_hides_nothing_newer() {
    let mut source = Source::new().await;
    source.write("sent", &[1]).await;
    source.tag("sent", "old").await;
    source.write("expired", &[1]).await;
    source.write("lost", &[1]).await;
    let backup = source.world.back_up().await;
    source.tag("sent", "new").await;
    source.write("sent", &[2]).await;
    source.write("expired", &[2]).await;
    source.step().await;
    source
        .there
        .state
        .lock()
        .keys
        .get_mut("expired")
        .unwrap()
        .remove(0);
    source.there.state.lock().keys.remove("lost");

    Box::pin(source.restore(&backup)).await;
    source.step().await;
    assert_eq!(source.backlog(), (3, 0));
    source.execute(RecoveryHold::end()).await;
    source.step().await;
    // This clears the failure, so the sender has to find it again.
    source.tag("expired", "any").await;
    source.step().await;
    assert_eq!(source.backlog(), (1, 1));
    assert_eq!(source.there.sizes("sent"), [1, 2]);
    assert_eq!(source.there.version("sent", 0).details.tags[0].1, "new");
    assert_eq!(source.there.sizes("expired"), [2]);
    assert_eq!(source.there.sizes("lost"), [1]);
    source.world.shutdown().await;
}

#[tokio::test]
async fn standby_gets_origins_and_never_becomes_plain() {
    let source = Source::new().await;
    source.there.state.lock().role = Some(Role::Standby);
    source.write("a", &[1]).await;
    source.tag("a", "any").await;
    source.write("a", &[0]).await;
    source.step().await;
    assert_eq!(source.there.version("a", 0).request_headers[0].0, REPLICA_HEADER);
    let encryption = ("x-amz-server-side-encryption", "AES256".to_owned());
    assert!(source.there.version("a", 0).object_headers.contains(&encryption));
    let requests = source.there.state.lock().peer_requests.clone();
    assert!(matches!(
        requests[..],
        [PeerRequest::Attributes(_), PeerRequest::Marker(_)]
    ));

    source.there.state.lock().role = None;
    source.write("a", &[2]).await;
    source.assert_blocked("does not respond as a standby").await;
    source.world.shutdown().await;
}

#[tokio::test]
async fn expiry_marker_names_its_version() {
    let source = Source::new().await;
    source.there.state.lock().role = Some(Role::Standby);
    let key = "a";
    source.write(key, &[1]).await;
    source.step().await;
    let record = queries::bucket(&source.world.metadata.local(), source.bucket).unwrap();
    let expire = ExpireObjects {
        bucket: source.bucket,
        documents_revision: record.unwrap().documents_revision,
        targets: vec![ExpireTarget {
            key: key.parse().unwrap(),
            version: source.current(key).version,
            is_current: true,
            tags: Vec::new(),
        }],
    };
    source.execute(Command::ExpireObjects(expire)).await;
    source.step().await;
    let request = source.there.state.lock().peer_requests.pop();
    let Some(PeerRequest::Marker(marker)) = request else {
        panic!("no marker was sent for {key}");
    };
    assert!(marker.replica.expired.is_some());
    source.world.shutdown().await;
}

/// The peer lists nothing, as if it had deleted every version.
#[tokio::test]
async fn deleted_versions_return_only_after_a_repair_or_restore() {
    let source = Source::new().await;
    source.there.state.lock().role = Some(Role::Standby);
    source.write("sent", &[0]).await;
    source.step().await;
    source
        .change(ReplicationChange::Demote("peer".parse().unwrap()))
        .await;
    let origin = destination::origin(0);
    let write = ReplicaWrite {
        replica: Replica {
            origin,
            modified: origin.time,
            revisions: Revisions::default(),
            etag: None,
            is_null: false,
            replaces_lost: false,
            expired: None,
        },
        content: ReplicatedContent::Marker("received".parse().unwrap()),
    };
    source.change(ReplicationChange::Write(write)).await;
    source.change(ReplicationChange::Promote).await;
    let requests = || source.there.state.lock().peer_requests.len();
    source.step().await;
    assert_eq!(requests(), 1);
    source.repair().await;
    assert_eq!(requests(), 3);
    source.there.state.lock().incarnation = 1;
    source.step().await;
    assert_eq!(requests(), 5);
    source.world.shutdown().await;
}

#[tokio::test]
async fn restored_primary_resends_removed_markers() {
    let mut source = Source::new().await;
    let there = Arc::clone(&source.there);
    there.state.lock().role = Some(Role::Standby);
    source.change(ReplicationChange::Promote).await;
    source.write("hidden", &[1]).await;
    // The peer lists only this version, as if it had removed both markers.
    there.state.lock().listed = replication::list(&source.world.metadata.local(), source.bucket, None)
        .unwrap()
        .versions;
    source.write("hidden", &[0]).await;
    source.write("purged", &[0]).await;
    let requests = || there.state.lock().peer_requests.len();
    source.step().await;
    source.add_rule().await;
    source.step().await;
    assert_eq!(requests(), 2);

    let backup = source.world.back_up().await;
    Box::pin(source.restore(&backup)).await;
    source.execute(RecoveryHold::end()).await;
    source
        .change(ReplicationChange::Demote("peer".parse().unwrap()))
        .await;
    source.step().await;
    assert_eq!(requests(), 2);
    source.change(ReplicationChange::Promote).await;
    source.step().await;
    assert_eq!(requests(), 3);
    source.world.shutdown().await;
}

#[tokio::test]
async fn older_marker_of_a_peer_is_no_replica() {
    let source = Source::without_rule().await;
    source.write("a", &[0]).await;
    source.add_rule().await;
    let mut listed = replication::list(&source.world.metadata.local(), source.bucket, None)
        .unwrap()
        .versions;
    listed[0].replica.origin = destination::origin(0);
    listed[0].replica.modified.0 = 1;
    source.there.state.lock().listed = listed;
    source.there.state.lock().role = Some(Role::Standby);
    source.step().await;
    let requests = source.there.state.lock().peer_requests.clone();
    assert!(matches!(requests[..], [PeerRequest::Marker(_)]));
    source.world.shutdown().await;
}

#[tokio::test]
async fn named_key_must_be_granted_and_enabled() {
    let source = Source::new().await;
    let keys = &source.world.keys;
    let name = KeyName::new("k").unwrap();
    keys.create_named(&name, None).await.unwrap();
    source.world.put_under(&name, "a", &bytes(1, 1)).await;
    source.step().await;
    assert_eq!(source.backlog(), (1, 1));
    assert!(source.verify().await.differences[0].what.contains("named key"));

    keys.grant_named(&name, Grantee::Bucket(source.bucket), true)
        .await
        .unwrap();
    keys.enable_named(&name, false).await.unwrap();
    source.step().await;
    assert_eq!(source.backlog(), (1, 1));

    keys.enable_named(&name, true).await.unwrap();
    source.step().await;
    assert_eq!(source.there.sizes("a"), [1]);
    source.world.shutdown().await;
}

#[tokio::test]
async fn refused_version_is_reported_until_it_arrives() {
    let source = Source::new().await;
    source.there.state.lock().refused_size = Some(1);
    source.write("a", &[1]).await;
    let code = Code::ReplicationFailing;
    assert_set_while_leading(&source.world, &mut ReplicateBuckets::default(), code).await;
    source.there.state.lock().refused_size = None;
    source.step().await;
    step_until(&source.world, &mut ReplicateBuckets::default(), code, false).await;
    source.world.shutdown().await;
}
