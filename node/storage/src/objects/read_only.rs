//! A rebuilt cluster rejects writes until an operator accepts the rebuild.

use std::sync::atomic::Ordering;

use api::port::Error;
use raft_machine::queries;

use super::errors::state_fault;
use super::gateway::Gateway;
use crate::metadata::RequestView;

impl Gateway {
    /// Refuses a write before a byte of it is stored. A cluster that takes writes does so for the rest of its life, so
    /// the state is asked only until then.
    pub(super) async fn check_writable(&self, view: &RequestView) -> Result<(), Error> {
        if self.parts.is_writable.load(Ordering::Relaxed) {
            return Ok(());
        }
        let asked = view.decide((), |view, ()| {
            queries::rebuild_pending(view.tables()).map_err(state_fault)
        });
        let ((), is_pending) = asked.await?;
        if is_pending {
            return Err(Error::ReadOnly);
        }
        self.parts.is_writable.store(true, Ordering::Relaxed);
        Ok(())
    }
}
