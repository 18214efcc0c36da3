//! Collects calls and sends them: those that arrive during one exchange share the next.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::Request;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use raft_types::BackendName;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::record::{self, Finished};
use super::{BATCHING, HEADER, MAX_BATCHED_BYTES, MAX_CALLS};
use crate::disk::wire::{self, BoxError, Call, Failure, SendRequest, Stat};
use crate::error::{BrokenBatch, Error, ErrorKind, Operation};

/// How long a batch waits for the previous one.
const MAX_WAIT: Duration = Duration::from_millis(10);

/// How long to wait for the end of a response after its last result.
const END_WAIT: Duration = Duration::from_secs(1);

type Caller = oneshot::Sender<Result<(Stat, Bytes), CallError>>;

/// The callers that have no result yet, by their position in the batch.
type Waiting = BTreeMap<usize, Caller>;

/// The queues of one remote disk. Each has a task from its first use until this is dropped.
pub(crate) struct Batcher {
    peer: Peer,
    /// Separate from the puts, so that reads do not wait for syncs.
    reads: OnceLock<mpsc::UnboundedSender<Queued>>,
    puts: OnceLock<mpsc::UnboundedSender<Queued>>,
}

#[derive(Clone)]
struct Peer {
    disk: Arc<BackendName>,
    send: SendRequest,
}

struct Queued {
    record: BytesMut,
    caller: Caller,
}

#[derive(Clone)]
enum CallError {
    Disk(Failure),
    Transport {
        cause: Arc<dyn std::error::Error + Send + Sync>,
        is_unsent: bool,
    },
    /// The connection broke, and another caller has got that as `Transport`.
    Repeated(Arc<dyn std::error::Error + Send + Sync>),
}

impl CallError {
    fn transport(cause: impl Into<BoxError>) -> Self {
        let cause: BoxError = cause.into();
        Self::Transport {
            cause: Arc::from(cause),
            is_unsent: false,
        }
    }

    /// The error for the other callers. One broken connection must not open a circuit, but a node that accepts no
    /// connection would have failed each single call too.
    fn repeated(self) -> Self {
        match self {
            Self::Transport {
                cause,
                is_unsent: false,
            } => Self::Repeated(cause),
            other => other,
        }
    }
}

impl Batcher {
    pub(crate) fn new(disk: Arc<BackendName>, send: SendRequest) -> Self {
        Self {
            peer: Peer { disk, send },
            reads: OnceLock::new(),
            puts: OnceLock::new(),
        }
    }

    /// Runs a call in a batch. `data` is the body of a put. Returns `None` if the call has not run and must be sent alone.
    pub(crate) async fn call(&self, call: &Call, data: &[u8]) -> Option<Result<(Stat, Bytes), Error>> {
        let (operation, queue) = match call {
            _ if !BATCHING.try_with(|is_enabled| *is_enabled).unwrap_or(false) => return None,
            Call::Put {
                length: ..=MAX_BATCHED_BYTES,
                ..
            } => (Operation::Put, &self.puts),
            Call::Get {
                range: Some((_, ..=MAX_BATCHED_BYTES)),
                ..
            } => (Operation::Get, &self.reads),
            Call::Head { .. } => (Operation::Head, &self.reads),
            _ => return None,
        };
        let mut record = BytesMut::new();
        record::append(&mut record, call, data);
        let (caller, result) = oneshot::channel();
        queue
            .get_or_init(|| self.start_queue())
            .send(Queued { record, caller })
            .ok()?;
        let disk = &self.peer.disk;
        match result
            .await
            .unwrap_or_else(|ended| Err(CallError::transport(ended)))
        {
            Ok(done) => Some(Ok(done)),
            Err(CallError::Disk(failure)) => Some(Err(failure.into_error(operation, disk))),
            Err(CallError::Transport { cause, is_unsent }) => {
                let error = Error::new(ErrorKind::Unavailable, operation, disk).with_source(cause);
                Some(Err(if is_unsent { error.unsent() } else { error }))
            }
            Err(CallError::Repeated(cause)) => {
                let error = Error::new(ErrorKind::Unavailable, operation, disk);
                Some(Err(error.with_source(BrokenBatch(Box::new(cause)))))
            }
        }
    }

