//! The default history window, the space of history, and shortened windows.

use node_storage::rows;
use raft_machine::{Fault, history};

use super::Findings;

impl Findings<'_> {
    pub(super) fn history(&mut self) -> Result<(), Fault> {
        self.health.history_window_ms = history::default_window(self.view)?.millis;
        for row in rows::histories(self.view) {
            let (bucket, record) = row?;
            let retained = history::retained_bytes(self.view, bucket, &record)?;
            self.health.history_bytes = self.health.history_bytes.saturating_add(retained);
            // A shortened window is no problem: it outlasts its cause, and an operator cannot extend it.
            let start = self.facts.now_ms.saturating_sub(record.window_millis);
            let is_short = record
                .shortened
                .is_some_and(|at| at.min(record.complete_from).0 > start);
            self.health.shortened_histories += u64::from(is_short);
        }
        Ok(())
    }
}
