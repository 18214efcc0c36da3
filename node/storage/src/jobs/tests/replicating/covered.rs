//! The sender of a bucket that a site pair covers.

use raft_types::commands::Mirror;
use raft_types::pair::catalog::MirroredRecord;
use raft_types::pair::removals::{QueueEdit, QueueEdits};
use raft_types::pair::{PairChange, PairRecord, PairState, SITE_USER, SetPair, SiteAddress};
use raft_types::records::AccessKeyRecord;
use raft_types::replication::{Finding, Kind};
use raft_types::{ClusterId, MillisUtc};

use super::*;

pub(super) async fn covered(state: PairState) -> Source {
    let source = Source::without_rule().await;
    let there = Arc::<Destination>::clone(&source.there);
    source
        .world
        .gateway
        .targets
        .fakes
        .lock()
        .insert(SITE_USER.to_owned(), there);
    source.there.state.lock().role = Some(Role::Standby);
    source.write("a", &[1]).await;
    let key = AccessKeyRecord {
        id: "link".to_owned(),
        secret: Default::default(),
        created: MillisUtc(0),
        disabled: false,
        expires: None,
        actions: Vec::new(),
        scopes: Vec::new(),
        description: String::new(),
    };
    let peer = SiteAddress {
        cluster: ClusterId([9; 16]),
        endpoint: String::new(),
        region: String::new(),
        authorities: String::new(),
    };
    let pair = Some(Box::new(PairRecord {
        revision: 0,
        state,
        period: 1,
        peer: Some(peer),
        keys: vec![key],
        excluded: Vec::new(),
        drain_until: None,
        history_millis: 60_000,
    }));
    source
        .execute(PairChange::Set(SetPair { revision: 0, pair }).command())
        .await;
    source.execute(PairChange::Cover(source.bucket).command()).await;
    source
}

#[tokio::test]
async fn versions_wait_for_the_catalog_and_lost_ones_are_repaired() {
    let source = Box::pin(covered(PairState::Primary)).await;
    source.step().await;
    assert!(source.there.state.lock().keys.is_empty());
    let view = source.world.metadata.local();
    let announce = Mirror {
        pair_revision: raft_machine::pair::get(&view).unwrap().unwrap().revision,
        name: format!("bucket/{}", source.name),
        record: Some(MirroredRecord {
            bucket: Some(source.bucket),
            ..MirroredRecord::default()
        }),
        command: None,
    };
    source.execute(Command::Mirror(Box::new(announce))).await;
    let link = Link::open(&source.world.gateway, source.bucket).await.unwrap();
    Box::pin(link.compare()).await.unwrap();
    assert_eq!(source.backlog(), (1, 0));
    let version = source.current("a").version;
    let item = link.read("a".parse().unwrap(), version).await.unwrap().unwrap();
    let progress = Box::pin(link.send(&item)).await.unwrap();
    let mark = raft_types::replication::Mark {
        key: "a".parse().unwrap(),
        version,
        seen: Revisions::default(),
        progress,
    };
    link.mark(&[mark]).await.unwrap();

    // The destination lists nothing yet.
    assert_eq!(source.verify().await.repairs.len(), 1);
    source.there.state.lock().listed = replication::list(&view, source.bucket, None).unwrap().versions;
    assert!(source.verify().await.repairs.is_empty());
    let kind = Kind::Lost;
    source.there.state.lock().findings = vec![Finding { version, kind }];
    assert_eq!(source.verify().await.repairs.len(), 1);

    let targets = vec![raft_types::commands::DeleteTarget {
        key: "a".parse().unwrap(),
        version: Some(raft_types::records::VersionName::Id(version)),
        conditions: None,
    }];
    let delete = raft_types::commands::DeleteObjects {
        bucket: source.bucket,
        targets,
        owner: None,
    };
    source.execute(Command::DeleteObjects(delete)).await;
    assert!(
        source.verify().await.counts.is_empty(),
        "a queued removal is no difference"
    );
    // An upload that ends after the delete queues the removal again.
    Box::pin(link.send(&item)).await.unwrap();
    let queued = || raft_machine::pair::removals(&source.world.metadata.local(), None, 9).unwrap();
    assert_eq!(queued().len(), 2);

    // A version that outlives its removals is reported.
    let bucket = source.bucket;
    let edits = Vec::from_iter(queued().into_iter().map(|(row, _)| QueueEdit {
        bucket,
        position: row.position,
        version: row.version,
        removal: None,
    }));
    source
        .execute(PairChange::EditQueue(QueueEdits { edits }).command())
        .await;
    assert_eq!(source.verify().await.counts.get(&Kind::OnlyThere), Some(&1));

    let delete = raft_types::commands::DeleteBucket { bucket };
    source.execute(Command::DeleteBucket(delete)).await;
    // Even a failed upload may have arrived.
    let _ = Box::pin(link.send(&item)).await;
    assert_eq!(queued().len(), 1);
}

#[tokio::test]
async fn a_refusal_for_space_counts_while_its_version_is_pending() {
    let source = Box::pin(covered(PairState::Primary)).await;
    let link = Link::open(&source.world.gateway, source.bucket).await.unwrap();
    Box::pin(link.compare()).await.unwrap();
    source.there.state.lock().is_full = true;
    let key: ObjectKey = "a".parse().unwrap();
    let version = source.current("a").version;
    let item = link.read(key.clone(), version).await.unwrap().unwrap();
    Box::pin(link.send(&item)).await.unwrap_err();
    let order = || raft_machine::pair::removal_order(&source.world.metadata.local(), source.bucket);
    assert_eq!(order().unwrap().refused, Some(version));
    let mark = raft_types::replication::Mark {
        key,
        version,
        seen: Revisions::default(),
        progress: raft_types::replication::Progress::Sent("0".to_owned()),
    };
    link.mark(&[mark]).await.unwrap();
    assert_eq!(order().unwrap().refused, None);
}

#[tokio::test]
async fn a_standby_keeps_or_discards_its_extras() {
    let source = Box::pin(covered(PairState::Standby)).await;
    let link = Link::open(&source.world.gateway, source.bucket).await.unwrap();
    for keeps in [true, false] {
        assert!(Box::pin(link.count_extras()).await.unwrap().is_some());
        Box::pin(link.resolve_extras(keeps)).await.unwrap();
        assert_eq!(Box::pin(link.count_extras()).await.unwrap().is_some(), keeps);
        assert_eq!(source.backlog(), (u64::from(keeps), 0));
        let history = raft_machine::history::record(&source.world.metadata.local(), source.bucket);
        assert_eq!(history.unwrap().versions, u64::from(!keeps));
    }
}
