//! Rotation and deletion of keys.

use bytes::Bytes;
use raft_types::Command;
use raft_types::commands::{
    ClearBucketKey, DataKey, PutBucketKey, PutMasterKey, RewrapBucketKeys, RewrapDataKeys,
};

use crate::model::generator::dice::Dice;
use crate::model::generator::history::History;

impl History {
    /// Adds a master key or rewraps a bucket key, sometimes unaware of the last rotation.
    pub(super) fn some_master_rotation(&self, dice: &mut Dice) -> Command {
        let newest = self.model.newest_master().unwrap_or(0);
        let master = newest.saturating_sub(u32::from(dice.once_in(3)));
        if dice.once_in(2) {
            return Command::PutMasterKey(Box::new(PutMasterKey {
                version: master + 1,
                id: "fingerprint".to_owned(),
                check: Bytes::from_static(b"check"),
                provider: "file".to_owned(),
                sealed: Bytes::from_static(b"sealed"),
            }));
        }
        let (bucket, version) = self.some_key_version(dice);
        let key = PutBucketKey {
            bucket,
            version,
            wrapped: some_wrapped(dice),
            master: format!("master-{master}"),
        };
        Command::RewrapBucketKeys(RewrapBucketKeys {
            master,
            replaced: (1..master).collect(),
            keys: vec![key],
        })
    }

    pub(super) fn some_data_keys(&self, dice: &mut Dice) -> Command {
        let wrapped = some_wrapped(dice);
        let mut keys = Vec::new();
        for _ in 0..8 {
            let (_, key_version) = self.some_key_version(dice);
            keys.push(DataKey {
                blob: self.some_blob(dice),
                key_version,
                wrapped: wrapped.clone(),
            });
        }
        Command::RewrapDataKeys(RewrapDataKeys { keys })
    }

    pub(super) fn some_key_clearing(&self, dice: &mut Dice) -> Command {
        Command::ClearBucketKey(ClearBucketKey {
            bucket: self.some_bucket(dice),
        })
    }
}

fn some_wrapped(dice: &mut Dice) -> Bytes {
    if dice.once_in(8) {
        Bytes::new()
    } else {
        Bytes::from_static(b"rewrapped")
    }
}
