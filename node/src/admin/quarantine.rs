//! `quarantine`: lists earlier incarnations whose data is retained, and ends their quarantine.

use api::port::admin::{Admin, Error, Quarantine};
use raft_machine::{ReadTables, queries};
use raft_types::commands;
use raft_types::{Command, Feature, IncarnationCounter, Outcome};

use super::service::{AdminService, fault, no_outcome};

impl AdminService {
    pub(super) async fn quarantines(&self) -> Result<Vec<Quarantine>, Error> {
        let mut lives = self.ask(earlier_lives).await?;
        lives.retain(|life| life.ended_ms.is_none() || life.epochs > 0);
        Ok(lives)
    }

    pub(super) async fn end_quarantine(&self, admin: &Admin, life: u32) -> Result<Quarantine, Error> {
        self.refuse_before_accept().await?;
        self.ask(move |tables| may_end(tables, life)).await?;
        let end = Command::EndQuarantine(commands::EndQuarantine {
            incarnation: IncarnationCounter(life),
        });
        match self
            .metadata
            .execute(end)
            .await
            .map_err(|error| no_outcome(&error))?
        {
            Outcome::Done => {}
            outcome => {
                return Err(Error::Internal(format!(
                    "unexpected outcome of EndQuarantine: {outcome:?}"
                )));
            }
        }
        tracing::warn!(
            %admin,
            life,
            "admin ended a quarantine; unreferenced data of that incarnation will be deleted"
        );
        self.ask(move |tables| earlier_life(tables, life)).await
    }
}

/// Refuses a request that would delete nothing, or only part of the data.
fn may_end(tables: &impl ReadTables, life: u32) -> Result<(), Error> {
    earlier_life(tables, life)?;
    let identity = queries::identity(tables).map_err(fault)?;
    let level = identity
        .map(|identity| identity.feature_level)
        .unwrap_or_default();
    if level.has(Feature::WholeLifeSweeps) {
        return Ok(());
    }
    Err(Error::Refused(format!(
        "the cluster is at feature level {level}, but ending a quarantine requires level {}: `holdfast admin \
         upgrade` shows whether it can be raised",
        Feature::WholeLifeSweeps.since()
    )))
}

fn earlier_life(tables: &impl ReadTables, life: u32) -> Result<Quarantine, Error> {
    let mut lives = earlier_lives(tables)?.into_iter();
    lives.find(|known| known.incarnation == life).ok_or_else(|| {
        Error::NotFound(format!(
            "{life} is not an earlier incarnation of this cluster; `quarantine` lists those with retained data"
        ))
    })
}

fn earlier_lives(tables: &impl ReadTables) -> Result<Vec<Quarantine>, Error> {
    let lives = queries::incarnations(tables).map_err(fault)?;
    let epochs = queries::epochs(tables).map_err(fault)?;
    let next = lives.iter().skip(1);
    let earlier = lives.iter().zip(next).map(|((life, record), (next, follower))| {
        let of_life = epochs.iter().filter(|(_, epoch)| epoch.incarnation == *life);
        Quarantine {
            incarnation: life.0,
            followed_by: next.0,
            // Cluster time does not advance while an incarnation is being started.
            known_until_ms: follower.began.0,
            epochs: of_life.count() as u64,
            ended_ms: record.quarantine_ended.map(|ended| ended.0),
        }
    });
    Ok(earlier.collect())
}
