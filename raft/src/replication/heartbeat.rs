//! Sends heartbeats one at a time over a long-lived stream.
//!
//! Every read waits for a heartbeat, and a separate RPC for each would cost both nodes more than the rest of a small
//! GET.

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::append::Answer;
use crate::consensus::TypeConfig;
use crate::network::CallFailed;

type Request = AppendEntriesRequest<TypeConfig>;

/// The call to one peer, while no answer is outstanding on it.
///
/// An answer confirms leadership as of the moment of its request. Taken for that of a later request, it would let a
/// deposed leader serve a read. So an exchange owns the call, and one that is given up takes the call with it.
#[derive(Default)]
pub(super) struct Heartbeats {
    /// Never locked: openraft wants its clients to be `Sync`, which a stream is not.
    idle: Mutex<Option<Call>>,
}

struct Call {
    requests: mpsc::Sender<Request>,
    answers: BoxStream<'static, Answer>,
}

impl Heartbeats {
    /// Sends a request and waits for its answer. `open` makes a call where there is none.
    pub(super) async fn exchange<F>(
        &mut self,
        request: Request,
        open: impl FnOnce(ReceiverStream<Request>) -> F,
    ) -> Answer
    where
        F: Future<Output = Result<BoxStream<'static, Answer>, CallFailed>>,
    {
        let mut call = match self.idle.get_mut().take() {
            Some(call) if !call.requests.is_closed() => {
                call.requests.try_send(request).map_err(|_| ended())?;
                call
            }
            _ => {
                let (requests, sent) = mpsc::channel(1);
                // Before the opening, so that both are one round trip.
                requests.try_send(request).map_err(|_| ended())?;
                let answers = open(ReceiverStream::new(sent)).await?;
                Call { requests, answers }
            }
        };
        let answer = call.answers.next().await.ok_or_else(ended)?;
        // The peer ends the call after any other.
        if matches!(answer, Ok(Ok(_))) {
            *self.idle.get_mut() = Some(call);
        }
        answer
    }
}

fn ended() -> CallFailed {
    Status::unavailable("the peer closed the stream").into()
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::FutureExt;

    use super::*;
    use crate::consensus::{Vote, log_id};

    fn request(index: u64) -> Request {
        Request {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(log_id(1, index)),
            entries: Vec::new(),
            leader_commit: None,
        }
    }

    #[tokio::test]
    async fn a_call_is_kept_and_a_late_answer_is_never_that_of_the_next_request() {
        let mut heartbeats = Heartbeats::default();
        let opened = Cell::new(0);
        let slow_echo = |requests: ReceiverStream<Request>| {
            opened.set(opened.get() + 1);
            let answers = requests.then(|request| async move {
                tokio::task::yield_now().await;
                Ok(Ok(request.prev_log_id))
            });
            std::future::ready(Ok(answers.boxed()))
        };
        for index in 1..=3 {
            let answer = heartbeats.exchange(request(index), slow_echo).await;
            assert_eq!(answer.unwrap(), Ok(Some(log_id(1, index))));
        }
        assert_eq!(opened.get(), 1);

        assert!(
            heartbeats
                .exchange(request(4), slow_echo)
                .now_or_never()
                .is_none()
        );
        let answer = heartbeats.exchange(request(5), slow_echo).await;
        assert_eq!(answer.unwrap(), Ok(Some(log_id(1, 5))));
    }
}
