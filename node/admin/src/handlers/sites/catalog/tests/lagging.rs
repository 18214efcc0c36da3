//! The order of removals, and what a standby claims, while uploads are behind. The tests act as the sender.

use node_storage::replication::wake_count;
use raft_machine::job_rows;
use raft_types::replication::{Compared, Kind, Mark, Marks, Progress, ReplicationChange, Revisions};
use raft_types::rules::JobRow;

use super::*;
use crate::handlers::sites::{completeness, frontier, removal_order};

struct Lagging {
    a: Arc<Node>,
    b: Arc<Node>,
    bucket: BucketId,
}

impl Lagging {
    /// The standby has `dump-1`. The primary has replaced it with `dump-2`, and that with `dump-3`.
    async fn new() -> Self {
        let (a, b) = Box::pin(sites("", "")).await;
        let bucket = a.share_data_bucket().await;
        let both = Self { a, b, bucket };
        both.finish_comparison(0).await;
        both.a.write_object("dump-1").await;
        both.mark_head(Progress::Sent("null".to_owned())).await;
        both.refresh().await;
        let claim = both.claim().unwrap();
        for (new, old) in [("dump-2", "dump-1"), ("dump-3", "dump-2")] {
            both.a.write_object(new).await;
            Box::pin(both.a.world.delete(old)).await.unwrap();
        }
        assert_eq!(both.send().await, 2);
        both.refresh().await;
        assert_eq!(both.claim(), Some(claim));
        both
    }

    fn view(&self) -> raft::View {
        self.a.world.metadata.local()
    }

    fn round(&self) -> u64 {
        replication::site(&self.view(), self.bucket)
            .unwrap()
            .unwrap()
            .round
    }

    /// `extras` counts the versions that only the standby has.
    async fn finish_comparison(&self, extras: u8) {
        let there = self.b.data_bucket().unwrap();
        let goal = Compared {
            round: self.round(),
            incarnation: queries::identity(&self.view()).unwrap().unwrap().incarnation,
            destination: String::new(),
            instance: Some(replication::instance(&self.b.world.metadata.local(), there).unwrap()),
        };
        // The encoding of a last comparison with this goal, that count and a start index of two bytes.
        let mut row = vec![10_u8, 43, 10, 32];
        row.extend(queries::revision_of(goal.encode()).0);
        let request = wake_count(&self.view(), self.bucket).unwrap();
        if request > 0 {
            row[1] += 2;
            row.extend([16, request as u8]);
        }
        row.extend([58, 4, 8, Kind::OnlyThere.number(), 16, extras]);
        let index = self.view().applied_index();
        row.extend([64, (index as u8) | 0x80, (index >> 7) as u8]);
        let store = job_rows::replace(&self.view(), JobRow::Comparisons(self.bucket), row).unwrap();
        self.a.done(store).await;
        self.a
            .done(Command::replication(
                self.bucket,
                ReplicationChange::Compared(goal),
            ))
            .await;
    }

    fn head(&self) -> (VersionId, raft_types::replication::PendingRecord) {
        replication::pending(&self.view(), self.bucket, None, 1)
            .unwrap()
            .remove(0)
    }

    async fn mark_head(&self, progress: Progress) {
        let (version, row) = self.head();
        let marks = vec![Mark {
            key: row.key,
            version,
            seen: Revisions::default(),
            progress,
        }];
        let round = self.round();
        self.a
            .done(Command::replication(
                self.bucket,
                ReplicationChange::Mark(Marks { round, marks }),
            ))
            .await;
    }

    /// Returns how many removals still wait.
    async fn send(&self) -> usize {
        let channel = self.a.channel().await;
        let problems = Box::pin(removals::send(&self.a.service, &channel)).await.unwrap();
        assert!(problems.is_empty(), "{problems:?}");
        pair::removals(self.a.world.view().await.tables(), None, 9)
            .unwrap()
            .len()
    }

    async fn refresh(&self) {
        Box::pin(frontier::send_changed(&self.a.service, BTreeMap::new()))
            .await
            .unwrap();
    }

    fn claim(&self) -> Option<MillisUtc> {
        let view = self.b.world.metadata.local();
        completeness::claim(&view, &self.b.pair(), self.b.data_bucket().unwrap()).unwrap()
    }

    /// Returns whether the standby has a conflict.
    async fn report(&self, reporter: &mut terms::TermReporter) -> bool {
        let channel = self.a.channel().await;
        let problem = Box::pin(reporter.report(&self.a.service, &self.a.pair(), &channel)).await;
        problem.unwrap().is_some()
    }

