//! Waiting for status codes.

use node_common::findings::Code;

use super::{Fate, World, until};

impl World {
    /// Waits until the code is set or clear, whatever its delay.
    pub async fn until_code(&self, code: Code, is_set: bool) {
        until(code.name(), || async move {
            let holds = self.local_status.is_set(code) == is_set;
            holds
                .then_some(())
                .ok_or_else(|| format!("is_set is not {is_set}"))
        })
        .await;
    }

    /// Fails the next such command of a task that was just spawned on this thread. Checks that the failure sets the code,
    /// and that the retry clears it.
    pub async fn assert_failure_sets(&self, command: &'static str, code: Code) {
        assert!(!self.local_status.is_set(code), "{code:?}");
        self.wire.next(command, Fate::NotTaken);
        self.wire.next(command, Fate::Held);
        self.until_code(code, true).await;
        self.wire.release();
        self.until_code(code, false).await;
    }
}
