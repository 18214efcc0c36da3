//! A new life of a cluster: what a restore of a backup and a forced recovery have in common.
//!
//! Both begin offline, with one node and a state. The new life is made whole beside what stands in the data
//! directory, in `<data>/new-life/`, and put in its place when it is complete:
//!
//! | step | durable then | after a crash |
//! |---|---|---|
//! | the state: a copy of this node's with the rest of its log applied, or that of a backup | `new-life/state` | begin again: what stands in `new-life` is thrown away |
//! | [`BeginLife`] and a membership of this node alone are applied | the same | the same |
//! | a snapshot, and a log that begins after it | `new-life/snapshots`, `new-life/raftlog` | the same |
//! | `IDENTITY` names the new life, phase *renewing*: **the commit point** | `IDENTITY` | whoever opens the directory next completes it |
//! | folder by folder takes the place of the old one | `raftlog`, `state`, `snapshots` | the same |
//! | phase *member* | `IDENTITY` | done |
//!
//! Until the commit point nothing of the earlier life is changed. A rebuild ([`Rebuilding`]) applies steps of its own
//! between the second and the third of these.
//!
//! Lives here: those steps. May not: who else is alive (the caller asks, [`survey`]), backends, secrets.
//!
//! [`BeginLife`]: raft_types::commands::BeginLife

mod rebuild;
mod scratch;
mod stage;
mod survey;
mod switch;
#[cfg(test)]
#[allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]
mod tests;

use std::io::Read;

use raft_machine::queries;
use raft_types::{ClusterId, Incarnation, IncarnationCounter, NodeId};

pub use rebuild::Rebuilding;
pub use scratch::{Scratch, ScratchRow};
pub use survey::{OtherNode, Survey, Whereabouts};

pub(crate) use scratch::FOLDER as SCRATCH;
pub(crate) use stage::FOLDER;
pub(crate) use switch::put_in_place;

use crate::copy;
use crate::directory::{Condition, Phase, Store};
use crate::error::Error;
use crate::state::StateStore;
use stage::{Begun, Stage};

/// The steps after which a test may let the process die.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    StateCopied,
    LogApplied,
    LifeBegun,
    StagePrepared,
    Committed,
    /// One of the folders is in place.
    FolderMoved,
    MemberWritten,
}

pub(crate) type After<'a> = &'a mut dyn FnMut(Step) -> Result<(), Error>;

/// What the caller knows of a life that is to begin.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Beginning {
    /// Where peers reach this node, `host:port`; empty where it has none.
    pub address: String,
    /// The newest life of the cluster that was ever heard of elsewhere, on a backend for example. The new one is
    /// later: the state may be of before that one.
    pub above: IncarnationCounter,
}

/// A life that has begun.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewLife {
    /// The cluster, which stays the same.
    pub cluster: ClusterId,
    /// Its new life.
    pub incarnation: Incarnation,
    /// This node's new number.
    pub node: NodeId,
    /// Index of the last entry of the state with which it begins.
    pub index: u64,
}

impl Store {
    /// Begins a new life of the cluster with this node alone, on everything that stands in its log: what was
    /// acknowledged and is here stays, and what was never acknowledged may come true.
    ///
    /// Blocks on the disk. The caller has made sure that no other member lives. A recovery that was cut off
    /// after its commit point was completed when the directory was opened, and is not begun again.
    ///
    /// # Errors
    /// [`Error::NotAMember`] for a directory that holds no cluster; and whatever keeps the new life from
    /// beginning, nothing is changed then.
    pub fn recover(self, beginning: &Beginning) -> Result<NewLife, Error> {
        self.recover_with(beginning, &mut |_| Ok(()))
    }

    /// As [`Store::recover`]; `after` is called after each durable step.
    pub(crate) fn recover_with(self, beginning: &Beginning, after: After<'_>) -> Result<NewLife, Error> {
        if self.identity.life_phase() != Phase::Member {
            return Err(Error::NotAMember { path: self.path });
        }
        if self.renewed {
            return self.present_life();
        }
        let stage = Stage::begin(&self.path, &self.lock)?;
        stage.copy_state(&self.state, &self.snapshots)?;
        after(Step::StateCopied)?;
        let state = stage.open_state()?;
        stage::apply_rest(&self.path, &state, &self.log)?;
        after(Step::LogApplied)?;
        self.begin_life(&stage, state, beginning, after)
    }

    /// Begins a new life of a cluster on the state of a backup, in an empty data directory. `copy` is what
    /// [`StateCopy`](crate::StateCopy) gave.
    ///
    /// Blocks on the disk.
    ///
    /// # Errors
    /// [`Error::NotEmpty`] for a directory that holds anything; [`Error::Copy`] where `copy` is not whole, and
    /// whatever keeps the new life from beginning: the directory is still empty then.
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

    /// The life that an earlier call has begun before it was cut off.
    fn present_life(&self) -> Result<NewLife, Error> {
        let identity =
            queries::identity(&self.state.view()).map_err(|fault| Error::NewLife(fault.to_string()))?;
        let identity = identity.ok_or_else(|| Error::NewLife("the state belongs to no cluster".into()))?;
        Ok(NewLife {
            cluster: identity.cluster,
            incarnation: identity.incarnation,
            node: NodeId(self.identity.raft_id),
            index: self.state.applied_index(),
        })
    }

    /// Begins the life in the prepared state, and puts it in the place of what this directory holds.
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

    /// Puts a life that has begun in the place of what this directory holds.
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
