//! Histories that mix named keys with writes, locks and the rotation of other keys.

use bytes::Bytes;
use proptest::prelude::*;
use raft_types::commands::{ActivateKey, PutBucketKey, RecordKeyring};
use raft_types::keys::Table;
use raft_types::named_key::{
    DEFAULT_KEY, Grantee, KeyName, MIN_WAIT, NAMED_BIT, NamedKeyChange, NamedVersion, SECRETS,
};
use raft_types::{BackendId, Command, KeyVersion};

use super::{FeatureAction, FeatureStep, weighted_steps};
use crate::model::generator::action::Action;
use crate::model::generator::dice::Dice;
use crate::model::generator::history::History;

const ACTIONS: &[(u32, FeatureAction)] = &[
    (8, FeatureAction::Core(Action::Put)),
    (3, FeatureAction::Core(Action::Copy)),
    (2, FeatureAction::Core(Action::WholeKey)),
    (3, FeatureAction::Core(Action::Deliver)),
    (4, FeatureAction::EnableLock),
    (10, FeatureAction::PutWithAttributes),
    (10, FeatureAction::ChangeObject),
    (3, FeatureAction::RotateMaster),
    (4, FeatureAction::RewrapDataKeys),
    (2, FeatureAction::ClearKey),
    (40, FeatureAction::NamedKey),
];

pub(crate) fn named_key_steps(number: usize) -> impl Strategy<Value = Vec<FeatureStep>> {
    weighted_steps(ACTIONS, number.into())
}

impl History {
    pub(super) fn change_some_named_key(&mut self, place: usize, dice: &mut Dice, asking: &mut Dice) {
        let name = KeyName::new(dice.one(&["a", "a", "b", DEFAULT_KEY])).unwrap();
        let known = self.model.named_keys.get(&name).cloned();
        let base = KeyVersion(NAMED_BIT + 256 * dice.below(4) as u32);
        let version = known.as_ref().map_or(base, |key| key.newest());
        let bucket = self.some_bucket(dice);
        let row = |bucket, version| PutBucketKey {
            bucket,
            version,
            wrapped: Bytes::from_static(b"wrapped"),
            master: "m".to_owned(),
        };
        let next = NamedVersion {
            secret: row(SECRETS, KeyVersion(version.0 + 1)),
            transit_key: dice.one(&["", "", "transit"]).to_owned(),
            share: Bytes::from_static(b"share"),
            check: Bytes::new(),
        };
        let wait = MIN_WAIT.as_millis() as u64;
        let change = match (known, dice.below(14)) {
            (None, _) | (_, 0) => NamedKeyChange::Create(next),
            (_, 1) => NamedKeyChange::Rotate(next),
            (_, 2) => NamedKeyChange::Grant(Grantee::Bucket(bucket)),
            (_, 3) => NamedKeyChange::Revoke(Grantee::Bucket(bucket)),
            (_, 4) => NamedKeyChange::Enable,
            (_, 5) => NamedKeyChange::Disable,
            (_, 6) => NamedKeyChange::Cancel,
            (_, 7 | 8) => NamedKeyChange::Schedule(wait - u64::from(dice.once_in(5))),
            (Some(key), 9 | 10) => {
                self.advance(dice.one(&[0, wait]));
                NamedKeyChange::Destroy(key.index - u64::from(dice.once_in(3)))
            }
            _ => {
                self.send_now(
                    place,
                    NamedKeyChange::AddBucketKey(row(bucket, version)).command(&name),
                    asking,
                );
                let keyring = RecordKeyring {
                    revision: self.model.revision(Table::Keys),
                    backends: vec![BackendId(1)],
                };
                self.send_now(place, Command::RecordKeyring(keyring), asking);
                let activate = ActivateKey {
                    bucket,
                    version,
                    silent: Vec::new(),
                };
                self.send_now(place, Command::ActivateKey(activate), asking);
                return;
            }
        };
        self.deliver(place, change.command(&name), dice, asking);
    }
}
