//! Imports, migrations and exports.

use raft_types::commands::{
    ChangeTransfer, CopiedContent, CopiedOriginal, FoundOriginal, FoundOriginals, ObjectKeys, SaveTransfer,
    TakeOver, TransferChange,
};
use raft_types::records::{ObjectAttributes, SkippedRecord, TransferPhase, TransferProgress, TransferSpec};
use raft_types::{BackendId, Command, MillisUtc, SessionId, TransferId, limits};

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

    /// A copy or a deletion, often of a key that a transfer knows.
    pub(super) fn some_take_over(&mut self, session: SessionId, dice: &mut Dice) -> Option<Command> {
        let transfers: Vec<_> = self.model.transfers.keys().copied().collect();
        let (bucket, transfer) = dice.pick(&transfers)?;
        let mut found = some_original(dice);
        let known: Vec<_> = self
            .model
            .origins
            .keys()
            .filter(|(of, _)| *of == bucket)
            .cloned()
            .collect();
        if let Some((_, key)) = dice.pick(&known).filter(|_| dice.once_in(2)) {
            found.key = key;
        }
        let expected = self
            .model
            .original(bucket, transfer, &found.key)
            .filter(|_| !dice.once_in(10));
        let fills_external = expected.is_some() && dice.once_in(2);
        if let Some(original) = expected.as_ref().filter(|_| !dice.once_in(4)) {
            found.tag.clone_from(&original.tag);
            found.object.size = original.size;
        }
        let attributes = ObjectAttributes {
            legal_hold: dice.once_in(5),
            ..ObjectAttributes::default()
        };
        found.object.headers.get_or_insert_default().attributes = attributes.stored();
        let mut change = TakeOver::new(found.key, expected, found.modified, None);
        change.source_version = dice.once_in(2).then(|| "id".to_owned());
        change.skips_default_retention = change.source_version.is_some();
        if !dice.once_in(4) {
            let mut written = self.some_written(session, bucket, dice);
            for blob in &mut written.blobs {
                blob.size = 0;
            }
            written.blobs[0].size = found.object.size;
            change.copy = Some(CopiedOriginal {
                tag: found.tag,
                object: found.object,
                content: CopiedContent::Blobs(written),
                fills_external,
            });
        }
        Some(Command::ChangeTransfer(Box::new(ChangeTransfer {
            bucket,
            transfer,
            revision: None,
            change: TransferChange::TakeOver(Box::new(change)),
        })))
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
        backend: dice.one(&[None, Some(BackendId(1)), Some(BackendId(2))]),
        prefix: dice.one(&["", "a/"]).to_owned(),
        strips_prefix: dice.once_in(4),
        has_opaque_etags: dice.once_in(4),
        copies_all: dice.once_in(2),
        updates: dice.once_in(4),
        source_bucket: dice.once_in(8).then(|| "other".to_owned()),
        ..TransferSpec::new("store".parse().unwrap())
    }
}

/// Sizes, tags and ETags have few values, so that unchanged, overwritten and duplicate originals all occur.
fn some_original(dice: &mut Dice) -> FoundOriginal {
    let size = dice.one(&[1, 2]);
    let mut object = some_object(size, dice);
    object.etag.parts = dice.once_in(3).then_some(1);
    FoundOriginal {
        key: some_key(dice),
        tag: dice.one(&["first", "second"]).to_owned(),
        object,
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
        current_as_of: MillisUtc(dice.one(&[0, 0, 5_000])),
        ..TransferProgress::default()
    };
    SaveTransfer { progress, skipped }
}
