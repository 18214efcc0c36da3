//! What the sender of a covered bucket does in each role of its site.

use raft_machine::pair;
use raft_types::commands::Mirror;
use raft_types::pair::catalog::MirroredRecord;
use raft_types::pair::{PairChange, PairRecord, PairState, SetPair};

use super::covered::covered;
use super::*;
use crate::replication::{last_comparison, unqueue_commands};

fn stored_pair(source: &Source) -> PairRecord {
    pair::get(&source.world.metadata.local()).unwrap().unwrap()
}

async fn enter(source: &Source, state: PairState, period: u64) {
    let old = stored_pair(source);
    let revision = old.revision;
    let pair = Some(Box::new(PairRecord { state, period, ..old }));
    source
        .execute(PairChange::Set(SetPair { revision, pair }).command())
        .await;
}

async fn put_row(source: &Source, name: String) {
    let record = MirroredRecord {
        bucket: Some(source.bucket),
        revision: 1,
        ..MirroredRecord::default()
    };
    let mirror = Mirror {
        pair_revision: stored_pair(source).revision,
        name,
        record: Some(record),
        command: None,
    };
    source.execute(Command::Mirror(Box::new(mirror))).await;
}

/// The destination lists the bucket's only version.
async fn primary() -> Source {
    let source = Box::pin(covered(PairState::Primary)).await;
    put_row(&source, format!("bucket/{}", source.name)).await;
    let page = replication::list(&source.world.metadata.local(), source.bucket, None).unwrap();
    source.there.state.lock().listed = page.versions;
    source
}

fn is_compared(source: &Source) -> bool {
    last_comparison(&source.world.metadata.local(), source.bucket)
        .unwrap()
        .is_some()
}

async fn until_compared(source: &Source) {
    until("a comparison", || async {
        is_compared(source).then_some(()).ok_or_else(String::new)
    })
    .await;
}

#[tokio::test]
async fn a_former_primary_keeps_its_queue_and_sends_no_request() {
    let source = Box::pin(primary()).await;
    source.write("unsent", &[2]).await;
    for state in [PairState::Fenced, PairState::Standby, PairState::HandedOver] {
        enter(&source, state, 3).await;
        source.step().await;
        assert_eq!(source.there.state.lock().peer_calls, 0);
        assert_eq!(source.backlog(), (1, 0));
    }
    enter(&source, PairState::Primary, 4).await;
    source.step().await;
    assert!(source.there.state.lock().keys.contains_key("unsent"));
}

#[tokio::test]
async fn unqueued_versions_stay() {
    let source = Box::pin(primary()).await;
    source.write("unsent", &[2]).await;
    source.tag("unsent", "changed").await;
    enter(&source, PairState::Standby, 3).await;
    let commands = || unqueue_commands(&source.world.metadata.local()).unwrap();
    for command in commands() {
        source.execute(command).await;
    }
    assert!(commands().is_empty());
    assert_eq!(source.backlog(), (0, 0));
    assert_eq!(source.current("unsent").size, 2);
}

#[tokio::test]
async fn a_comparison_counts_only_within_its_period() {
    let source = Box::pin(primary()).await;
    for period in [1, 3, 5] {
        enter(&source, PairState::Primary, period).await;
        assert!(!is_compared(&source));
        let job = source.start();
        until_compared(&source).await;
        job.stop().await;
    }
}

#[tokio::test]
async fn the_history_job_ends_the_pairs_window_at_a_primary() {
    let source = Box::pin(covered(PairState::Standby)).await;
    for state in [PairState::Standby, PairState::Primary] {
        enter(&source, state, 1).await;
        let (_stop, stopped) = watch::channel(false);
        let shared = source.world.jobs.shared.clone();
        Box::pin(runner::run_once(
            crate::jobs::history::History::default(),
            shared,
            stopped,
        ))
        .await;
        let record = raft_machine::history::record(&source.world.metadata.local(), source.bucket).unwrap();
        assert_eq!(record.is_protected, state == PairState::Standby);
    }
}

#[tokio::test]
async fn a_bucket_is_compared_again_once_the_standby_has_level_9() {
    let source = Box::pin(primary()).await;
    let last = || last_comparison(&source.world.metadata.local(), source.bucket).unwrap();
    let job = source.start();
    until_compared(&source).await;
    assert_eq!(last().unwrap().start_index, None);

    let standby = stored_pair(&source).peer.unwrap().cluster;
    put_row(&source, pair::level_9_row(standby)).await;
    until("a comparison with a start index", || async {
        last().unwrap().start_index.map(drop).ok_or_else(String::new)
    })
    .await;
    job.stop().await;
}

#[tokio::test]
async fn an_idle_bucket_sends_no_request_until_it_is_woken() {
    let source = Box::pin(primary()).await;
    put_row(
        &source,
        pair::level_9_row(stored_pair(&source).peer.unwrap().cluster),
    )
    .await;
    let job = source.start();
    until_compared(&source).await;
    let calls = || source.there.state.lock().peer_calls;
    until("silence for several check intervals", || async {
        let before = calls();
        tokio::time::sleep(Duration::from_millis(600)).await;
        (calls() == before).then_some(()).ok_or_else(String::new)
    })
    .await;

    source.there.state.lock().incarnation = 7;
    source
        .execute(crate::replication::wake_command(source.bucket))
        .await;
    until("a comparison with the restored standby", || async {
        let site = replication::site(&source.world.metadata.local(), source.bucket).unwrap();
        let instance = site.unwrap().compared.unwrap().instance.unwrap();
        (instance == "7").then_some(()).ok_or(instance)
    })
    .await;
    job.stop().await;
}
