//! Stages a new incarnation next to the data that it will replace.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::EntryPayload;
use raft_machine::apply::RecoveryStep;
use raft_machine::queries;
use raft_types::commands::{BeginLife, BoundNode};
use raft_types::{DiskId, Envelope, MillisUtc, NodeName, Proposal as Command, Record};

use super::{Beginning, NewLife};
use crate::consensus::{Entry, LogId, Membership as Members, Peer, Proposal, log_id, term_of};
use crate::directory::{DirectoryLock, Founder, Identity, Membership, STAGING, files};
use crate::error::{Damage, Error};
use crate::log::batch::CommandBatch;
use crate::log::{self, LogStore};
use crate::random;
use crate::snapshot::SnapshotStore;
use crate::state::{self, FIRST, Generation, StateStore, write_pointer};
use crate::store::log_identity;

/// A data directory in the making: log, state and snapshots, without an identity of its own.
pub(crate) struct Stage {
    path: PathBuf,
    lock: Arc<DirectoryLock>,
}

/// The result of applying the new incarnation's first entries.
pub(super) struct Begun {
    pub(super) life: NewLife,
    pub(super) membership: Membership,
    /// The last of them.
    pub(super) last: LogId,
}

impl Stage {
    /// An empty stage; what an earlier attempt has left is thrown away.
    pub(crate) fn begin(data: &Path, lock: &Arc<DirectoryLock>) -> Result<Self, Error> {
        let path = data.join(STAGING);
        files::remove_directory(&path).map_err(Error::io("remove", &path))?;
        let state = path.join(state::FOLDER);
        files::create_directory_all(&state).map_err(Error::io("create", &state))?;
        let lock = Arc::clone(lock);
        Ok(Self { path, lock })
    }

    /// Where the database of the state belongs, which is not there yet.
    pub(crate) fn state_folder(&self) -> PathBuf {
        Generation::path(&self.path.join(state::FOLDER), FIRST)
    }

    /// Copies the state of this node, or its snapshot where that has come further.
    pub(super) fn copy_state(&self, store: &StateStore, snapshots: &SnapshotStore) -> Result<(), Error> {
        let folder = self.state_folder();
        let applied = store.generation().last_applied();
        let applied = applied.map_err(|damage| Error::damaged(&self.path, damage))?;
        if let Some(snapshot) = snapshots.current()
            && snapshot.last() > applied
        {
            return snapshot.materialize(&folder).map_err(Error::io("write", &folder));
        }
        store
            .generation()
            .checkpoint(&folder)
            .map_err(|error| Error::Database {
                path: folder,
                message: error.into_string(),
            })
    }

    /// Makes a state without any row.
    pub(super) fn create_state(&self) -> Result<StateStore, Error> {
        Generation::create(&self.path.join(state::FOLDER), FIRST)?;
        self.open_state()
    }

    /// Opens the state that was put there.
    pub(crate) fn open_state(&self) -> Result<StateStore, Error> {
        Generation::verify(&self.state_folder()).map_err(|damage| Error::damaged(&self.path, damage))?;
        write_pointer(&self.path.join(state::FOLDER), FIRST)?;
        StateStore::open(&self.path, Arc::clone(&self.lock))
    }

