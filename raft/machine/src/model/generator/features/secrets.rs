//! Histories that mix key replacements and settings files with join tokens and new incarnations.

use bytes::Bytes;
use proptest::prelude::*;
use raft_types::commands::ProposeDeclarations;
use raft_types::secrets::{
    ChangeSecrets, Credential, Participant, Phase, Plan, REVOKED_AT_ONCE, ReplacementKind, ReportFile,
    Revoke, Step,
};
use raft_types::{Digest, NodeId};

use super::{FeatureAction, FeatureStep, weighted_steps};
use crate::model::generator::action::{Action, NODES};
use crate::model::generator::dice::Dice;
use crate::model::generator::history::History;

const ACTIONS: &[(u32, FeatureAction)] = &[
    (8, FeatureAction::Core(Action::IssueToken)),
    (6, FeatureAction::Core(Action::Deliver)),
    (3, FeatureAction::Core(Action::ProposeSettings)),
    (3, FeatureAction::Core(Action::OpenSession)),
    (1, FeatureAction::Core(Action::BeginLife)),
    (80, FeatureAction::ChangeSecrets),
];

pub(crate) fn secret_steps(number: usize) -> impl Strategy<Value = Vec<FeatureStep>> {
    weighted_steps(ACTIONS, number.into())
}

impl History {
    pub(super) fn some_secrets_change(&self, dice: &mut Dice) -> ChangeSecrets {
        let id = Digest([dice.below(4) as u8; 32]);
        let job = self.model.replacement.as_ref();
        let step = Step {
            id: job.filter(|_| !dice.once_in(12)).map_or(id, |job| job.plan.id),
            phase: job
                .filter(|_| !dice.once_in(12))
                .map_or(Phase::Kit, |job| job.phase),
            node: dice.one(&NODES[..2]).parse().unwrap(),
        };
        match dice.below(16) {
            0 | 1 => {
                let members = NODES[..dice.below(3)].iter().map(|name| Participant {
                    name: name.parse().unwrap(),
                    public_key: id,
                });
                ChangeSecrets::Begin(Plan {
                    id,
                    kind: dice.one(ReplacementKind::ALL),
                    members: members.collect(),
                    lost: Vec::new(),
                })
            }
            2 => ChangeSecrets::Exclude(step),
            3 => ChangeSecrets::Cancel(step),
            4 => {
                let count = dice.one(&[1, 2, REVOKED_AT_ONCE]);
                let ids = vec![Credential::Secret(id).id(); count];
                ChangeSecrets::Revoke(Revoke { ids })
            }
            5..=7 => {
                let node = dice.pick(&self.model.nodes()).filter(|_| !dice.once_in(8));
                let settings = ProposeDeclarations::new(self.next_settings(dice.below(4) as u8), Vec::new());
                ChangeSecrets::ReportFile(Box::new(ReportFile {
                    node: node.map_or(NodeId(77), |(node, _)| node),
                    fingerprint: id,
                    content: dice.once_in(2).then(|| Bytes::copy_from_slice(&id.0)),
                    settings: dice.once_in(2).then_some(settings),
                }))
            }
            _ => ChangeSecrets::Complete(step),
        }
    }
}
