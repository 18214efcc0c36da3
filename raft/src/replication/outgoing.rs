//! The requests of one replication stream, with the commit index piggybacked on entries.
//!
//! openraft follows each commit with a request that carries only the commit index. Under sustained writes that
//! request is held back, and dropped when the next one supersedes it. This only delays the follower's apply: a read
//! or write that needs the index waits for it, and releases the request.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::Fuse;
use futures_util::{FutureExt, Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::acks::Acks;
use crate::consensus::TypeConfig;

/// How long after sending one commit index the next may be held back. Longer than openraft's tick of 20 ms, because
/// arming the runtime's earliest timer costs a system call.
const COMMIT_INTERVAL: Duration = Duration::from_millis(25);

type Request = AppendEntriesRequest<TypeConfig>;

/// Filters openraft's requests to one follower, and records them in [`Acks`].
pub(super) struct Outgoing<S> {
    input: Fuse<S>,
    acks: Acks,
    /// The index up to which the follower needs commits without delay.
    demand: watch::Receiver<u64>,
    sent_commit: u64,
    hold_until: Instant,
    held: Option<Held>,
}

struct Held {
    request: Request,
    /// Completes when the request must be sent.
    due: BoxFuture<'static, ()>,
}

impl<S: Stream> Outgoing<S> {
    pub(super) fn new(input: S, acks: Acks, demand: watch::Receiver<u64>) -> Self {
        Self {
            input: input.fuse(),
            acks,
            demand,
            sent_commit: 0,
            hold_until: Instant::now(),
            held: None,
        }
    }

    fn may_hold(&self, request: &Request) -> bool {
        // Otherwise a commit may depend on this request's response; see `Acks`.
        let is_all_committed = request.leader_commit >= request.prev_log_id;
        request.entries.is_empty() && is_all_committed && Instant::now() < self.hold_until
    }

    fn hold(&mut self, request: Request) {
        let due = wait_until_due(self.demand.clone(), self.sent_commit, self.hold_until).boxed();
        self.held = Some(Held { request, due });
    }

    fn release(&mut self, request: Request) -> Request {
        // A later request carries at least the same commit index.
        self.held = None;
        let commit = request.leader_commit.map_or(0, |commit| commit.index());
        if commit > self.sent_commit {
            self.sent_commit = commit;
            self.hold_until = Instant::now() + COMMIT_INTERVAL;
        }
        self.acks.note_sent(&request);
        request
    }
}

async fn wait_until_due(mut demand: watch::Receiver<u64>, sent_commit: u64, deadline: Instant) {
    let needed = demand.wait_for(|&index| index > sent_commit);
    // The request is also due on a timeout or shutdown.
    drop(timeout_at(deadline, needed).await);
}

impl<S: Stream<Item = Request> + Unpin> Stream for Outgoing<S> {
    type Item = Request;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Request>> {
        let this = self.get_mut();
        while let Poll::Ready(Some(request)) = this.input.poll_next_unpin(context) {
            this.acks.note_read(&request);
            if !this.may_hold(&request) {
                return Poll::Ready(Some(this.release(request)));
            }
            this.hold(request);
        }
        if !this.input.is_done() {
            let Some(held) = &mut this.held else {
                return Poll::Pending;
            };
            ready!(held.due.poll_unpin(context));
        }
        let held = this.held.take();
        Poll::Ready(held.map(|held| this.release(held.request)))
    }
}

#[cfg(test)]
mod tests;
