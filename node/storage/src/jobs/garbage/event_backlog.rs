//! Limits the event logs from level 11: the feed of each bucket, and the queue of `notifications.endpoints`.
//!
//! Below that level, the state machine drops events at 64 MiB. It knows neither the settings nor the disks, so now the
//! leader chooses a size and sends it in a command. A log can exceed that size by what is written until the next check.

use node_common::human;
use raft_machine::{Fault, feed, queries};
use raft_types::commands::AdvanceEvents;
use raft_types::feed::{FeedChange, MAX_BYTES};
use raft_types::{Command, Feature};
use tokio::sync::watch;

use crate::jobs::{JobError, Shared};
use crate::node_report::About;

/// Applies while `notifications.max_backlog` is unset.
const DEFAULT_MAX_BACKLOG: u64 = 1 << 30;
/// Kept even on a full disk, so that a target that keeps up loses nothing.
const MIN_BACKLOG: u64 = 1 << 20;

/// The size of a log for which a node's data directory has space. `None` if the node has not measured it.
///
/// A log may be as large as the free space beyond the reserve, so it has shrunk to 64 MiB before objects on the same
/// file system cost history or are refused. It keeps that much on a disk that objects have filled, and shrinks to the
/// minimum when half of the reserve is left. Metadata costs history and refuses writes only at a quarter.
///
/// The store returns the space of deleted rows later, when it compacts. Dropping until the disk recovers would
/// therefore drop everything, so the size depends only on the free space.
pub(crate) fn space_on(node: &About) -> Option<u64> {
    let beyond_reserve = node.disk_free.saturating_sub(node.disk_reserve);
    let beyond_half = node.disk_free.saturating_sub(node.disk_reserve / 2);
    (node.disk_reserve > 0).then_some(beyond_reserve.max(beyond_half.clamp(MIN_BACKLOG, MAX_BYTES)))
}

/// Drops the oldest events of each log that is too large. The logs take turns, one command each.
pub(super) async fn drop_excess(shared: &Shared, stopped: &watch::Receiver<bool>) -> Result<(), JobError> {
    let mut is_logged = false;
    while !*stopped.borrow() && shared.metadata.leads() {
        let reader = shared.clone();
        let Some(excess) = raft_time::spawn_blocking(move || find_excess(&reader)).await?? else {
            break;
        };
        if excess.has_targets && !std::mem::replace(&mut is_logged, true) {
            tracing::warn!(limit = %human::bytes(excess.limit), cause = excess.cause, "dropping the oldest events");
        }
        for command in excess.commands {
            shared.compare_and_set(command).await?;
        }
    }
    Ok(())
}

/// Commands cut a little below the limit. Otherwise each write to a full log would cause another command.
fn with_margin(limit: u64) -> u64 {
    limit.saturating_sub(MIN_BACKLOG / 8)
}

struct Excess {
    /// One for each log that is too large.
    commands: Vec<Command>,
    /// Whether any of these logs has a target or an endpoint, and not only readers.
    has_targets: bool,
    limit: u64,
    cause: &'static str,
}

fn find_excess(shared: &Shared) -> Result<Option<Excess>, Fault> {
    let view = shared.metadata.local();
    let queue = queries::event_queue(&view)?;
    let mut feeds = feed::records(&view)?;
    feeds.retain(|(_, feed)| feed.bytes > MIN_BACKLOG);
    if (feeds.is_empty() && queue.bytes <= MIN_BACKLOG)
        || !queries::has_feature(&view, Feature::EventBacklog)?
    {
        return Ok(None);
    }

    // A new leader may still use older settings, whose lower limit would drop events.
    let adopted = shared.local_status.settings_revision();
    let configured = if queries::settings(&view)?.is_none_or(|settings| settings.revision == adopted) {
        let policy = shared.backends.policy();
        policy.automation.max_backlog.unwrap_or(DEFAULT_MAX_BACKLOG)
    } else {
        u64::MAX
    };
    let (limit, cause) = match shared.backends.capacity.load().event_space {
        Some(space) if space < configured => (space, "a data directory is short of space"),
        _ => (configured, "notifications.max_backlog is reached"),
    };

    let mut commands = Vec::new();
    let mut has_targets = queue.bytes > limit;
    if has_targets {
        commands.push(Command::AdvanceEvents(AdvanceEvents {
            max_bytes: Some(with_margin(limit)),
            ..AdvanceEvents::default()
        }));
    }
    for (bucket, feed) in feeds {
        // Without rules, nothing waits for delivery. A reader that falls behind is told to list the bucket.
        let max_bytes = if feed.has_rules {
            limit
        } else {
            limit.min(MAX_BYTES)
        };
        if feed.bytes > max_bytes {
            has_targets |= feed.has_rules;
            commands.push(FeedChange::Evict(with_margin(max_bytes)).command(bucket));
        }
    }
    Ok((!commands.is_empty()).then_some(Excess {
        commands,
        has_targets,
        limit,
        cause,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_shrink_before_writes_are_refused() {
        let node = |free_mib: u64| About {
            disk_free: free_mib << 20,
            disk_reserve: 2000 << 20,
            ..About::default()
        };
        for (free, kept) in [
            (9000, 7000),
            (2500, 500),
            (2000, 64),
            (1100, 64),
            (1010, 10),
            (1000, 1),
            (0, 1),
        ] {
            assert_eq!(space_on(&node(free)), Some(kept << 20), "{free} MiB free");
        }
        assert_eq!(node(1000).metadata_shortfall(), 0);
        assert_eq!(space_on(&About::default()), None);
    }
}
