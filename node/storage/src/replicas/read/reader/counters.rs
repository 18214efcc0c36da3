//! Counts decryptions and their failures, and the hits, misses and savings of every tier of the read cache.

use node_common::names;
use node_crypto::keys;
use raft_types::records::Counts;

use crate::replicas::read::pieces::{OpenError, PieceRead};
use crate::telemetry::sealing::{self, SealingFailure, SealingOperation};
use crate::usage::Account;

/// The decrypt operation to count for a piece, or `None` if it is unencrypted.
fn decrypt_operation(piece: &PieceRead) -> Option<SealingOperation> {
    piece.content.frame.sealing.as_ref()?;
    let whole = piece.range == (0..piece.content.size);
    Some(if whole {
        SealingOperation::Decrypt
    } else {
        SealingOperation::DecryptRange
    })
}

pub(super) fn count_opened(piece: &PieceRead) {
    sealing::verifying_read();
    if let Some(operation) = decrypt_operation(piece) {
        operation.done();
    }
}

pub(super) fn count_damage(piece: &PieceRead) {
    sealing::wrong_read();
    if let Some(operation) = decrypt_operation(piece) {
        operation.failed(SealingFailure::Damaged);
    }
}

pub(super) fn count_open_failure(piece: &PieceRead, error: &OpenError) {
    if let OpenError::UnknownKey { .. }
    | OpenError::Key(
        keys::Error::UnknownKey(_) | keys::Error::UnknownVersion(_) | keys::Error::Locked { .. },
    ) = error
    {
        sealing::unknown_key();
    }
    if let Some(operation) = decrypt_operation(piece) {
        operation.failed(SealingFailure::DataKey);
    }
}

/// Counts the gets and bytes that a cache has saved. `account` is that of the backend that would have served them.
pub(super) fn count_saved(account: Option<&Account>, saved: Counts) {
    metrics::counter!(names::CACHE_HITS).increment(saved.get);
    if let Some(account) = account {
        account.note_saved(saved);
    }
}

/// Counts a cacheable piece that needs a backend.
pub(super) fn count_miss() {
    metrics::counter!(names::CACHE_MISSES).increment(1);
}
