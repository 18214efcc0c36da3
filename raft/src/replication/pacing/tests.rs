use super::*;

const LEADER: RaftId = 1;

/// Followers 2 to 5, which acknowledged a heartbeat after 2 to 5 ms.
struct Fixture {
    followers: Followers,
    voter_sets: Vec<BTreeSet<RaftId>>,
    start: Instant,
}

impl Fixture {
    fn new(voter_sets: &[&[RaftId]]) -> Self {
        let mut fixture = Self {
            followers: Followers::default(),
            voter_sets: voter_sets
                .iter()
                .map(|set| set.iter().copied().collect())
                .collect(),
            start: Instant::now(),
        };
        for id in 2..=5 {
            fixture.send(id, 0);
            fixture.ack(id, id);
        }
        fixture
    }

    fn at(&self, millis: u64) -> Instant {
        self.start + Duration::from_millis(millis)
    }

    fn send(&mut self, id: RaftId, millis: u64) {
        self.followers.note_sent(id, self.at(millis));
    }

    fn ack(&mut self, id: RaftId, millis: u64) {
        self.followers.note_ack(id, self.at(millis));
    }

    fn hold(&mut self, id: RaftId, millis: u64) -> Option<Instant> {
        self.followers.hold(id, LEADER, &self.voter_sets, self.at(millis))
    }
}

fn held(voter_sets: &[&[RaftId]]) -> Vec<RaftId> {
    let mut fixture = Fixture::new(voter_sets);
    (2..=5).filter(|&id| fixture.hold(id, 6).is_some()).collect()
}

#[test]
fn the_fastest_majority_is_not_held() {
    assert_eq!(held(&[&[1, 2, 3]]), [3, 4, 5]);
    assert_eq!(held(&[&[1, 2, 3, 4]]), [4, 5]);
    assert_eq!(held(&[&[1, 2, 3, 4, 5]]), [4, 5]);
}

#[test]
fn only_voters_count() {
    assert_eq!(held(&[&[1, 4, 5]]), [5], "2 and 3 are learners");
    assert_eq!(held(&[&[2, 3, 4]]), [4, 5], "the leader is leaving");
    assert_eq!(held(&[&[1, 2, 3], &[1, 4, 5]]), [5], "joint consensus");
}

#[test]
fn a_hold_ends_one_interval_after_the_last_heartbeat() {
    let mut fixture = Fixture::new(&[&[1, 2, 3]]);
    assert_eq!(fixture.hold(3, 6), Some(fixture.at(10)));
    assert_eq!(fixture.hold(3, 10), None);
}

#[test]
fn a_failing_follower_leaves_the_majority() {
    let mut fixture = Fixture::new(&[&[1, 2, 3]]);
    fixture.send(2, 3);
    fixture.send(2, 7);
    assert_eq!(fixture.hold(3, 7), None);
    assert_eq!(fixture.hold(2, 7), Some(fixture.at(17)));
}

#[test]
fn a_held_follower_does_not_replace_a_slow_one() {
    let mut fixture = Fixture::new(&[&[1, 2, 3]]);
    assert!(fixture.hold(3, 3).is_some());
    fixture.send(2, 3);
    fixture.ack(2, 9);
    assert_eq!(fixture.hold(2, 9), None);

    fixture.send(3, 10);
    assert!(fixture.hold(2, 10).is_some());
}
