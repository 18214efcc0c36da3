//! `backends attach`, `drain`, `cancel` and `remove`: what is refused, and the command that begins the rest.

use std::time::Duration;

use api::port::admin::{Admin, BackendAction, ChangeBackend, Error};
use node_backend::identity::Verdict;
use raft_machine::queries;
use raft_types::commands::{DrainBackend, SetBackendState};
use raft_types::records::{BackendCounters, BackendRecord, BackendState, DrainGoal};
use raft_types::{BackendId, Command, Feature, Outcome, Rejection};
use tokio::time::timeout;

use super::office::{Office, backend_named, fault, name_of, no_outcome, require};
use super::sample::Sample;
use super::status::is_recent;
use crate::assembly::enter_backend;
use crate::lifecycle::chain;

/// How long a backend that is said to be dead has to prove otherwise. An admin waits meanwhile.
const LAST_WORD: Duration = Duration::from_secs(5);

/// The backend that an admin has named.
struct Named {
    id: BackendId,
    row: BackendRecord,
    holds: BackendCounters,
}

impl Office {
    pub(super) async fn change_backend(&self, admin: &Admin, request: ChangeBackend) -> Result<(), Error> {
        let ChangeBackend {
            backend: name,
            action,
        } = request;
        let named = self.find_backend(name.clone()).await;
        match action {
            BackendAction::Attach if matches!(named, Err(Error::NotFound(_))) => self.enter(&name).await,
            BackendAction::Attach => self.restore_system_objects(&named?).await,
            BackendAction::Drain => self.drain(&named?, DrainGoal::Empty).await,
            BackendAction::DrainAndRemove => self.drain(&named?, DrainGoal::Remove).await,
            BackendAction::Cancel => self.cancel(&named?).await,
            BackendAction::Remove => self.remove(&named?).await,
            BackendAction::Fence => self.fence(&named?).await,
            BackendAction::Abandon => self.abandon(&named?).await,
            BackendAction::Unknown => Err(Error::Invalid(
                "this release does not know that action".to_owned(),
            )),
        }?;
        tracing::warn!(%admin, backend = name, ?action, "an admin has changed a backend");
        Ok(())
    }

    async fn find_backend(&self, name: String) -> Result<Named, Error> {
        self.ask(move |tables| {
            require(tables, Feature::Drains)?;
            let (id, row) = backend_named(tables, &name)?;
            let holds = queries::backend_counters(tables, id).map_err(fault)?;
            Ok(Named { id, row, holds })
        })
        .await
    }

    /// Makes the row. The nodes do the rest, as for every backend that the settings name.
    async fn enter(&self, name: &str) -> Result<(), Error> {
        let (_, settings) = self
            .agreement
            .present()
            .map_err(|error| Error::Internal(chain(&error)))?;
        let backend = settings
            .backends
            .iter()
            .find(|backend| backend.name.as_str() == name);
        let backend = backend.ok_or_else(|| {
            Error::NotFound(format!(
                "the settings name no backend {name}: add it under `backends` first"
            ))
        })?;
        enter_backend(&self.metadata, backend)
            .await
            .map_err(|error| Error::Unavailable(chain(&error)))
    }

    async fn restore_system_objects(&self, backend: &Named) -> Result<(), Error> {
        if backend.row.state == BackendState::Attaching {
            return Ok(());
        }
        let attached = self.backends.get(backend.id).ok_or_else(|| {
            backend.refuse(
                "cannot be reached from this node, or belongs to somebody else; the node's log says which",
            )
        })?;
        let failed = |error: node_backend::Error| Error::Refused(chain(&error));
        let is_missing = attached.check_identity().await.map_err(failed)? == Verdict::Missing;
        if is_missing && backend.holds.replicas > 0 && !attached.holds_attempts().await.map_err(failed)? {
            return Err(backend.refuse(
                "should hold copies and is empty: mount its disk or correct its settings; if the bytes are gone, \
                 `backends remove --accept-loss` and attach it anew",
            ));
        }
        // Writes go on until the loss of the identity is noticed, so a place that was emptied need not be empty.
        let sample = if is_missing {
            self.sample(&attached).await?
        } else {
            Sample::default()
        };
        if sample.lacks_many() {
            return Err(backend.refuse(&format!(
                "lacks {} of {} copies that were looked for: put them back, or save the rest with `backends drain`, \
                 then `backends remove --accept-loss` and attach it anew",
                sample.missing.len(),
                sample.size
            )));
        }
        attached.restore_identity().await.map_err(failed)?;
        for missing in sample.missing {
            // Rejected where the copy has died meanwhile, which is as good.
            let marked = self.metadata.execute(Command::MarkSuspect(missing)).await;
            marked.map_err(|error| no_outcome(&error))?;
        }
        self.keys
            .restore_keyring()
            .await
            .map_err(|error| Error::Unavailable(chain(&error)))
    }

    async fn drain(&self, backend: &Named, goal: DrainGoal) -> Result<(), Error> {
        if backend.row.state == BackendState::Active {
            self.check_room(backend)?;
        }
        self.begin_drain(backend, goal, self.backends.policy().replication.factor)
            .await
    }

