//! Forwards commands to a remote leader.
//!
//! One stream to the leader stays open. Commands are sent in batches and responses arrive in any order. A command
//! that was sent and got no response has an unknown outcome; one that was not sent is certain to be in no log.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_types::{NodeId, Outcome, Record};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::propose::{Answer, Applied, ProposeError, Share};
use crate::network::{Link, PeerResolver, wire, within};

/// Limit of batches queued for sending. At the limit, commands accumulate for the next batch.
const BATCHES_AHEAD: usize = 4;
/// Commands of one batch; the leader packs as many into an entry.
const COMMANDS_PER_BATCH: usize = 64;
/// Timeout for connecting and opening the stream.
const OPEN_LIMIT: Duration = Duration::from_secs(2);
/// How long the leader may stay silent while commands are in flight. After that it has probably lost its majority or
/// its disk hangs, and callers should look for the current leader.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// The caller's own timeout, in case a hung log write blocks the Raft runtime and the timers above.
const STALL_LIMIT: Duration = OPEN_LIMIT.saturating_add(ANSWER_LIMIT);

/// A command being forwarded to the leader.
struct Forwarded {
    command: Bytes,
    traceparent: String,
    answer: oneshot::Sender<Answer>,
    /// Released when the response arrives.
    share: Share,
}

/// Forwards commands to the current leader.
pub(crate) struct Forwarder {
    queue: mpsc::UnboundedSender<(NodeId, Forwarded)>,
}

impl Forwarder {
    /// Starts the routing task on the current runtime.
    pub(crate) fn start(reach: Arc<PeerResolver>) -> Self {
        // Bounded by the shares.
        let (queue, received) = mpsc::unbounded_channel();
        tokio::spawn(route(reach, received));
        Self { queue }
    }

    /// Forwards `command` to `leader` and waits for the response.
    pub(crate) async fn propose(&self, leader: NodeId, command: Bytes, share: Share) -> Answer {
        let (answer, answered) = oneshot::channel();
        let forwarded = Forwarded {
            command,
            traceparent: raft_trace::traceparent().unwrap_or_default(),
            answer,
            share,
        };
        self.queue
            .send((leader, forwarded))
            .map_err(|_| ProposeError::Shutdown)?;
        match tokio::time::timeout(STALL_LIMIT, answered).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) | Err(_) => Err(ProposeError::Unknown),
        }
    }
}

/// Routes each command to its leader's stream. A stream to a previous leader closes after its last response.
async fn route(reach: Arc<PeerResolver>, mut received: mpsc::UnboundedReceiver<(NodeId, Forwarded)>) {
    let mut open: Option<(NodeId, mpsc::UnboundedSender<Forwarded>)> = None;
    while let Some((leader, mut forwarded)) = received.recv().await {
        if let Some((known, queue)) = &open
            && *known == leader
        {
            match queue.send(forwarded) {
                Ok(()) => continue,
                // The stream has closed.
                Err(mpsc::error::SendError(unsent)) => forwarded = unsent,
            }
        }
        let Some((link, header)) = reach.to(leader) else {
            forwarded.finish(Err(ProposeError::NotLeader { leader: None }));
            continue;
        };
        let (queue, queued) = mpsc::unbounded_channel();
        // The receiver is alive.
        let _ = queue.send(forwarded);
        tokio::spawn(Call::run(link, header, queued));
        open = Some((leader, queue));
    }
}

/// An open stream to one leader.
struct Call {
    queued: mpsc::UnboundedReceiver<Forwarded>,
    batches: mpsc::Sender<wire::ProposeRequest>,
    replies: Streaming<wire::ProposeReply>,
    on_their_way: HashMap<u64, Forwarded>,
    next_ticket: u64,
    /// Start of the response timeout: the last response, or the first command sent on an idle stream.
    heard: Instant,
    /// Set once new commands are routed to another leader.
    nobody_sends: bool,
}

/// An event on the stream.
enum Event {
    /// Responses from the leader.
    Reply(wire::ProposeReply),
    /// Commands to send; empty once all senders are gone.
    Batch(mpsc::OwnedPermit<wire::ProposeRequest>, Vec<Forwarded>),
}

/// Why a stream ends.
enum End {
    /// All senders for this leader are gone, and every command has its response.
    Done,
    /// The leader ended it, or cannot be reached.
    Broken(String),
}

impl Call {
    async fn run(mut link: Link, header: wire::Header, mut queued: mpsc::UnboundedReceiver<Forwarded>) {
        let (batches, taken) = mpsc::channel(BATCHES_AHEAD);
        let first = wire::ProposeRequest {
            header: Some(header),
            commands: Vec::new(),
        };
        // The channel is empty.
        let _ = batches.send(first).await;
        match within(OPEN_LIMIT, link.propose(ReceiverStream::new(taken))).await {
            Ok(replies) => {
                let call = Self {
                    queued,
                    batches,
                    replies,
                    on_their_way: HashMap::new(),
                    next_ticket: 0,
                    heard: Instant::now(),
                    nobody_sends: false,
                };
                call.serve().await;
            }
            Err(error) => {
                tracing::debug!(%error, "cannot forward commands to the leader");
                refuse_all(&mut queued);
            }
        }
    }

