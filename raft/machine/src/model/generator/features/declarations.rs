//! Settings that declare the configuration of buckets, and enable roles.

use bytes::Bytes;
use raft_types::commands::{
    DeclaredBucket, ProposeDeclarations, ProposeSettings, RevokeRoleSessions, SettingsProposal,
};
use raft_types::records::{BucketDocument, BucketDocumentKind, Versioning};
use raft_types::{Command, Digest, limits};

use crate::model::generator::action::BUCKETS;
use crate::model::generator::dice::Dice;
use crate::model::generator::history::History;

const ROLES: [Digest; 2] = [Digest([1; 32]), Digest([2; 32])];

impl History {
    /// Settings that replace the current ones, unless those have the same `content`.
    pub(crate) fn next_settings(&self, content: u8) -> ProposeSettings {
        let proposal = match self.model.settings() {
            Some(current) => SettingsProposal::Replace(current.fingerprint),
            None => SettingsProposal::Offer,
        };
        ProposeSettings {
            node: self.model.nodes()[0].0,
            content: Bytes::from(vec![content]),
            fingerprint: Digest([content; 32]),
            proposal,
        }
    }

    pub(super) fn some_declarations(&self, dice: &mut Dice) -> Command {
        let mut settings = self.next_settings(dice.below(4) as u8);
        if dice.once_in(4) {
            settings.proposal = match dice.below(2) {
                0 => SettingsProposal::Offer,
                _ => SettingsProposal::Replace(Digest([1; 32])),
            };
        }
        let mut buckets = Vec::new();
        for name in BUCKETS {
            let declared = some_declaration(name, dice);
            let exists = self.model.bucket_by_name(&declared.name).is_some();
            if dice.once_in(if exists { 2 } else { 12 }) {
                buckets.push(declared);
            }
        }
        let mut command = ProposeDeclarations::new(settings, buckets);
        command.roles = ROLES.into_iter().filter(|_| !dice.once_in(3)).collect();
        Command::ProposeDeclarations(Box::new(command))
    }
}

pub(super) fn some_revocation(dice: &mut Dice) -> Command {
    Command::RevokeRoleSessions(RevokeRoleSessions::new(dice.one(&ROLES)))
}

fn some_declaration(name: &str, dice: &mut Dice) -> DeclaredBucket {
    let versioning = if dice.once_in(12) {
        Some(Versioning::Off)
    } else {
        dice.one(&[None, Some(Versioning::Enabled), Some(Versioning::Suspended)])
    };
    let mut documents = Vec::new();
    for kind in [BucketDocumentKind::Lifecycle, BucketDocumentKind::Policy] {
        if dice.once_in(2) {
            let length = if dice.once_in(10) {
                limits::BUCKET_DOCUMENT + 1
            } else {
                1 + dice.below(2)
            };
            let text = "x".repeat(length);
            documents.push(BucketDocument { kind, text });
        }
    }
    DeclaredBucket::new(name.parse().unwrap(), versioning, documents)
}
