//! Empties the queues of a site pair without sending them.

use raft_machine::{Fault, ReadTables, replication};
use raft_types::replication::{MAX_MARKS, Mark, Marks, Progress, ReplicationChange};
use raft_types::{Command, MillisUtc};

use super::Failure;

const MAX_COMMANDS: usize = 100;

/// The next commands that take the versions of covered buckets out of their queues; none if that is done. The versions
/// stay. SSE-C versions keep their rows, which mark them as local.
pub fn unqueue_commands(tables: &impl ReadTables) -> Result<Vec<Command>, Fault> {
    let mut commands = Vec::new();
    for (bucket, site) in replication::sites(tables)? {
        let mut after = None;
        while site.is_covered() && commands.len() < MAX_COMMANDS {
            let rows = replication::pending(tables, bucket, after, MAX_MARKS)?;
            let Some((last, _)) = rows.last() else { break };
            after = Some(*last);
            let mut marks = Vec::new();
            for (version, row) in rows {
                if row.failure.as_deref().map(Failure::decode) != Some(Failure::CustomerKey) {
                    marks.push(Mark {
                        key: row.key,
                        version,
                        seen: replication::tracked(tables, bucket, version, MillisUtc(0))?.revisions,
                        progress: Progress::Skipped,
                    });
                }
            }
            if !marks.is_empty() {
                let round = site.round;
                let change = ReplicationChange::Mark(Marks { round, marks });
                commands.push(Command::replication(bucket, change));
            }
        }
    }
    Ok(commands)
}