    /// Refuses a drain for whose bytes, and those of other drains, the quotas of the active backends have no room.
    fn check_room(&self, backend: &Named) -> Result<(), Error> {
        let view = self.metadata.local();
        let factor = u64::from(self.backends.policy().replication.factor);
        let (mut needed, mut all, mut staying) = (0_u64, 0_u64, Vec::new());
        for other in self.backends.candidates(&view).map_err(fault)? {
            let stored = queries::backend_counters(&view, other.backend)
                .map_err(fault)?
                .stored_bytes;
            all += stored;
            if other.backend == backend.id || other.state == BackendState::Draining {
                needed += stored;
            } else if other.state == BackendState::Active {
                staying.push((
                    stored,
                    other
                        .quota
                        .map_or(u64::MAX, |quota| quota.saturating_sub(other.used)),
                ));
            }
        }
        // However much is free there, a backend takes no more than one copy of everything.
        let one_copy = all.div_ceil(factor);
        let room: u64 = staying
            .iter()
            .map(|&(stored, free)| one_copy.saturating_sub(stored).min(free))
            .sum();
        // That there are too few backends is found by apply.
        if room >= needed || (staying.len() as u64) < factor {
            return Ok(());
        }
        Err(backend.refuse(&format!(
            "cannot be drained: {needed} bytes have to move, and the quotas of the others leave {room}"
        )))
    }

    async fn cancel(&self, backend: &Named) -> Result<(), Error> {
        if backend.row.state != BackendState::Draining {
            return Err(backend.refuse("is not draining"));
        }
        self.set_state(backend, BackendState::Active).await
    }

    async fn remove(&self, backend: &Named) -> Result<(), Error> {
        if backend.row.state == BackendState::Attaching {
            let attached = self.backends.get(backend.id);
            self.set_state(backend, BackendState::Removed).await?;
            // Only afterwards: nodes write the identity of an attaching backend again.
            if let Some(attached) = attached
                && let Err(error) = attached.vacate().await
            {
                tracing::warn!(
                    backend = %backend.row.name,
                    error = chain(&error),
                    "an identity may be left on a removed backend: delete it there"
                );
            }
            return Ok(());
        }
        if backend.holds.replicas > 0 {
            return Err(backend.refuse(&format!(
                "holds {} copies: `backends drain --remove` moves them first, `--accept-loss` gives them up",
                backend.holds.replicas
            )));
        }
        self.drain(backend, DrainGoal::Remove).await
    }

    async fn abandon(&self, backend: &Named) -> Result<(), Error> {
        if backend.row.state == BackendState::Attaching {
            return self.set_state(backend, BackendState::Removed).await;
        }
        if !backend.row.is_fenced() {
            return Err(backend.refuse("is not fenced, so more may be lost than was listed"));
        }
        self.begin_drain(backend, DrainGoal::Abandon, 1).await
    }

    async fn fence(&self, backend: &Named) -> Result<(), Error> {
        match backend.row.state {
            // It takes no replica as it is.
            BackendState::Attaching => return Ok(()),
            BackendState::Active => self.check_dead(backend).await?,
            // One that is draining may answer and still not give up its last copies.
            BackendState::Draining | BackendState::Removed => {}
        }
        // Copies fall short already, and keeping its row brings none back.
        self.begin_drain(backend, DrainGoal::Fence, 1).await
    }

    async fn check_dead(&self, backend: &Named) -> Result<(), Error> {
        if let Some(attached) = self.backends.get(backend.id) {
            return match timeout(LAST_WORD, attached.confirm_identity()).await {
                Ok(Ok(())) => {
                    Err(backend.refuse("answers: `backends drain --remove` takes it out without a loss"))
                }
                _ => Ok(()),
            };
        }
        // This node has never reached it, and may merely lack its mount or its access key.
        let heard = self.heard().await?;
        let mut others = heard.iter().filter(|(_, heard)| is_recent(heard.age));
        let Some((user, _)) = others.find(|(_, heard)| heard.report.can_use(backend.id)) else {
            return Ok(());
        };
        let user = name_of(&self.metadata.local(), *user)?;
        Err(backend.refuse(&format!(
            "cannot be reached from this node, but {user} uses it: ask that node"
        )))
    }

    async fn begin_drain(&self, backend: &Named, goal: DrainGoal, keep: u32) -> Result<(), Error> {
        let drain = Command::DrainBackend(DrainBackend {
            backend: backend.id,
            goal,
            keep,
        });
        match self.metadata.execute(drain).await.map_err(|error| no_outcome(&error))? {
            Outcome::Rejected(Rejection::TooFewBackends) => Err(backend.refuse(&format!(
                "is needed: copies would fall short with fewer than {keep} other active backends; add one, or lower \
                 replication.factor"
            ))),
            Outcome::Rejected(Rejection::BackendClosed(_)) => Err(backend.refuse("is not active")),
            outcome => backend.conclude(outcome),
        }
    }

    async fn set_state(&self, backend: &Named, to: BackendState) -> Result<(), Error> {
        let set = Command::SetBackendState(SetBackendState {
            backend: backend.id,
            from: backend.row.state,
            to,
        });
        match self
            .metadata
            .execute(set)
            .await
            .map_err(|error| no_outcome(&error))?
        {
            Outcome::Rejected(Rejection::BackendClosed(_)) => {
                Err(backend.refuse("was given up or has had its last sweep, which cannot be taken back"))
            }
            Outcome::Rejected(Rejection::BackendInUse) => {
                Err(backend.refuse("holds attempts that wait for their deletion"))
            }
            outcome => backend.conclude(outcome),
        }
    }
}

impl Named {
    fn refuse(&self, why: &str) -> Error {
        Error::Refused(format!("backend {} {why}", self.row.name))
    }

    fn conclude(&self, outcome: Outcome) -> Result<(), Error> {
        let name = &self.row.name;
        match outcome {
            Outcome::Done => Ok(()),
            Outcome::Rejected(Rejection::RebuildPending) => {
                Err(Error::Refused(super::rebuild::PENDING.to_owned()))
            }
            Outcome::Rejected(Rejection::Changed) => Err(Error::Changed(format!(
                "the state of backend {name} has changed meanwhile; look at it again"
            ))),
            outcome => Err(Error::Internal(format!(
                "the change of backend {name} was answered with {outcome:?}"
            ))),
        }
    }
}
