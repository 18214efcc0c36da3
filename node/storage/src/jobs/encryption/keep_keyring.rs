//! Job that keeps the keyring on the backends in sync with the keys in the metadata.

use crate::jobs::AfterRecovery;
use crate::jobs::JobError;
use crate::jobs::scheduling::runner::{Job, Scope, Turn};

pub(crate) struct KeepKeyring;

impl Job for KeepKeyring {
    const SCOPE: Scope = Scope::Leader("keyring");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn step(&mut self, turn: &mut Turn) -> Result<(), JobError> {
        Ok(turn.shared.keys.keep_keyring().await?)
    }
}
