//! A polling wait that skips its ticks while a task has nothing to do and its inputs are unchanged.

use std::future::pending;
use std::mem;
use std::time::Duration;

use raft::{Leadership, next_tick};
use raft_machine::Effect;
use raft_types::keys::Table;
use tokio::sync::watch;

use crate::metadata::Metadata;

/// An idle task still steps this often, so a fault that no change announces, such as a damaged row, is noticed.
const FALLBACK: Duration = Duration::from_secs(5);

/// Paces a task that gets new work only from the replicated state, a change of leadership or a reload.
///
/// No wake-up is lost, because the inputs are recorded before each step and compared by value. After a change, the wait
/// ends at the next tick, so a busy node takes no more steps than with a plain timer.
#[derive(Debug, Default)]
pub struct StatePoll {
    /// The inputs before the last step.
    seen: Option<Inputs>,
    /// Whether the step before had the same inputs. Row watches lag slightly behind the applied index, so one step after
    /// a change is not enough.
    is_stable: bool,
    is_idle: bool,
    /// Changes that end the wait ahead of the tick.
    urgent: Option<watch::Receiver<()>>,
}

impl StatePoll {
    /// A poll whose waits also end as soon as `table` changes. For a table that changes rarely, while an operator waits.
    pub fn woken_by(table: Table, metadata: &Metadata) -> Self {
        Self {
            urgent: Some(metadata.handle().watch_effect(Effect::Changed(table))),
            ..Self::default()
        }
    }

    /// Completes at the next tick of `interval`, or after [`set_idle`](Self::set_idle) at the first tick after a change.
    pub async fn next(&mut self, metadata: &Metadata, interval: Duration) {
        let may_skip = mem::take(&mut self.is_idle) && self.is_stable;
        let idle_since = self.seen.filter(|_| may_skip);
        let tick = async {
            if let Some(seen) = idle_since {
                let tick_after_change = async {
                    seen.changed(metadata).await;
                    next_tick(interval).await;
                };
                // A timeout is the fallback.
                let _ = tokio::time::timeout_at(next_tick(FALLBACK).deadline(), tick_after_change).await;
            } else {
                next_tick(interval).await;
            }
        };
        tokio::select! {
            biased;
            () = next_change(self.urgent.as_mut()) => {}
            () = tick => {}
        }
        let inputs = Inputs::of(metadata);
        self.is_stable = self.seen.replace(inputs) == Some(inputs);
    }

    /// Records that this step has left nothing to do until an input changes. It applies to the next wait only, so a step
    /// that fails before this call is retried at the next tick.
    pub fn set_idle(&mut self) {
        self.is_idle = true;
    }
}

/// Never completes without a receiver, or once the node has stopped.
async fn next_change(changes: Option<&mut watch::Receiver<()>>) {
    if let Some(changes) = changes
        && changes.changed().await.is_ok()
    {
        return;
    }
    pending::<()>().await;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Inputs {
    applied: u64,
    leadership: Leadership,
    reloads: u64,
}

impl Inputs {
    fn of(metadata: &Metadata) -> Self {
        Self {
            applied: metadata.applied_index(),
            leadership: metadata.leadership(),
            reloads: *metadata.reloads().borrow(),
        }
    }

    /// Also completes once the node has stopped.
    async fn changed(self, metadata: &Metadata) {
        let mut applied = metadata.applied();
        let mut leadership = metadata.handle().leadership();
        let mut reloads = metadata.reloads();
        tokio::select! {
            biased;
            _ = applied.wait_for(|now| *now != self.applied) => {}
            _ = leadership.wait_for(|now| *now != self.leadership) => {}
            _ = reloads.wait_for(|now| *now != self.reloads) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_types::commands::JobChange;
    use tokio::time::{Instant, pause, resume};

    use super::*;
    use crate::jobs::JobId;
    use crate::testing::World;

    const INTERVAL: Duration = Duration::from_millis(250);

    /// Follows an idle step, and returns whether the wait lasts beyond the next tick.
    async fn skips_tick(poll: &mut StatePoll, metadata: &Metadata) -> bool {
        poll.set_idle();
        let began = Instant::now();
        poll.next(metadata, INTERVAL).await;
        began.elapsed() > INTERVAL * 2
    }

    /// Ends at a fallback tick, so that the next one is far away.
    async fn become_idle(poll: &mut StatePoll, metadata: &Metadata) {
        // The session may still be settling its commands.
        for _ in 0..20 {
            if skips_tick(poll, metadata).await {
                return;
            }
        }
        panic!("an idle task steps at every tick");
    }

    #[tokio::test]
    async fn ticks_resume_after_a_command_a_reload_or_unfinished_work() {
        let world = World::new().await;
        let metadata = &world.metadata;
        let mut poll = StatePoll::default();
        pause();
        become_idle(&mut poll, metadata).await;

        let began = Instant::now();
        poll.next(metadata, INTERVAL).await;
        assert!(began.elapsed() <= INTERVAL * 2);

        // During the wait.
        let reload = async { metadata.note_reload() };
        let (has_skipped, ()) = futures_util::future::join(skips_tick(&mut poll, metadata), reload).await;
        assert!(!has_skipped);
        become_idle(&mut poll, metadata).await;

        // During the step.
        resume();
        let command = JobId::Lifecycle.control(JobChange::Run);
        metadata.execute(command).await.unwrap();
        pause();
        assert!(!skips_tick(&mut poll, metadata).await);
        assert!(!skips_tick(&mut poll, metadata).await);
        become_idle(&mut poll, metadata).await;
        resume();
        world.shutdown().await;
    }
}
