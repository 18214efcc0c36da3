//! The span of time that the automatic backups can restore.

use api_admin::proto::RestorableSpan;
use node_cluster::backup::position::Position;
use node_common::findings::{Code, sentences};
use node_storage::jobs::{BackupOutage, RestoreFloor};
use raft_machine::{Fault, queries};

use super::Findings;

impl Findings<'_> {
    pub(super) fn restorable(&mut self) -> Result<(), Fault> {
        let position = Position::read(self.view)?;
        let mut floor = RestoreFloor::read(self.view)?;
        let held = self.service.keys.masters.ids();
        for key in queries::master_keys(self.view)? {
            if let Some(replaced) = key.replaced
                && replaced.0 > floor.time_ms
                && !held.contains(&key.id)
            {
                floor.time_ms = replaced.0;
                floor.reason = format!("earlier backups need the master key {}", key.id);
            }
        }
        let config = self.service.backup_config();
        let outage = BackupOutage::read(self.view, position.next)?;
        if config.enabled && outage.is_backup_incomplete {
            // No time can be restored completely.
            let what = format!(
                "until the next metadata backup succeeds, a restore may lack up to {} MiB of deleted or overwritten \
                 objects, which were removed to make room for it; add space or check the keys' permissions",
                outage.bytes.div_ceil(1 << 20)
            );
            self.add(Code::BackupIncomplete, what);
            return Ok(());
        }
        if position.since_ms == 0 || !config.enabled {
            return Ok(());
        }
        let now = self.facts.now_ms;
        let window_start = now.saturating_sub(config.restore_window.as_millis() as u64);
        let is_shortened = floor.time_ms > window_start.max(position.since_ms) && !floor.reason.is_empty();
        // A shortened span is no problem: it outlasts its cause, and an operator cannot extend it.
        let mut span = RestorableSpan {
            since_ms: position.since_ms.max(floor.time_ms),
            ..RestorableSpan::default()
        };
        span.until_ms = position.newest_ms().max(span.since_ms);
        span.shortened_because = is_shortened.then_some(floor.reason);
        if position.has_gap && position.since_ms > window_start.max(floor.time_ms) {
            span.shortened_because = Some("earlier backup files are damaged or missing".to_owned());
        }
        if position.pruned_until_ms == span.since_ms && span.since_ms > window_start {
            span.shortened_because = Some("older backups were deleted to make room".to_owned());
        }
        span.delayed_until_ms = Some(position.affordable_ms).filter(|time| *time > now);
        if let Some(until) = span.delayed_until_ms {
            let delayed = position.delayed_holders(&self.service.backends, now)?;
            if delayed.is_empty() {
                self.list.push(sentences::backup_delayed(until));
            }
            for name in delayed {
                let what = format!(
                    "the request budget of backend {name} delays its next backup until {}",
                    sentences::restore_time(until)
                );
                self.add_about(Code::BackupDelayed, &name, what);
            }
        }
        self.health.restorable = Some(span);
        Ok(())
    }
}
