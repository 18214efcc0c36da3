//! What must hold before any write: a rebuild has been accepted, and the event queue knows every endpoint.

use std::sync::atomic::Ordering;

use api_s3::port::Error;
use raft_machine::queries;
use raft_types::Command;

use crate::metadata::RequestView;
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;
use crate::tables::event_cursors::EventCursors;

impl Gateway {
    /// Refuses a write before a byte of it is stored. A cluster that takes writes does so for the rest of its life, so
    /// the state is asked only until then.
    pub(crate) async fn check_writable(&self, view: &RequestView) -> Result<(), Error> {
        // A write must not miss its event because the leader has not registered a new endpoint yet.
        if !self.parts.backends.policy().automation.webhooks.is_empty() {
            Box::pin(self.register_endpoints(view)).await?;
        }
        if self.parts.is_writable.load(Ordering::Relaxed) {
            return Ok(());
        }
        let asked = view.query((), |view, ()| {
            queries::rebuild_pending(view.tables()).map_err(state_fault)
        });
        let ((), is_pending) = asked.await?;
        if is_pending {
            return Err(Error::ReadOnly);
        }
        self.parts.is_writable.store(true, Ordering::Relaxed);
        Ok(())
    }

    async fn register_endpoints(&self, view: &RequestView) -> Result<(), Error> {
        let ((), cursors) = view
            .query((), |view, ()| {
                EventCursors::read(view.tables()).map_err(state_fault)
            })
            .await?;
        let names = cursors.names(&self.parts.backends.policy().automation.webhooks);
        let mut command = cursors.reconcile(&names);
        if command.add.is_empty() {
            return Ok(());
        }
        // Only the leader removes cursors, because this node's settings may be out of date.
        command.remove.clear();
        self.execute(Command::AdvanceEvents(command)).await
    }
}