    async fn serve(mut self) {
        let end = loop {
            if let Err(end) = self.step().await {
                break end;
            }
        };
        if let End::Broken(why) = end {
            tracing::debug!(%why, in_flight = self.on_their_way.len(), "the forwarding stream to the leader ended");
        }
        for (_, forwarded) in self.on_their_way.drain() {
            forwarded.finish(Err(ProposeError::Unknown));
        }
        refuse_all(&mut self.queued);
    }

    /// Sends one batch or handles one reply.
    async fn step(&mut self) -> Result<(), End> {
        if self.nobody_sends && self.on_their_way.is_empty() {
            return Err(End::Done);
        }
        match self.next_event().await? {
            Event::Reply(reply) => {
                self.heard = Instant::now();
                for answer in reply.answers {
                    if let Some(forwarded) = self.on_their_way.remove(&answer.ticket) {
                        forwarded.finish(read(answer.result));
                    }
                }
            }
            Event::Batch(place, batch) => {
                self.nobody_sends = batch.is_empty();
                if self.on_their_way.is_empty() {
                    self.heard = Instant::now();
                }
                let mut commands = Vec::with_capacity(batch.len());
                for forwarded in batch {
                    let ticket = self.next_ticket;
                    self.next_ticket += 1;
                    let envelope = forwarded.command.clone();
                    commands.push(wire::Command {
                        ticket,
                        envelope,
                        traceparent: forwarded.traceparent.clone(),
                    });
                    self.on_their_way.insert(ticket, forwarded);
                }
                place.send(wire::ProposeRequest {
                    header: None,
                    commands,
                });
            }
        }
        Ok(())
    }

    async fn next_event(&mut self) -> Result<Event, End> {
        let Self {
            queued,
            batches,
            replies,
            on_their_way,
            heard,
            nobody_sends,
            ..
        } = self;
        let next_batch = async {
            // Reserve capacity first, so that cancellation cannot lose dequeued commands.
            let Ok(place) = batches.clone().reserve_owned().await else {
                return Err(End::Broken("the request stream is closed".to_owned()));
            };
            let mut batch = Vec::new();
            queued.recv_many(&mut batch, COMMANDS_PER_BATCH).await;
            Ok(Event::Batch(place, batch))
        };
        tokio::select! {
            reply = replies.message() => match reply {
                Ok(Some(reply)) => Ok(Event::Reply(reply)),
                Ok(None) => Err(End::Broken("closed by the leader".to_owned())),
                Err(status) => Err(End::Broken(status.to_string())),
            },
            batch = next_batch, if !*nobody_sends => batch,
            () = tokio::time::sleep_until(*heard + ANSWER_LIMIT), if !on_their_way.is_empty() => {
                Err(End::Broken(format!("no response within {} s", ANSWER_LIMIT.as_secs())))
            }
        }
    }
}

impl Forwarded {
    fn finish(self, answer: Answer) {
        // Release the in-flight budget first, so that the caller can propose again as soon as it has the response.
        drop(self.share);
        // The caller may have stopped waiting.
        let _ = self.answer.send(answer);
    }
}

/// Rejects the queued commands, none of which was sent.
fn refuse_all(queued: &mut mpsc::UnboundedReceiver<Forwarded>) {
    queued.close();
    while let Ok(forwarded) = queued.try_recv() {
        forwarded.finish(Err(ProposeError::NotLeader { leader: None }));
    }
}

fn read(result: Option<wire::answer::Result>) -> Answer {
    use wire::answer::Result as Answered;

    match result {
        Some(Answered::Applied(applied)) => match Outcome::decode(applied.outcome) {
            Ok(outcome) => Ok(Applied {
                index: applied.index,
                outcome,
            }),
            Err(error) => {
                tracing::error!(%error, "cannot decode the leader's response");
                Err(ProposeError::Unknown)
            }
        },
        Some(Answered::NotLeader(wire::NotLeader { leader })) => Err(ProposeError::NotLeader {
            leader: (leader != 0).then_some(NodeId(leader)),
        }),
        Some(Answered::Overloaded(overloaded)) => Err(ProposeError::Overloaded {
            retry_after: Duration::from_millis(overloaded.retry_after_millis),
        }),
        Some(Answered::Unreadable(why)) => Err(ProposeError::Unreadable(why)),
        // The leader is shutting down, so retry with its successor.
        Some(Answered::Stopping(_)) => Err(ProposeError::NotLeader { leader: None }),
        Some(Answered::Unknown(_)) | None => Err(ProposeError::Unknown),
    }
}
