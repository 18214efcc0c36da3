//! Imports, migrations and exports.

use raft_types::commands::{
    ChangeTransfer, Command, FoundOriginal, FoundOriginals, ObjectKeys, SaveTransfer, TransferChange,
};
use raft_types::records::{SkippedRecord, TransferPhase, TransferProgress, TransferSpec};
use raft_types::{BackendId, MillisUtc, TransferId, limits};

use crate::model::generator::choice::some_key;
use crate::model::generator::dice::Dice;
use crate::model::generator::history::History;
use crate::model::generator::written::some_object;

impl History {
    /// Mostly changes an existing transfer, otherwise starts one.
    pub(super) fn some_transfer_change(&self, dice: &mut Dice) -> Command {
        let bucket = self.some_bucket(dice);
        let transfers = self.model.transfers_of(bucket);
        let mut command = match dice.pick(&transfers) {
            Some((transfer, record)) if !dice.once_in(12) => ChangeTransfer {
                bucket,
                transfer,
                revision: Some(record.revision),
                change: some_change(record.spec, dice),
            },
            _ => ChangeTransfer {
                bucket,
                transfer: TransferId(transfers.len() as u32 + 1),
                revision: Some(0),
                change: TransferChange::Start(some_spec(dice)),
            },
        };
        match dice.below(24) {
            0..10 => command.revision = None,
            22 => command.revision = Some(1),
            23 => command.transfer.0 += 1,
            _ => {}
        }
        Command::ChangeTransfer(Box::new(command))
    }
}

fn some_change(spec: TransferSpec, dice: &mut Dice) -> TransferChange {
    match dice.below(18) {
        0..8 => TransferChange::Import(FoundOriginals {
            found: (0..=dice.below(4)).map(|_| some_original(dice)).collect(),
        }),
        8 | 9 => TransferChange::Forget(some_keys(dice)),
        10 | 11 => TransferChange::Remove(some_keys(dice)),
        12 | 13 => TransferChange::Save(some_progress(dice)),
        14 => TransferChange::Commit,
        15 => TransferChange::Cancel,
        16 => TransferChange::Start(spec),
        _ => TransferChange::Start(some_spec(dice)),
    }
}

fn some_spec(dice: &mut Dice) -> TransferSpec {
    TransferSpec {
        is_export: dice.once_in(8),
        store: "store".parse().unwrap(),
        backend: dice.one(&[None, Some(BackendId(1)), Some(BackendId(2))]),
        prefix: dice.one(&["", "a/"]).to_owned(),
        strips_prefix: dice.once_in(4),
        has_opaque_etags: dice.once_in(4),
        copies_all: dice.once_in(2),
    }
}

/// Sizes, tags and ETags have few values, so that unchanged, overwritten and duplicate originals all occur.
fn some_original(dice: &mut Dice) -> FoundOriginal {
    let size = dice.one(&[1, 2]);
    FoundOriginal {
        key: some_key(dice),
        tag: dice.one(&["first", "second"]).to_owned(),
        object: some_object(size, dice),
        modified: MillisUtc(dice.one(&[5_000, u64::MAX])),
    }
}

fn some_keys(dice: &mut Dice) -> ObjectKeys {
    let count = if dice.once_in(16) {
        limits::TRANSFER_KEYS + 1
    } else {
        1 + dice.below(3)
    };
    ObjectKeys {
        keys: (0..count).map(|_| some_key(dice)).collect(),
    }
}

fn some_progress(dice: &mut Dice) -> SaveTransfer {
    let phase = dice.one(TransferPhase::ALL);
    let mut skipped = Vec::new();
    for _ in 0..dice.below(3) {
        skipped.push(SkippedRecord {
            key: some_key(dice).as_str().to_owned(),
            reason: "unreadable".to_owned(),
        });
    }
    let progress = TransferProgress {
        phase,
        reads_through: phase == TransferPhase::Listing,
        skipped: dice.one(&[0, 0, 2, 3]),
        last_listed: MillisUtc(dice.one(&[0, 5_000])),
        ..TransferProgress::default()
    };
    SaveTransfer { progress, skipped }
}
