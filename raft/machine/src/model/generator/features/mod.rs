//! Histories that mix Object Lock, expiry, events, transfers and key rotation with writes and deletes. They have their
//! own weights, so a new action here does not change the seeded histories of the core commands.

mod buckets;
mod classes;
mod declarations;
mod edits;
mod history;
mod keys;
mod mirror;
mod named_keys;
mod replication;
mod secrets;
mod shards;
mod transfers;
mod versions;

use proptest::collection::SizeRange;
use proptest::prelude::*;
use proptest::strategy::Union;

use super::action::Action;
use super::dice::{Dice, WORDS};
use super::history::History;
pub(crate) use history::history_steps;
pub(crate) use mirror::mirror_steps;
pub(crate) use named_keys::named_key_steps;
pub(crate) use replication::{replication_steps, site_steps};
pub(crate) use secrets::secret_steps;

#[derive(Clone, Copy, Debug)]
pub(crate) enum FeatureAction {
    Core(Action),
    Configure,
    EnableLock,
    AdvanceLockClock,
    AdvanceEvents,
    PutWithAttributes,
    ChangeObject,
    Bypass,
    Expire,
    Rewrite,
    Transfer,
    TakeOver,
    RotateMaster,
    RewrapDataKeys,
    ClearKey,
    NamedKey,
    Declare,
    RevokeRole,
    ClassedUpload,
    ClassedWrite,
    Transition,
    Relabel,
    CheckedEdit,
    PutPerson,
    ChangeHistory,
    RemoveBucket,
    SwitchRole,
    ReceiveVersion,
    ReceiveAttributes,
    ChangeSecrets,
    ReceiveRemoval,
    ChangePair,
    ChangeSiteWindow,
    Mirror,
}

/// The actions and their weights.
const ACTIONS: &[(u32, FeatureAction)] = &[
    (12, FeatureAction::Core(Action::Put)),
    (8, FeatureAction::Core(Action::Copy)),
    (6, FeatureAction::Core(Action::Delete)),
    (8, FeatureAction::Core(Action::DeleteVersion)),
    (4, FeatureAction::Core(Action::SetVersioning)),
    (8, FeatureAction::Core(Action::WholeUpload)),
    (6, FeatureAction::Core(Action::WholeKey)),
    (6, FeatureAction::Core(Action::Release)),
    (3, FeatureAction::Core(Action::Collect)),
    (2, FeatureAction::Core(Action::Replace)),
    (6, FeatureAction::Core(Action::Deliver)),
    (3, FeatureAction::Core(Action::Repeat)),
    (1, FeatureAction::Core(Action::Settle)),
    (2, FeatureAction::Core(Action::CreateBucket)),
    (2, FeatureAction::Core(Action::DeleteBucket)),
    (1, FeatureAction::Core(Action::SetBackendState)),
    (6, FeatureAction::Configure),
    (5, FeatureAction::EnableLock),
    (4, FeatureAction::AdvanceLockClock),
    (5, FeatureAction::AdvanceEvents),
    (14, FeatureAction::PutWithAttributes),
    (22, FeatureAction::ChangeObject),
    (8, FeatureAction::Bypass),
    (12, FeatureAction::Expire),
    (14, FeatureAction::Rewrite),
    (28, FeatureAction::Transfer),
    (16, FeatureAction::TakeOver),
    (4, FeatureAction::RotateMaster),
    (4, FeatureAction::RewrapDataKeys),
    (4, FeatureAction::ClearKey),
    (6, FeatureAction::Declare),
    (2, FeatureAction::RevokeRole),
    (4, FeatureAction::ClassedUpload),
    (8, FeatureAction::ClassedWrite),
    (8, FeatureAction::Transition),
    (5, FeatureAction::Relabel),
    (12, FeatureAction::CheckedEdit),
    (4, FeatureAction::PutPerson),
    (2, FeatureAction::Core(Action::ProposeSettings)),
];

/// An action, the random input for its arguments, and the random input for the queries that follow it.
pub(crate) type FeatureStep = (FeatureAction, [u64; WORDS], [u64; WORDS]);