    /// Reports as a copy of the primary that has started later.
    async fn report_as_copy(&self) {
        let leader = Some(raft_types::pair::terms::LeaderTerm {
            incarnation: queries::identity(&self.view()).unwrap().unwrap().incarnation,
            term: self.a.service.metadata.leadership().term + 1,
            started: MillisUtc(1),
        });
        let report = TermReport {
            leader,
            compared: None,
        };
        Box::pin(terms::serve(&self.b.service, &self.b.pair(), report))
            .await
            .unwrap();
    }

    /// Once removals have overtaken `dump-3`, the standby claims nothing until it has arrived.
    async fn catch_up(self) {
        assert_eq!(self.claim(), None);
        self.refresh().await;
        assert_eq!(self.claim(), None);
        self.mark_head(Progress::Sent("null".to_owned())).await;
        assert_eq!(self.send().await, 0);
        self.refresh().await;
        assert!(self.claim().is_some());
        shut_down([self.a, self.b]).await;
    }
}

#[tokio::test]
async fn removals_follow_the_claim_once_the_gap_is_closed() {
    let both = Box::pin(Lagging::new()).await;
    both.a.write_object("later").await;
    both.mark_head(Progress::Sent("null".to_owned())).await;
    assert_eq!(both.send().await, 0);
    assert_eq!(both.claim(), Some(both.head().1.since));
    for state in [PairState::Primary, PairState::Standby] {
        both.b.join(&both.a, state).await;
    }
    assert_eq!(both.claim(), None);
    shut_down([both.a, both.b]).await;
}

#[tokio::test]
async fn removals_wait_for_a_gap_for_one_day() {
    let both = Box::pin(Lagging::new()).await;
    let start = pair::removal_order(&both.view(), both.bucket)
        .unwrap()
        .waiting
        .unwrap();
    let after = |millis| removal_order::plan(&both.view(), both.bucket, start.time.plus_millis(millis));
    assert_eq!(after(removal_order::LONGEST_WAIT_MS - 1).unwrap().new_order, None);
    let release = after(removal_order::LONGEST_WAIT_MS).unwrap().new_order;
    both.a.done(release.unwrap()).await;
    assert_eq!(both.send().await, 1);
    Box::pin(both.catch_up()).await;
}

#[tokio::test]
async fn a_switch_ends_the_wait_for_a_gap() {
    let both = Box::pin(Lagging::new()).await;
    Box::pin(removals::stop_waiting_for_gaps(&both.a.service))
        .await
        .unwrap();
    assert_eq!(both.send().await, 1);
    Box::pin(both.catch_up()).await;
}

#[tokio::test]
async fn a_failed_upload_holds_up_no_other_key() {
    let both = Box::pin(Lagging::new()).await;
    both.mark_head(Progress::Failed("refused".to_owned())).await;
    assert_eq!(both.send().await, 0);
    Box::pin(both.catch_up()).await;
}

#[tokio::test]
async fn a_full_standby_takes_removals_and_names_its_history() {
    let both = Box::pin(Lagging::new()).await;
    both.b.join(&both.a, PairState::Primary).await;
    for _ in 0..2 {
        both.b.write_object("replaced").await;
    }
    both.b.join(&both.a, PairState::Standby).await;
    let mut order = pair::removal_order(&both.view(), both.bucket).unwrap();
    order.refused = Some(both.head().0);
    let refusal = pair::set_removal_order(&both.view(), both.bucket, order).unwrap();
    both.a.done(refusal.unwrap()).await;
    assert_eq!(both.send().await, 0);
    let problem = completeness::space_problem(&both.b.world.metadata.local(), &both.b.pair());
    assert!(problem.unwrap().unwrap().contains("history set bucket --window"));
    Box::pin(both.catch_up()).await;
}

#[tokio::test]
async fn a_standby_with_its_own_versions_claims_nothing() {
    let both = Box::pin(Lagging::new()).await;
    both.mark_head(Progress::Sent("null".to_owned())).await;
    for extras in [1, 0] {
        both.finish_comparison(extras).await;
        both.refresh().await;
        assert_eq!(both.claim().is_some(), extras == 0);
    }
    shut_down([both.a, both.b]).await;
}

#[tokio::test]
async fn a_comparison_from_below_level_9_supports_no_claim() {
    let both = Box::pin(Lagging::new()).await;
    both.mark_head(Progress::Sent("null".to_owned())).await;
    let row = JobRow::Comparisons(both.bucket);
    let mut stored = job_rows::record(&both.view(), row).unwrap().cursor.to_vec();
    // The start index takes the last three bytes.
    stored.truncate(stored.len() - 3);
    stored[1] -= 3;
    let store = job_rows::replace(&both.view(), row, stored).unwrap();
    both.a.done(store).await;
    both.refresh().await;
    assert_eq!(both.claim(), None);

    both.finish_comparison(0).await;
    both.refresh().await;
    assert!(both.claim().is_some());
    shut_down([both.a, both.b]).await;
}