    /// The queue needs no bound: each caller waits for its call, and a batch leaves at least every [`MAX_WAIT`].
    fn start_queue(&self) -> mpsc::UnboundedSender<Queued> {
        let (sender, queue) = mpsc::unbounded_channel();
        tokio::spawn(self.peer.clone().send_batches(queue));
        sender
    }
}

impl Peer {
    async fn send_batches(self, mut queue: mpsc::UnboundedReceiver<Queued>) {
        while let Some(first) = queue.recv().await {
            // Callers are woken together, by a batch or a commit. Let the others reach the queue.
            tokio::task::yield_now().await;
            let mut batch = vec![first];
            while batch.len() < MAX_CALLS
                && let Ok(next) = queue.try_recv()
            {
                batch.push(next);
            }
            batch.retain(|queued| !queued.caller.is_closed());
            if !batch.is_empty() {
                // A slower exchange continues beside the next.
                let _ = timeout(MAX_WAIT, tokio::spawn(self.clone().send_batch(batch))).await;
            }
        }
    }

    async fn send_batch(self, batch: Vec<Queued>) {
        let mut body = BytesMut::new();
        let mut waiting = Waiting::new();
        for Queued { record, caller } in batch {
            body.extend_from_slice(&record);
            waiting.insert(waiting.len(), caller);
        }
        if let Err(mut error) = self.exchange(body.freeze(), &mut waiting).await {
            for caller in waiting.into_values() {
                if caller.send(Err(error.clone())).is_ok() {
                    error = error.repeated();
                }
            }
        }
    }

    /// Ends when each caller has its result or has left, so the callers' timeouts bound it.
    async fn exchange(&self, body: Bytes, waiting: &mut Waiting) -> Result<(), CallError> {
        let mut response = tokio::select! {
            biased;
            () = all_cancelled(waiting) => return Ok(()),
            response = self.request(body) => response?,
        };
        let mut buffer = BytesMut::new();
        while !waiting.is_empty() {
            let frame = tokio::select! {
                biased;
                () = all_cancelled(waiting) => return Ok(()),
                frame = response.frame() => frame,
            };
            let frame = frame.ok_or_else(|| CallError::transport("the response is too short"))?;
            if let Ok(data) = frame.map_err(CallError::transport)?.into_data() {
                buffer.extend_from_slice(&data);
            }
            deliver(&mut buffer, waiting)?;
        }
        // A connection is reused only if its response was read to the end.
        let _ = timeout(END_WAIT, response.frame()).await;
        Ok(())
    }

    async fn request(&self, body: Bytes) -> Result<Incoming, CallError> {
        let request = Request::post(format!("http://node/{}", self.disk))
            .header(HEADER, "1")
            .body(wire::whole(body))
            .map_err(CallError::transport)?;
        let response = (self.send)(request).await.map_err(|error| CallError::Transport {
            is_unsent: error.is_connect(),
            cause: Arc::new(error),
        })?;
        if response.status().is_success() {
            return Ok(response.into_body());
        }
        let failure: Failure = wire::from_body(response.into_body())
            .await
            .map_err(CallError::transport)?;
        Err(CallError::Disk(failure))
    }
}

async fn all_cancelled(waiting: &mut Waiting) {
    for caller in waiting.values_mut() {
        caller.closed().await;
    }
}

/// Passes the complete results in `buffer` to their callers.
fn deliver(buffer: &mut BytesMut, waiting: &mut Waiting) -> Result<(), CallError> {
    while let Some(((position, result), data)) =
        record::take::<Finished>(buffer).map_err(CallError::transport)?
    {
        if let Some(caller) = waiting.remove(&position) {
            let _ = caller.send(result.map(|stat| (stat, data)).map_err(CallError::Disk));
        }
    }
    Ok(())
}