pub(crate) fn feature_steps(number: impl Into<SizeRange>) -> impl Strategy<Value = Vec<FeatureStep>> {
    weighted_steps(ACTIONS, number.into())
}

fn weighted_steps(
    weights: &'static [(u32, FeatureAction)],
    number: SizeRange,
) -> impl Strategy<Value = Vec<FeatureStep>> {
    let actions: Vec<_> = weights
        .iter()
        .map(|&(weight, action)| (weight, Just(action)))
        .collect();
    let step = (
        Union::new_weighted(actions),
        any::<[u64; WORDS]>(),
        any::<[u64; WORDS]>(),
    );
    proptest::collection::vec(step, number)
}

impl History {
    pub(crate) fn run_features(&mut self, steps: Vec<FeatureStep>) {
        for (action, dice, asking) in steps {
            self.run_feature(action, &mut Dice::new(dice), &mut Dice::new(asking));
        }
    }

    fn run_feature(&mut self, action: FeatureAction, dice: &mut Dice, asking: &mut Dice) {
        self.pass_time(dice);
        let Some(place) = self.some_sender(dice) else {
            return;
        };
        let session = self.senders[place].id;
        let command = match action {
            FeatureAction::Core(action) => return self.act(action, *dice, *asking),
            FeatureAction::EnableLock => return self.lock_some_bucket(place, dice, asking),
            FeatureAction::ClassedUpload => return self.upload_in_some_class(dice, asking),
            FeatureAction::RemoveBucket => return self.remove_some_bucket(place, dice, asking),
            FeatureAction::ChangeHistory => self.some_history_change(dice),
            FeatureAction::ClassedWrite => self.some_classed_write(session, dice),
            FeatureAction::Transition => self.some_transition(dice),
            FeatureAction::Relabel => self.some_relabel(dice),
            FeatureAction::Configure => Some(self.some_configuration(dice)),
            FeatureAction::AdvanceLockClock => Some(self.some_clock_advance(dice)),
            FeatureAction::AdvanceEvents => Some(self.some_cursor_change(dice)),
            FeatureAction::PutWithAttributes => self.some_put_with_attributes(session, dice),
            FeatureAction::ChangeObject => self.some_object_change(dice),
            FeatureAction::Bypass => self.some_bypass(session, dice),
            FeatureAction::Expire => self.some_expiry(dice),
            FeatureAction::Rewrite => self.some_rewrite(session, dice),
            FeatureAction::Transfer => Some(self.some_transfer_change(dice)),
            FeatureAction::TakeOver => self.some_take_over(session, dice),
            FeatureAction::RotateMaster => Some(self.some_master_rotation(dice)),
            FeatureAction::RewrapDataKeys => Some(self.some_data_keys(dice)),
            FeatureAction::NamedKey => return self.change_some_named_key(place, dice, asking),
            FeatureAction::ClearKey => Some(self.some_key_clearing(dice)),
            FeatureAction::Declare => Some(self.some_declarations(dice)),
            FeatureAction::RevokeRole => Some(declarations::some_revocation(dice)),
            FeatureAction::ChangeSecrets => Some(self.some_secrets_change(dice).command()),
            FeatureAction::CheckedEdit => self.some_checked_edit(dice),
            FeatureAction::PutPerson => Some(edits::some_person(dice)),
            FeatureAction::SwitchRole => Some(replication::some_role_switch(dice)),
            FeatureAction::ReceiveVersion => self.some_replicated_write(session, dice),
            FeatureAction::ChangePair => self.some_pair_change(dice).map(|change| change.command()),
            FeatureAction::ChangeSiteWindow => Some(replication::some_window_change(dice)),
            FeatureAction::Mirror => self.some_mirror(session, dice),
            FeatureAction::ReceiveRemoval => self.some_replicated_removal(dice),
            FeatureAction::ReceiveAttributes => self.some_replicated_attributes(dice),
        };
        if let Some(command) = command {
            self.deliver(place, command, dice, asking);
        }
    }
}
