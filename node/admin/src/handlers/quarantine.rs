//! `quarantine`: lists earlier incarnations whose data is retained, and ends their quarantine.

use api_admin::AdminCaller;
use api_admin::proto::Quarantine;
use node_common::audit;
use raft_machine::{ReadTables, queries};
use raft_types::{Command, Feature, IncarnationCounter, Outcome, commands};

use crate::base::error::Error;
use crate::base::service::AdminService;

impl AdminService {
    pub(crate) async fn quarantines(&self) -> Result<Vec<Quarantine>, Error> {
        let mut incarnations = self.query(earlier_incarnations).await?;
        incarnations.retain(|incarnation| incarnation.ended_ms.is_none() || incarnation.epochs > 0);
        Ok(incarnations)
    }

    pub(crate) async fn end_quarantine(
        &self,
        admin: &AdminCaller,
        incarnation: u32,
    ) -> Result<Quarantine, Error> {
        self.refuse_before_accept().await?;
        self.query(move |tables| may_end(tables, incarnation)).await?;
        let end = Command::EndQuarantine(commands::EndQuarantine {
            incarnation: IncarnationCounter(incarnation),
        });
        match self.metadata.execute(end).await? {
            Outcome::Done => {}
            outcome => {
                return Err(Error::Internal(format!(
                    "unexpected outcome of EndQuarantine: {outcome:?}"
                )));
            }
        }
        audit!(WARN, "admin.quarantine.end", %admin,
            life = incarnation,
            "admin ended a quarantine; unreferenced data of that incarnation will be deleted"
        );
        self.query(move |tables| earlier_incarnation(tables, incarnation))
            .await
    }
}

/// Refuses a request that would delete nothing, or only part of the data.
fn may_end(tables: &impl ReadTables, incarnation: u32) -> Result<(), Error> {
    earlier_incarnation(tables, incarnation)?;
    let identity = queries::identity(tables)?;
    let level = identity
        .map(|identity| identity.feature_level)
        .unwrap_or_default();
    if level.has(Feature::WholeLifeSweeps) {
        return Ok(());
    }
    Err(Error::Refused(format!(
        "the cluster is at feature level {level}, but ending a quarantine requires level {}: `holdfast admin \
         cluster upgrade` shows whether it can be raised",
        Feature::WholeLifeSweeps.since()
    )))
}

fn earlier_incarnation(tables: &impl ReadTables, incarnation: u32) -> Result<Quarantine, Error> {
    let mut incarnations = earlier_incarnations(tables)?.into_iter();
    incarnations.find(|known| known.incarnation == incarnation).ok_or_else(|| {
        Error::NotFound(format!(
            "{incarnation} is not an earlier incarnation of this cluster; `quarantine` lists those with retained data"
        ))
    })
}

pub(crate) fn earlier_incarnations(tables: &impl ReadTables) -> Result<Vec<Quarantine>, Error> {
    let incarnations = queries::incarnations(tables)?;
    let epochs = queries::epochs(tables)?;
    let next = incarnations.iter().skip(1);
    let earlier = incarnations
        .iter()
        .zip(next)
        .map(|((incarnation, record), (next, follower))| {
            let of_incarnation = epochs
                .iter()
                .filter(|(_, epoch)| epoch.incarnation == *incarnation);
            Quarantine {
                incarnation: incarnation.0,
                followed_by: next.0,
                // Cluster time does not advance while an incarnation is being started.
                known_until_ms: follower.began.0,
                epochs: of_incarnation.count() as u64,
                ended_ms: record.quarantine_ended.map(|ended| ended.0),
            }
        });
    Ok(earlier.collect())
}
