//! The requests of one replication stream.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::{Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;

use super::acks::Acks;
use crate::consensus::TypeConfig;

type Request = AppendEntriesRequest<TypeConfig>;

/// Records openraft's requests in [`Acks`].
pub(super) struct Outgoing<S> {
    input: S,
    acks: Acks,
}

impl<S> Outgoing<S> {
    pub(super) fn new(input: S, acks: Acks) -> Self {
        Self { input, acks }
    }
}

impl<S: Stream<Item = Request> + Unpin> Stream for Outgoing<S> {
    type Item = Request;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Request>> {
        let request = ready!(self.input.poll_next_unpin(context));
        if let Some(request) = &request {
            self.acks.note_read(request);
            self.acks.note_sent(request);
        }
        Poll::Ready(request)
    }
}

#[cfg(test)]
mod tests;
