//! Stores the body of a PUT, an uploaded part or a copy. The caller has accepted the request, and commits afterwards.
//!
//! # States
//!
//! Before it reads the body, a write gets one [`WriteMode`]. Almost every write is streamed: it checks its route (the
//! backends that may receive replicas) and sends the body to them as it arrives, once. The other two modes
//! occur only on nearly full storage, and `wait_for_space.rs` explains them.
//!
//! # Invariant
//!
//! [`ClientWrite::store`] succeeds only if the whole body is verified and has as many replicas as the policy requires.
//! It commits nothing, so no version or part refers to the blobs yet.
//!
//! # Failures
//!
//! A failure leaves the key or upload unchanged, and the replicas written so far become garbage. The writer in
//! `replicas` replaces a failing backend by itself, so only a failure of the whole write arrives here, as a
//! [`WriteRefusal`]:
//!
//! - `NoSpace`: a streamed body cannot be sent again. If another try may succeed, the write waits for space and responds
//!   503 `SlowDown`, so that the client's retry fits. Otherwise it responds 507 with the cause.
//! - `Other`: the client gets the error at once.

use std::sync::Arc;

use api_s3::port::{Encryption, Error, VerifiedBody};
use node_backend::Taken;
use raft_types::BackendId;
use raft_types::records::StorageClass;

use super::buffered::BufferedBody;
use super::lent::lend;
use super::put::WriteTarget;
use super::wait_for_space::MissingHeadroom;
use crate::objects::errors::{WriteRefusal, available_backends_full, freeing_space};
use crate::objects::gateway::Gateway;
use crate::replicas::{WriteRoute, WrittenBody};

/// The written blobs, and the encryption that the response reports.
pub(super) type Stored = (WrittenBody, Encryption);

/// A PUT, an uploaded part or a copy.
pub(crate) struct ClientWrite<'a> {
    pub(crate) gateway: &'a Gateway,
    pub(crate) user: &'a Arc<str>,
    pub(crate) of: WriteTarget<'a>,
    pub(crate) length: u64,
    pub(crate) class: StorageClass,
    /// The backends of a part's upload.
    pub(crate) pinned: Option<&'a [BackendId]>,
}

/// How a write handles its body.
pub(super) enum WriteMode {
    /// Send it to the backends as it arrives. With `may_wait`, a refusal for lack of space can still start a wait.
    Stream { may_wait: bool },
    /// Receive it into this memory, and write it once there is space.
    Buffer(Taken),
    /// It fits neither the backends nor memory: discard it, wait for space, and have the client retry.
    Discard,
}

impl ClientWrite<'_> {
    /// Stores the body. `route` is a draft (`WriteRoute::draft`), which may lack backends.
    pub(crate) async fn store(&self, body: impl VerifiedBody, route: WriteRoute) -> Result<Stored, Error> {
        let mode = self.choose_mode(&route).await?;
        match mode {
            WriteMode::Stream { may_wait } => {
                // The writer only borrows the body, so that its rest can still be received after a refusal.
                let (body, remainder) = lend(body);
                match self.write_once(body, route, None, None).await {
                    Ok(stored) => {
                        // Recently received bytes decide how much headroom is freed, and from which buckets first.
                        let demands = &self.gateway.parts.backends.demands;
                        demands.count_received(self.of.bucket, self.length);
                        Ok(stored)
                    }
                    Err(WriteRefusal::NoSpace(refusal)) if may_wait => {
                        let space = self.space();
                        let demand = space.after_refusal(refusal, space.applied()).await?;
                        Box::pin(self.prepare_retry(remainder, Some(demand))).await?;
                        Err(freeing_space())
                    }
                    Err(refusal) => Err(refusal.into()),
                }
            }
            WriteMode::Buffer(memory) => {
                let body = Box::pin(BufferedBody::receive(body)).await.map_err(Error::Body)?;
                Box::pin(self.store_buffered(body, Arc::new(memory))).await
            }
            WriteMode::Discard => {
                let (body, remainder) = lend(body);
                drop(body);
                Box::pin(self.prepare_retry(remainder, None)).await?;
                Err(freeing_space())
            }
        }
    }

    /// Writes the body once. A buffered write passes the `memory` that it has reserved and the `fence` of its demands.
    pub(super) async fn write_once(
        &self,
        body: impl VerifiedBody,
        mut route: WriteRoute,
        memory: Option<Arc<Taken>>,
        fence: Option<u64>,
    ) -> Result<Stored, WriteRefusal> {
        // Check the route, and note what it lacks before the writer consumes it.
        self.space().check(&route)?;
        let headroom = MissingHeadroom::of(&route, self.of.bucket);
        if let Some(pinned) = self.pinned {
            route = route.pinned_to(pinned);
        }

        // Write. If the backends that are up are full, the writer tries one that is down as a last resort. Should that
        // fail, the error names both causes.
        let is_last_resort = route.lacks_only_space() && route.first_choice().is_empty();
        let stored = match Box::pin(self.gateway.write_body(self.user, &self.of, body, route, memory)).await {
            Err(WriteRefusal::Other(Error::Unavailable { .. })) if is_last_resort => {
                return Err(available_backends_full().into());
            }
            outcome => outcome.map_err(|refusal| self.space().name_kept_replicas(refusal))?,
        };

        // On nearly full backends, have the leader free space for the next writes. A refusal takes precedence over the
        // route's prediction, which may not name the backend that refused.
        let headroom = self.unforeseen_lack(&stored.0).or(headroom);
        if let Some(headroom) = headroom.filter(|_| self.length > 0) {
            self.demand_headroom(headroom, &stored.0, fence);
        }
        Ok(stored)
    }
}
