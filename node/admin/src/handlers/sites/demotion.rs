//! Brings a site back as the standby of a primary that never learned of its promotion.
//!
//! The standby takes the lower period, because raising the primary's would discard the primary's queued removals.

use futures_util::FutureExt;
use node_storage::replication::unqueue_commands;
use raft_machine::{pair, replication};
use raft_types::Command;
use raft_types::pair::PairRecord;
use raft_types::pair::control::{ControlRequest, Greeting};
use raft_types::replication::ReplicationChange;

use super::channel::Channel;
use super::{control, status};
use crate::base::error::Error;
use crate::base::service::AdminService;

/// Turns this standby's unsent writes into versions that only it has, and takes the primary's period. The period
/// changes last, so that the next exchange repeats an interrupted attempt.
pub(super) async fn follow_earlier_period(
    service: &AdminService,
    pair: &mut PairRecord,
    channel: &Channel,
    other: &Greeting,
) -> Result<(), Error> {
    let is_ahead = pair.state.receives() && other.state.sends() && other.period < pair.period;
    // Each exchange discards a standby's removals. Any that stayed would be valid again when their period is reused.
    if !is_ahead || status::unsent_removals(service, 0)?.is_some() {
        return Ok(());
    }
    let revision = pair.revision;
    let read = service.query(move |view| {
        // After another promotion, the queue holds a primary's writes.
        if pair::get(view)?.is_none_or(|stored| stored.revision != revision) {
            return Err(Error::Changed("the site pair has changed; try again".to_owned()));
        }
        Ok(unqueue_commands(view)?)
    });
    let commands = read.boxed().await?;
    if !commands.is_empty() {
        // The next exchange continues, so that a long queue delays no revocation.
        for command in commands {
            service.change_bucket(command).boxed().await?;
        }
        return Ok(());
    }
    control::call(channel, ControlRequest::Compare).await?;
    pair.period = other.period;
    control::store(service, pair).await?;
    tracing::warn!(
        period = pair.period,
        "the other site has stayed the primary; following it again"
    );
    Ok(())
}

/// Handles the request for a comparison that precedes the change of the period. It asks the standby, because a
/// request proves nothing about its sender's role.
pub(super) async fn check_standby_followed(service: &AdminService) -> Result<(), Error> {
    let (pair, channel) = control::connect(service).await?;
    if pair.state.sends() && control::call(&channel, ControlRequest::Hello).await?.period > pair.period {
        forget_comparisons(service).boxed().await?;
    }
    Ok(())
}

/// Starts a new round in each covered bucket, because clients could write to the other site since the last one.
pub(super) async fn forget_comparisons(service: &AdminService) -> Result<(), Error> {
    for (id, site) in service.query(|view| Ok(replication::sites(view)?)).await? {
        if site.is_covered() {
            let command = Command::replication(id, ReplicationChange::Recompare);
            service.change_bucket(command).boxed().await?;
        }
    }
    Ok(())
}
