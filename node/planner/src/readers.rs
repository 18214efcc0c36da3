//! The cluster-wide read watermark, which keeps garbage collection from deleting data that a running read may need.

use std::collections::BTreeMap;

use raft_machine::{Fault, ReadTables, queries};
use raft_types::SessionId;

/// Returns an index such that no read of any open session needs data that became unreferenced at or before it.
/// `reported` holds each session's last reported read watermark, which only increases. A session that has not
/// reported counts with the index at which it was opened, since none of its reads can be older.
///
/// # Errors
/// The view could not be read.
pub fn reads_horizon(tables: &impl ReadTables, reported: &BTreeMap<SessionId, u64>) -> Result<u64, Fault> {
    let open = queries::sessions(tables)?
        .into_iter()
        .filter(|(_, record)| record.seal.is_none());
    let reached = open.map(|(session, record)| {
        let reported = reported.get(&session).copied();
        reported.map_or(record.opened_index, |index| index.max(record.opened_index))
    });
    Ok(reached.min().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use raft_machine::MemoryTables;
    use raft_types::keys::SessionKey;
    use raft_types::records::{Seal, SealCause, SessionRecord};
    use raft_types::{BootNonce, MillisUtc, NodeId};

    use super::*;
    use crate::testing::put;

    fn open(tables: &mut MemoryTables, session: u64, opened_index: u64, seal: Option<Seal>) {
        let record = SessionRecord {
            node: NodeId(session),
            boot: 1,
            nonce: BootNonce([1; 16]),
            opened_index,
            opened: MillisUtc(0),
            floor: 1,
            trimmed: 1,
            seal,
        };
        let session = SessionId(session);
        put(tables, &SessionKey { session }, &record);
    }

    fn horizon(tables: &MemoryTables, reported: &[(u64, u64)]) -> u64 {
        let reported = reported
            .iter()
            .map(|(session, index)| (SessionId(*session), *index))
            .collect();
        reads_horizon(tables, &reported).unwrap()
    }

    #[test]
    fn horizon_is_the_minimum_over_open_sessions() {
        let mut tables = MemoryTables::new();
        assert_eq!(horizon(&tables, &[(1, 50)]), 0, "nobody has a session");
        open(&mut tables, 1, 10, None);
        open(&mut tables, 2, 20, None);
        assert_eq!(horizon(&tables, &[]), 10);
        assert_eq!(horizon(&tables, &[(1, 50)]), 20);
        assert_eq!(horizon(&tables, &[(1, 50), (2, 40)]), 40);
        assert_eq!(horizon(&tables, &[(1, 50), (2, 60)]), 50);
    }

    #[test]
    fn a_sealed_session_holds_nothing() {
        let mut tables = MemoryTables::new();
        let seal = Seal {
            index: 30,
            at: MillisUtc(0),
            cause: SealCause::Silent,
        };
        open(&mut tables, 1, 10, Some(seal));
        open(&mut tables, 2, 20, None);
        assert_eq!(horizon(&tables, &[(2, 40)]), 40);
    }
}
