//! The SSE-KMS parameters of a write that is still running.

use std::sync::{Arc, Mutex};

use crate::context::KmsEncryption;

/// Receives the SSE-KMS parameters of a copy or a completion as soon as they are chosen. A slow one sends its response
/// headers before it has a result. Clones share the value; a caller that waits for the result passes the default.
#[derive(Debug, Clone, Default)]
pub struct EarlyKms(Arc<Mutex<Option<KmsEncryption>>>);

impl EarlyKms {
    /// Records the choice. A retry can replace it.
    pub fn set(&self, chosen: Option<KmsEncryption>) {
        if let Ok(mut cell) = self.0.lock() {
            *cell = chosen;
        }
    }

    pub(crate) fn get(&self) -> Option<KmsEncryption> {
        self.0.lock().ok()?.clone()
    }
}
