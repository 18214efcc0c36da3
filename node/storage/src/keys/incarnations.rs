//! Handling of keyrings from earlier cluster incarnations (ADR 5).

use raft_machine::{Fault, ReadTables, queries};

/// Earlier incarnations whose newest keyring is kept, because it may hold the only key to quarantined data.
#[derive(Debug)]
pub(super) struct Spared {
    is_any_quarantined: bool,
    ended: Vec<u64>,
}

impl Spared {
    pub(super) fn read(tables: &impl ReadTables) -> Result<Self, Fault> {
        let ended = queries::incarnations(tables)?
            .into_iter()
            .filter(|(_, record)| record.quarantine_ended.is_some())
            .map(|(incarnation, _)| u64::from(incarnation.0));
        Ok(Self {
            is_any_quarantined: !queries::quarantined_lives(tables)?.is_empty(),
            ended: ended.collect(),
        })
    }

    /// A life that the state has never heard of has no quarantine to end, so its keyring goes with the last one.
    pub(super) fn includes(&self, earlier_incarnation: u64) -> bool {
        self.is_any_quarantined && !self.ended.contains(&earlier_incarnation)
    }

    /// How many quarantines have ended. It only grows, and nothing else changes what is spared.
    pub(super) fn ended_quarantines(&self) -> usize {
        self.ended.len()
    }
}

/// Whether the recorded keyring is known to belong to the current incarnation. An older one may have been replaced
/// on the backends by one that lacks keys of this state.
///
/// The record names no incarnation, so this relies on cluster time never decreasing. If cluster time has not
/// advanced, the result is `false`.
pub(super) fn has_own_keyring(tables: &impl ReadTables) -> Result<bool, Fault> {
    let incarnations = queries::incarnations(tables)?;
    let [_, .., (_, present)] = incarnations.as_slice() else {
        // There was no other life.
        return Ok(true);
    };
    Ok(queries::keyring(tables)?.is_some_and(|keyring| keyring.written > present.began))
}
