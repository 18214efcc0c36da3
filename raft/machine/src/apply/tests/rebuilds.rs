//! Commands during a pending rebuild.

use raft_types::commands::{AcceptRebuild, Adopt, BeginRebuild};
use raft_types::records::{DocumentKind, Versioning};
use raft_types::{Command, FeatureLevel, Outcome, Proposal, Rejection};

use super::deletion::put_document;
use super::fixture::Machine;
use crate::queries;

#[test]
fn rules_wait_for_a_rebuild_from_level_8() {
    for (level, outcome) in [
        (7, Outcome::Done),
        (8, Outcome::Rejected(Rejection::RebuildPending)),
    ] {
        let mut machine = Machine::ready_at(FeatureLevel(level));
        machine.set_versioning(Versioning::Enabled);
        machine.done(put_document(&machine, DocumentKind::Replication, "rule"));
        let identity = queries::identity(&machine.tables).unwrap().unwrap();
        let begin = Adopt::Begin(BeginRebuild {
            cluster: identity.cluster,
            incarnation: identity.incarnation,
            domain: identity.domain,
            feature_level: identity.feature_level,
            backup_index: None,
        });
        assert_eq!(machine.propose(Proposal::Adopt(begin)), Outcome::Done);
        let remove = put_document(&machine, DocumentKind::Replication, "");
        assert_eq!(machine.command(remove.clone()), outcome);
        machine.done(Command::AcceptRebuild(AcceptRebuild {}));
        machine.done(remove);
    }
}
