use futures_util::{FutureExt, stream};
use openraft::raft::StreamAppendError;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::*;
use crate::consensus::{Vote, log_id};
use crate::network::append::Answer;
use crate::testing::blank;

struct Replication {
    input: mpsc::UnboundedSender<Request>,
    outgoing: Outgoing<UnboundedReceiverStream<Request>>,
    acks: Acks,
}

impl Replication {
    fn new() -> Self {
        let (input, requests) = mpsc::unbounded_channel();
        let acks = Acks::default();
        let requests = UnboundedReceiverStream::new(requests);
        let outgoing = Outgoing::new(requests, acks.clone());
        Self {
            input,
            outgoing,
            acks,
        }
    }

    /// Offers the entries after `previous` up to `last`, and returns whether they are sent at once.
    fn offer(&mut self, previous: u64, last: u64, commit: u64) -> bool {
        let request = Request {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(log_id(1, previous)),
            entries: (previous + 1..=last).map(|index| blank(1, index)).collect(),
            leader_commit: Some(log_id(1, commit)),
        };
        self.input.send(request).unwrap();
        self.sends_now()
    }

    fn sends_now(&mut self) -> bool {
        self.outgoing.next().now_or_never().flatten().is_some()
    }

    fn respond(&self, response: Answer) -> Option<Answer> {
        let mut filtered = self.acks.clone().filter(stream::iter([response]).boxed());
        filtered.next().now_or_never().flatten()
    }

    /// The index that openraft sees when the follower acknowledges `index`.
    fn acknowledge(&self, index: u64) -> Option<u64> {
        let response = self.respond(Ok(Ok(Some(log_id(1, index)))))?;
        Some(response.unwrap().unwrap().unwrap().index())
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_never_acknowledges_a_later_request() {
    let mut replication = Replication::new();
    assert!(replication.offer(4, 5, 1));
    assert!(replication.offer(5, 6, 1));
    assert!(replication.offer(6, 6, 2));
    assert!(replication.offer(6, 6, 3));
    let seen = [5, 6, 6, 6].map(|index| replication.acknowledge(index));
    assert_eq!(seen, [Some(5), Some(5), None, Some(6)]);
}

#[tokio::test(start_paused = true)]
async fn a_rejection_is_never_dropped() {
    let mut replication = Replication::new();
    assert!(replication.offer(5, 5, 1));
    assert!(replication.offer(5, 5, 2));
    let rejection = StreamAppendError::HigherVote(Vote::new_committed(2, 2));
    let seen = replication.respond(Ok(Err(rejection)));
    assert!(matches!(seen, Some(Ok(Err(StreamAppendError::HigherVote(_))))));
}
