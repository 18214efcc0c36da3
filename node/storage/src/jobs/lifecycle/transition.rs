//! Proposes the changes of storage class that a scan has found. Repair then moves the bytes.

use node_common::names;
use raft_types::commands::{ExpireTarget, SetClass};
use raft_types::limits::CLASS_TARGETS;
use raft_types::records::{StorageClass, VersionName};
use raft_types::{Command, Outcome, Rejection};

use super::scan::ExpiryScan;
use crate::jobs::{JobError, Pass, Shared};

/// A version that a rule moves to a colder class.
#[derive(Debug)]
pub struct DueTransition {
    pub rule: String,
    pub size: u64,
    pub class: StorageClass,
    pub name: VersionName,
    pub target: ExpireTarget,
}

pub(super) async fn apply(shared: &Shared, scan: &mut ExpiryScan, pass: &Pass) -> Result<(), JobError> {
    if scan.blocked_transitions > 0 {
        pass.hold(
            "locked, and the new class survives fewer failures",
            scan.blocked_transitions,
        );
    }
    for command in commands(scan) {
        let proposed = command.targets.len() as u64;
        let changed = match shared.metadata.execute(Command::SetClass(command)).await? {
            Outcome::Released(released) => released.after,
            Outcome::Rejected(Rejection::Changed | Rejection::NoSuchBucket) => 0,
            outcome => {
                return Err(JobError::Unexpected {
                    command: "SetClass",
                    outcome,
                });
            }
        };
        metrics::counter!(names::LIFECYCLE_TRANSITIONED).increment(changed);
        pass.advance(changed, 0);
        if changed < proposed {
            pass.hold("changed since the scan", proposed - changed);
        }
    }
    Ok(())
}

fn commands(scan: &mut ExpiryScan) -> Vec<SetClass> {
    let mut due = scan.take_transitions();
    due.sort_by_key(|item| item.class);
    let classes = due.chunk_by(|one, other| one.class == other.class);
    let mut commands = Vec::new();
    for batch in classes.flat_map(|items| items.chunks(CLASS_TARGETS)) {
        let targets = batch.iter().map(|item| item.target.clone()).collect();
        commands.push(SetClass::new(
            scan.bucket,
            scan.sources.documents_revision,
            batch[0].class,
            targets,
        ));
    }
    commands
}
