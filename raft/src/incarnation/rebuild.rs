//! A staged incarnation whose state the caller fills in step by step before the commit point.

use std::io::Read;

use openraft::EntryPayload;
use raft_machine::apply::{RecoveryStep, Revocation};
use raft_time::{Clock, SystemClock};
use raft_types::commands::{Adopt, BeginRebuild};
use raft_types::{Envelope, MillisUtc, Outcome, Proposal as Command, Record, Released};

use super::scratch::Scratch;
use super::stage::{Begun, Stage};
use super::{Beginning, NewLife};
use crate::consensus::{Entry, LogId, Proposal, log_id, term_of};
use crate::copy;
use crate::error::Error;
use crate::log::batch::CommandBatch;
use crate::state::{StateStore, View};
use crate::store::{Condition, Store};

/// A staged, uncommitted incarnation. If dropped, it leaves the data directory empty except for its [`Scratch`]. All
/// calls do blocking IO.
pub struct Rebuilding {
    state: StateStore,
    stage: Stage,
    begun: Begun,
    /// Stamps all its entries.
    now: MillisUtc,
    store: Store,
}

impl Store {
    /// The incarnation that was interrupted after its commit point and completed when this directory was opened.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn completed_life(&self) -> Result<Option<NewLife>, Error> {
        self.renewed.then(|| self.present_life()).transpose()
    }

    fn stage(&self, backup: Option<&mut dyn Read>) -> Result<(Stage, StateStore), Error> {
        if self.condition() != Condition::Pristine {
            return Err(Error::NotEmpty {
                path: self.path.clone(),
            });
        }
        let stage = Stage::begin(&self.path, &self.lock)?;
        let state = match backup {
            Some(backup) => {
                let about = copy::receive(backup, &stage.state_folder())?;
                let state = stage.open_state()?;
                about.compare(&state.generation())?;
                state
            }
            None => stage.create_state()?,
        };
        Ok((stage, state))
    }

    /// Like [`Store::restore`], but stops before the commit. Also returns the state of the backup.
    ///
    /// # Errors
    /// As [`Store::restore`].
    pub fn stage_restore(
        self,
        backup: &mut dyn Read,
        beginning: &Beginning,
    ) -> Result<(Rebuilding, View), Error> {
        let (stage, state) = self.stage(Some(backup))?;
        let before = state.view();
        Ok((self.begin_staged(stage, state, beginning)?, before))
    }

    /// Like [`Store::recover`], but stops before the commit.
    pub fn stage_recovery(self, beginning: &Beginning) -> Result<Rebuilding, Error> {
        let (stage, state) = self.stage_own_state(&mut |_| Ok(()))?;
        self.begin_staged(stage, state, beginning)
    }

    fn begin_staged(
        self,
        stage: Stage,
        state: StateStore,
        beginning: &Beginning,
    ) -> Result<Rebuilding, Error> {
        let accepted = raft_machine::secrets::last_settings_file(&state.view());
        let accepted = accepted.map_err(|fault| Error::NewLife(fault.to_string()))?;
        let begun = stage.begin_life(&state, &self.name, self.disk_id(), beginning)?;
        // Cluster time stands still until the node runs.
        let now = MillisUtc(0);
        let mut staged = Rebuilding {
            state,
            stage,
            begun,
            now,
            store: self,
        };
        // Beginning an incarnation deletes this row, which tells a file's access keys from an admin's.
        if let Some(file) = accepted {
            staged.recover(RecoveryStep::Revoke(Box::new(Revocation::AcceptedFile(file))))?;
        }
        Ok(staged)
    }

    /// Begins to rebuild a cluster in this empty directory, on the state of a backup or on none. Returns the state of
    /// that backup, too, before anything was done to it; that view is to be dropped before the commit.
    ///
    /// # Errors
    /// As [`Store::restore`].
    pub fn rebuild(
        self,
        backup: Option<&mut dyn Read>,
        begin: BeginRebuild,
        beginning: &Beginning,
    ) -> Result<(Rebuilding, View), Error> {
        let (stage, state) = self.stage(backup)?;
        let before = state.view();
        let last = state.generation().last_applied();
        let last = last.map_err(|damage| Error::damaged(&self.path, damage))?;
        let mut last = last.unwrap_or(log_id(1, 0));
        // Unlike a restore this needs a clock: what was written after the backup must not lie in the future.
        let now = SystemClock.now();
        while let Outcome::Released(Released { finished: false, .. }) =
            apply(&state, &mut last, now, Adopt::Forget)?
        {}
        match apply(&state, &mut last, now, Adopt::Begin(begin))? {
            Outcome::Done => {}
            outcome => {
                return Err(Error::NewLife(format!(
                    "the state machine rejected the rebuild: {outcome:?}"
                )));
            }
        }
        let begun = stage.begin_life(&state, &self.name, self.disk_id(), beginning)?;
        Ok((
            Rebuilding {
                state,
                stage,
                begun,
                now,
                store: self,
            },
            before,
        ))
    }
}

impl Rebuilding {
    /// Opens the rows that a rebuild keeps for itself, once; to be dropped before the commit. They are removed when the
    /// directory is opened next after that.
    ///
    /// # Errors
    /// The disk fails.
    pub fn scratch(&self) -> Result<Scratch, Error> {
        Scratch::open(&self.store.path)
    }

    /// The state as it is now, to be dropped before the commit.
    #[must_use]
    pub fn view(&self) -> View {
        self.state.view()
    }

    /// Applies one step to the staged state, at the next log index.
    pub fn recover(&mut self, step: RecoveryStep) -> Result<Outcome, Error> {
        let last = &mut self.begun.last;
        *last = log_id(term_of(last), last.index() + 1);
        self.state.recover(*last, self.now, step)
    }

    /// Puts the new incarnation in place.
    ///
    /// # Errors
    /// The disk fails or is full.
    pub fn commit(mut self) -> Result<NewLife, Error> {
        self.begun.life.index = self.begun.last.index();
        self.store
            .commit_life(&self.stage, self.state, &self.begun, &mut |_| Ok(()))
    }
}

impl std::fmt::Debug for Rebuilding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rebuilding")
            .field("life", &self.begun.life)
            .finish_non_exhaustive()
    }
}

/// Applies a step as the entry after `last`, which then is that one.
fn apply(state: &StateStore, last: &mut LogId, now: MillisUtc, step: Adopt) -> Result<Outcome, Error> {
    *last = log_id(term_of(last), last.index() + 1);
    let batch = CommandBatch {
        now: now.0,
        commands: vec![Envelope::new(Command::Adopt(step)).encode()],
    };
    let mut answers = state.answer_offline(Entry {
        log_id: *last,
        payload: EntryPayload::Normal(Proposal(batch.to_bytes())),
    })?;
    answers
        .0
        .pop()
        .ok_or_else(|| Error::NewLife("a rebuild step returned no outcome".into()))
}
