//! Starts a new cluster incarnation: the steps shared by a restore from backup and a forced recovery.
//!
//! Both run offline, with one node and a state. The new incarnation is staged in `<data>/new-life/`, next to the
//! existing data, and moved into place when it is complete:
//!
//! | step | durable afterwards | after a crash |
//! |---|---|---|
//! | the state: a copy of this node's with the rest of its log applied, or that of a backup | `new-life/state` | start over: `new-life` is discarded |
//! | [`BeginLife`] and a membership of this node alone are applied | the same | the same |
//! | a snapshot, and a log that begins after it | `new-life/snapshots`, `new-life/raftlog` | the same |
//! | `IDENTITY` names the new incarnation, phase *renewing*: **the commit point** | `IDENTITY` | the next open completes the switch |
//! | each directory replaces the old one | `raftlog`, `state`, `snapshots` | the same |
//! | phase *member* | `IDENTITY` | done |
//!
//! The previous incarnation's data is unchanged until the commit point. A rebuild ([`Rebuilding`]) applies its own
//! steps between the second and the third step.
//!
//! Backends, secrets and checking for live peers (see [`survey`]) are the caller's responsibility.
//!
//! [`BeginLife`]: raft_types::commands::BeginLife

mod rebuild;
mod replace;
mod roll_forward;
mod scratch;
mod stage;
mod survey;
#[cfg(test)]
mod tests;

use std::io::Read;

use raft_machine::queries;
use raft_types::{ClusterId, Incarnation, IncarnationCounter, NodeId};

pub use rebuild::Rebuilding;
pub use replace::Replacement;
pub use roll_forward::RollForward;
pub use scratch::{Scratch, ScratchRow};
pub use survey::{OtherNode, Survey, Whereabouts};

use crate::copy;
use crate::directory::Phase;
use crate::error::Error;
use crate::state::StateStore;
use crate::store::switch::{After, Step, put_in_place};
use crate::store::{Condition, Store};
use stage::{Begun, Stage};

/// Parameters for starting a new incarnation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Beginning {
    /// Where peers reach this node, `host:port`; empty where it has none.
    pub address: String,
    /// The newest incarnation seen elsewhere, for example on a backend. The new one must be later, and the state may
    /// predate it.
    pub above: IncarnationCounter,
}

/// An incarnation that has begun.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewLife {
    /// The cluster, which stays the same.
    pub cluster: ClusterId,
    /// Its new incarnation.
    pub incarnation: Incarnation,
    /// This node's new number.
    pub node: NodeId,
    /// Index of the last entry of the state with which it begins.
    pub index: u64,
}

impl Store {
    /// Starts a new incarnation with this node alone, from everything in its log. Acknowledged writes that reached
    /// this node are kept, and unacknowledged ones may take effect.
    ///
    /// Does blocking IO. The caller must have checked that no other member is running. A recovery interrupted after
    /// its commit point was completed when the directory was opened, and is not repeated.
    ///
    /// # Errors
    /// [`Error::NotAMember`] if the directory holds no cluster. If the new incarnation cannot start, nothing is
    /// changed.
    pub fn recover(self, beginning: &Beginning) -> Result<NewLife, Error> {
        self.recover_with(beginning, &mut |_| Ok(()))
    }

    /// As [`Store::recover`]; `after` is called after each durable step.
    pub(crate) fn recover_with(self, beginning: &Beginning, after: After<'_>) -> Result<NewLife, Error> {
        if self.renewed {
            return self.present_life();
        }
        let (stage, state) = self.stage_own_state(after)?;
        self.begin_life(&stage, state, beginning, after)
    }

    /// Copies this node's state, and applies the rest of its log to the copy.
    fn stage_own_state(&self, after: After<'_>) -> Result<(Stage, StateStore), Error> {
        if self.identity.life_phase() != Phase::Member {
            return Err(Error::NotAMember {
                path: self.path.clone(),
            });
        }
        let stage = Stage::begin(&self.path, &self.lock)?;
        stage.copy_state(&self.state, &self.snapshots)?;
        after(Step::StateCopied)?;
        let state = stage.open_state()?;
        stage::apply_rest(&self.path, &state, &self.log)?;
        after(Step::LogApplied)?;
        Ok((stage, state))
    }

    /// Starts a new incarnation from the state of a backup, in an empty data directory. `copy` is the output of
    /// [`StateCopy`](crate::StateCopy).
    ///
    /// Blocks on the disk.
    ///
    /// # Errors
    /// [`Error::NotEmpty`] if the directory holds data. [`Error::Copy`] if `copy` is incomplete or corrupt; in that
    /// case, or if the new incarnation cannot start, the directory stays empty.
    pub fn restore(self, copy: &mut dyn Read, beginning: &Beginning) -> Result<NewLife, Error> {
        self.restore_with(copy, beginning, &mut |_| Ok(()))
    }

    /// As [`Store::restore`]; `after` is called after each durable step.
    pub(crate) fn restore_with(
        self,
        copy: &mut dyn Read,
        beginning: &Beginning,
        after: After<'_>,
    ) -> Result<NewLife, Error> {
        if self.renewed {
            return self.present_life();
        }
        if self.condition() != Condition::Pristine {
            return Err(Error::NotEmpty { path: self.path });
        }
        let stage = Stage::begin(&self.path, &self.lock)?;
        let about = copy::receive(copy, &stage.state_folder())?;
        after(Step::StateCopied)?;
        let state = stage.open_state()?;
        about.compare(&state.generation())?;
        self.begin_life(&stage, state, beginning, after)
    }

    /// The incarnation that an earlier, interrupted call started.
    fn present_life(&self) -> Result<NewLife, Error> {
        let identity =
            queries::identity(&self.state.view()).map_err(|fault| Error::NewLife(fault.to_string()))?;
        let identity =
            identity.ok_or_else(|| Error::NewLife("the state does not belong to a cluster".into()))?;
        Ok(NewLife {
            cluster: identity.cluster,
            incarnation: identity.incarnation,
            node: NodeId(self.identity.raft_id),
            index: self.state.applied_index(),
        })
    }

    /// Starts the incarnation in the staged state, and replaces this directory's data with it.
    fn begin_life(
        self,
        stage: &Stage,
        state: StateStore,
        beginning: &Beginning,
        after: After<'_>,
    ) -> Result<NewLife, Error> {
        let begun = stage.begin_life(&state, &self.name, self.disk_id(), beginning)?;
        after(Step::LifeBegun)?;
        self.commit_life(stage, state, &begun, after)
    }

    /// Replaces this directory's data with the staged incarnation.
    fn commit_life(
        self,
        stage: &Stage,
        state: StateStore,
        begun: &Begun,
        after: After<'_>,
    ) -> Result<NewLife, Error> {
        let mut identity = self.identity.clone();
        identity.enter(&begun.membership, begun.life.node.0);
        identity.set_life_phase(Phase::Renewing);
        stage.prepare(state, &identity, begun)?;
        after(Step::StagePrepared)?;

        let Self {
            path,
            lock,
            log,
            state: old,
            snapshots,
            ..
        } = self;
        // Closed before their folders go: RocksDB writes notes of its own into them.
        log.close().map_err(Error::io("close", log.path()))?;
        drop((log, old, snapshots));
        identity.write(&path)?;
        after(Step::Committed)?;
        put_in_place(&path, &mut identity, after)?;
        drop(lock);
        Ok(begun.life)
    }
}
