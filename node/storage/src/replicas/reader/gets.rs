//! Sends the get for a piece, and hedges it if it is late.

use std::ops::Range;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, select_all};
use node_backend::meter::{charged_as_caller, cost};
use node_backend::{ByteRange, GetOptions, Operation, ReadBody};
use node_common::names;
use raft_types::ids::{BackendId, BlobId};
use raft_types::records::Replica;
use tokio::time::Instant;

use super::{BlobReader, PieceStream, ReadError, ReplicaError, Source};
use crate::replicas::attached::AttachedBackend;
use crate::replicas::hedge::HedgeBudget;

/// A get that has no response yet.
struct Get {
    replica: Replica,
    asked: Instant,
    response: BoxFuture<'static, Result<ReadBody, ReplicaError>>,
}

impl BlobReader {
    fn get(&self, blob: BlobId, replica: Replica, range: &Range<u64>) -> Get {
        let located = self.locate(blob, &replica.address());
        let options = GetOptions {
            range: ByteRange::new(range.start, range.end - range.start),
        };
        let asked = Instant::now();
        let response = Box::pin(async move {
            let (attached, key) = located?;
            let body = attached.backend.get(&key, options).await?.body;
            attached.time_read(asked.elapsed());
            Ok(body)
        });
        Get {
            replica,
            asked,
            response,
        }
    }

    /// Completes when a get that is sent to `first` now should also be sent to `second`.
    async fn until_hedge(&self, first: BackendId, second: Option<&Replica>, bytes: u64) {
        if let Some(attached) = self.backends.get(first)
            && let Some(second) = second
            && self.is_healthy(second)
        {
            self.until_late(&attached, &[second.backend], bytes).await;
            return metrics::counter!(names::READ_HEDGES).increment(1);
        }
        std::future::pending::<()>().await;
    }

    /// Completes when gets of `bytes` from each of `others` should race one that is sent now. They leave the last
    /// quarter of monthly budgets. Leaving a slow disk needs no budget.
    pub(in crate::replicas) async fn until_late(
        &self,
        attached: &AttachedBackend,
        others: &[BackendId],
        bytes: u64,
    ) {
        let Some(budget) = &self.hedges else {
            return attached.condition.until_slow().await;
        };
        let affords = |id: &BackendId| self.backends.affords_retry(*id, cost(Operation::Get, bytes));
        let pay = || others.iter().all(affords) && budget.withdraw(others.len() as u32);
        tokio::select! {
            () = attached.response_times.until_hedge(pay) => {}
            () = attached.condition.until_slow() => {}
        }
    }
}

impl PieceStream {
    /// Opens the next replica where the last one left off, or a second one if that responds first; `None` when
    /// nothing is left to read.
    pub(super) async fn next_source(&mut self) -> Result<Option<Source>, ReadError> {
        let Some(mut range) = self.resume() else {
            return Ok(None);
        };
        if self.is_stepwise {
            range.end = self.decoder.chunk_end();
        }
        self.reader.hedges.iter().for_each(HedgeBudget::deposit);
        let bytes = range.end - range.start;
        let mut gets = Vec::new();
        while !gets.is_empty() || self.send_next(&range, &mut gets) {
            let hedge = self.untried.last().filter(|_| gets.len() == 1);
            let hedge = self.reader.until_hedge(gets[0].replica.backend, hedge, bytes);
            let first = select_all(gets.iter_mut().map(|get| &mut get.response))
                .map(|(result, index, _)| (result, index));
            let finished = tokio::select! {
                biased;
                finished = first => Some(finished),
                () = hedge => None,
            };
            let Some((result, index)) = finished else {
                self.send_next(&range, &mut gets);
                continue;
            };
            let Get { replica, asked, .. } = gets.remove(index);
            match result {
                Ok(body) => {
                    if let Some(slower) = gets.pop() {
                        // It runs until its response, so that the circuit breaker learns how slow its backend is.
                        tokio::spawn(charged_as_caller(slower.response.map(drop)));
                        self.untried.push(slower.replica);
                    }
                    return Ok(Some(Source {
                        replica,
                        body,
                        buffered: Bytes::new(),
                        asked,
                        may_have_idled: false,
                    }));
                }
                Err(error) => self.note_refusal(replica, error, asked.elapsed()),
            }
        }
        Err(ReadError::Replicas {
            blob: self.piece.blob,
            last: self.last.take(),
        })
    }

    /// Adds a get for the best untried replica, if there is one.
    fn send_next(&mut self, range: &Range<u64>, gets: &mut Vec<Get>) -> bool {
        let Some(replica) = self.untried.pop() else {
            return false;
        };
        if !self.tried.contains(&replica.address()) {
            self.tried.push(replica.address());
        }
        gets.push(self.reader.get(self.piece.blob, replica, range));
        true
    }
}
