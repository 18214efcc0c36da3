//! Lets a request that waits for changes give up its slot, and end before a shutdown.

use api_s3::port::feed::Listener;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, watch};

use super::phase::Phase;

pub(super) struct WaitingRequest {
    slot: Mutex<Option<OwnedSemaphorePermit>>,
    phases: watch::Receiver<Phase>,
}

impl WaitingRequest {
    pub(super) fn new(slot: Option<OwnedSemaphorePermit>, phases: watch::Receiver<Phase>) -> Self {
        Self {
            slot: Mutex::new(slot),
            phases,
        }
    }
}

impl Listener for WaitingRequest {
    fn release_slot(&self) {
        *self.slot.lock() = None;
    }

    fn draining(&self) -> BoxFuture<'static, ()> {
        let mut phases = self.phases.clone();
        async move {
            // A closed channel means that the server is gone.
            let _ = phases
                .wait_for(|phase| matches!(phase, Phase::Draining | Phase::Closed))
                .await;
        }
        .boxed()
    }
}