    /// Applies the new incarnation's first two entries: its start, and a membership of this node alone.
    pub(super) fn begin_life(
        &self,
        state: &StateStore,
        name: &NodeName,
        disk: DiskId,
        beginning: &Beginning,
    ) -> Result<Begun, Error> {
        let address = beginning.address.as_str();
        let failed = Error::NewLife;
        let read =
            |view: &crate::state::View| queries::identity(view).map_err(|fault| failed(fault.to_string()));
        let before =
            read(&state.view())?.ok_or_else(|| failed("the state does not belong to a cluster".into()))?;
        let last = state.generation().last_applied();
        let last = last.map_err(|damage| Error::damaged(&self.path, damage))?;
        let last = last.ok_or_else(|| failed("the state is empty".into()))?;

        let counter = before.incarnation.counter.max(beginning.above).next();
        let counter = counter.ok_or_else(|| failed("the incarnation counter is exhausted".into()))?;
        // Use a new term, so that no entry of the previous incarnation has the same log id.
        let term = term_of(&last) + 1;
        let index = last.index() + 1;
        let begin = BeginLife {
            after: before.incarnation.counter,
            counter,
            tag: u64::from_be_bytes(random::draw()?),
            node: BoundNode {
                name: name.clone(),
                disk,
            },
        };
        let batch = CommandBatch {
            // The replicated time stands still: there is no clock to compare this node's with.
            now: 0,
            commands: vec![Envelope::new(Command::BeginLife(begin)).encode()],
        };
        state.apply_offline(vec![Entry {
            log_id: log_id(term, index),
            payload: EntryPayload::Normal(Proposal(batch.to_bytes())),
        }])?;
        let view = state.view();
        let identity = read(&view)?.filter(|now| now.incarnation.counter > before.incarnation.counter);
        let identity = identity.ok_or_else(|| failed("the state machine rejected the command".into()))?;
        let node = queries::node_by_name(&view, name).map_err(|fault| failed(fault.to_string()))?;
        let (node, _) = node.ok_or_else(|| failed("this node is not in the nodes table".into()))?;
        drop(view);

        let last = log_id(term, index + 1);
        let peer = Peer {
            name: name.to_string(),
            address: address.to_owned(),
        };
        let members = Members::new(vec![BTreeSet::from([node.0])], BTreeMap::from([(node.0, peer)]));
        let members = members.map_err(|error| failed(error.to_string()))?;
        state.apply_offline(vec![Entry {
            log_id: last,
            payload: EntryPayload::Membership(members),
        }])?;
        let founder = Founder {
            id: node.0,
            name: name.clone(),
            disk,
            address: address.to_owned(),
        };
        Ok(Begun {
            life: NewLife {
                cluster: identity.cluster,
                incarnation: identity.incarnation,
                node,
                index: last.index(),
            },
            membership: Membership {
                cluster: identity.cluster,
                incarnation: identity.incarnation,
                domain: identity.domain,
                founders: vec![founder],
            },
            last,
        })
    }

    /// Completes the stage: a snapshot for those who join, and a log that begins after it. Closes the state.
    /// Durable when this returns.
    pub(super) fn prepare(&self, state: StateStore, identity: &Identity, begun: &Begun) -> Result<(), Error> {
        // Every restore, rebuild and recovery passes through here.
        state.recover(begun.last, MillisUtc(0), RecoveryStep::HoldJobs)?;
        SnapshotStore::create(&self.path)?;
        drop(SnapshotStore::open(&self.path)?.build(&state)?);
        let generation = state.generation();
        generation.flush().map_err(|error| Error::Database {
            path: generation.path_in_use().to_owned(),
            message: error.into_string(),
        })?;
        drop((generation, state));
        let folder = self.path.join(log::FOLDER);
        files::create_directory(&folder).map_err(Error::io("create", &folder))?;
        LogStore::create_after(&folder, &log_identity(identity), begun.last)?;
        for folder in [
            &self.state_folder(),
            &self.path.join(state::FOLDER),
            &folder,
            &self.path,
        ] {
            files::sync_directory(folder).map_err(Error::io("sync", folder))?;
        }
        Ok(())
    }
}

/// Applies what stands in the log after the state, committed or not.
pub(super) fn apply_rest(data: &Path, state: &StateStore, log: &LogStore) -> Result<(), Error> {
    loop {
        let last = state.generation().last_applied();
        let last = last.map_err(|damage| Error::damaged(data, damage))?;
        let next = last.map_or(0, |last| last.index() + 1);
        let entries = log.entries_from(next).map_err(Error::io("read", log.path()))?;
        let Some(first) = entries.first() else {
            return Ok(());
        };
        if first.log_id.index() != next {
            let damage = Damage::Gap {
                before: format!("{} (the last one in the state)", i128::from(next) - 1),
                after: first.log_id.index(),
            };
            return Err(Error::damaged(data, damage));
        }
        state.apply_offline(entries)?;
    }
}