#[tokio::test]
async fn a_purge_withholds_the_claim_until_the_next_comparison() {
    let both = Box::pin(Lagging::new()).await;
    both.b.join(&both.a, PairState::Primary).await;
    both.b.write_object("live").await;
    both.b.join(&both.a, PairState::Standby).await;
    both.mark_head(Progress::Sent("null".to_owned())).await;
    let there = both.b.data_bucket().unwrap();
    for (key, is_claimed) in [("absent", true), ("live", false)] {
        completeness::record_purge(&both.b.service, there, key.parse().unwrap())
            .await
            .unwrap();
        both.refresh().await;
        assert_eq!(both.claim().is_some(), is_claimed, "{key}");
    }
    // Neither a discard nor a new revision of the pair's row forgets the purge.
    Box::pin(completeness::forget(&both.b.service)).await.unwrap();
    both.b.join(&both.a, PairState::Standby).await;
    both.refresh().await;
    assert_eq!(both.claim(), None);

    both.a.write_object("later").await;
    both.finish_comparison(0).await;
    Box::pin(both.catch_up()).await;
}

#[tokio::test]
async fn a_second_primary_withholds_the_claim_until_a_comparison() {
    let both = Box::pin(Lagging::new()).await;
    // Only the data bucket gets comparisons here.
    both.a
        .done(Command::DeleteBucket(DeleteBucket {
            bucket: both.a.photos(),
        }))
        .await;
    assert!(both.a.sync().await.is_empty());
    both.mark_head(Progress::Sent("null".to_owned())).await;
    let mut original = terms::TermReporter::default();
    assert!(!both.report(&mut original).await);
    both.report_as_copy().await;
    assert!(both.claim().is_some(), "a higher term alone is an election");

    // While the copy reports, no comparison ends the conflict.
    for _ in 0..2 {
        assert!(both.report(&mut original).await);
        both.finish_comparison(0).await;
        both.refresh().await;
        assert_eq!(both.claim(), None);
        both.report_as_copy().await;
    }
    for _ in 0..3 {
        assert!(both.report(&mut original).await);
    }
    assert_eq!(wake_count(&both.view(), both.bucket).unwrap(), 2);
    let status = crate::handlers::sites::status::describe(&both.b.service, &both.b.pair()).unwrap();
    assert!(status.problems.concat().contains("two primaries"), "{status:?}");
    let admin = AdminCaller::local(None);
    let step = Box::pin(switching::demote(
        &both.a.service,
        &admin,
        &SiteOptions::default(),
    ))
    .await;
    assert!(step.unwrap().waiting_for.unwrap().contains("two primaries"));

    both.finish_comparison(0).await;
    assert!(!both.report(&mut original).await);
    assert!(both.claim().is_some());
    shut_down([both.a, both.b]).await;
}

#[tokio::test]
async fn a_standby_that_refuses_term_reports_is_no_problem() {
    let both = Box::pin(Lagging::new()).await;
    both.b.is_earlier_release.store(true, Ordering::Relaxed);
    assert!(!both.report(&mut terms::TermReporter::default()).await);
    let channel = both.a.channel().await;
    assert_eq!(Box::pin(terms::switch_delay(&channel)).await.unwrap(), None);
    drop(channel);
    shut_down([both.a, both.b]).await;
}

#[tokio::test]
async fn leaving_sse_c_versions_needs_consent_and_skips_no_other_check() {
    let both = Box::pin(Lagging::new()).await;
    let failure = "it is encrypted with a key that only its client has (SSE-C)";
    both.mark_head(Progress::Failed(failure.to_owned())).await;
    let admin = AdminCaller::local(None);
    let mut options = SiteOptions::default();
    let refusal = Box::pin(switching::demote(&both.a.service, &admin, &options)).await;
    let refusal = refusal.unwrap_err().to_string();
    assert!(
        refusal.contains("1 SSE-C version") && refusal.contains("dump-3"),
        "{refusal}"
    );

    options.leave_sse_c = true;
    let step = Box::pin(switching::demote(&both.a.service, &admin, &options)).await;
    assert!(step.unwrap().waiting_for.unwrap().contains("being compared"));
    assert_eq!(both.a.pair().state, PairState::Primary);
    shut_down([both.a, both.b]).await;
}
