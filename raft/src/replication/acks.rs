//! Keeps a replication response from confirming leadership as of a later request.
//!
//! openraft timestamps each request when it is read from the stream, and credits a response to every request that
//! ends at or before the acknowledged log id. A request without entries ends where its predecessor does, so the
//! predecessor's response would count for it too. If that response was delayed past an election, a deposed leader
//! could pass a read barrier. Such a response is therefore weakened or dropped; the next one covers it.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;

use super::append::Answer;
use crate::consensus::{LogId, TypeConfig};

/// The requests of one replication stream that have no response yet, oldest first.
#[derive(Clone, Default)]
pub(super) struct Acks(Arc<Mutex<VecDeque<Sent>>>);

struct Sent {
    /// The log id before the request's entries; `None` if it has no entries.
    before_entries: Option<LogId>,
    /// Whether a later request ends at the same log id.
    is_ambiguous: bool,
}

impl Acks {
    /// Records a request read from openraft, whether or not it will be sent.
    pub(super) fn note_read(&self, request: &AppendEntriesRequest<TypeConfig>) {
        if request.entries.is_empty()
            && let Some(previous) = self.0.lock().back_mut()
        {
            previous.is_ambiguous = true;
        }
    }

    /// Records a request that the peer will respond to.
    pub(super) fn note_sent(&self, request: &AppendEntriesRequest<TypeConfig>) {
        self.0.lock().push_back(Sent {
            before_entries: request.prev_log_id.filter(|_| !request.entries.is_empty()),
            is_ambiguous: false,
        });
    }

    /// Converts the peer's responses into those that openraft may see.
    pub(super) fn filter(self, responses: BoxStream<'static, Answer>) -> BoxStream<'static, Answer> {
        responses
            .filter_map(move |response| std::future::ready(self.check(response)))
            .boxed()
    }

    fn check(&self, response: Answer) -> Option<Answer> {
        let sent = self.0.lock().pop_front();
        match (sent, response) {
            (Some(sent), Ok(Ok(_))) if sent.is_ambiguous => {
                // Acknowledge the earlier requests, or a follower that always responds late would show no progress.
                let matching = sent.before_entries?;
                Some(Ok(Ok(Some(matching))))
            }
            (_, response) => Some(response),
        }
    }
}

#[cfg(test)]
mod tests;
