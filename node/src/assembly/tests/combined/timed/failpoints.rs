//! Delays tasks at the product's failpoints, drops the replies to their commands, and kills their nodes there.

use std::cell::RefCell;
use std::time::Duration;

use raft::failpoint::{Points, Verdict};

use super::super::cluster::NAMES;
use super::super::sim;
use super::super::world::{DAY, World};
use super::faults::{Fault, allow_another_fault, can_write, end_faults, inject, serving_nodes};
use super::{SECOND, races, time};

/// Every sync of the Raft log passes this point, so it would take most kills.
const LOG_SYNC: &str = "cp_s2";
const DELAY_PERCENT: u8 = 15;
const MAX_DELAY_MILLIS: u64 = 50;

#[derive(Default)]
struct State {
    /// The nodes of which one is to be killed.
    candidates: Vec<usize>,
    /// How many of their tasks pass a failpoint before that.
    passes: u8,
    /// The node whose task waits for the kill, and where.
    trapped: Option<(usize, &'static str)>,
    lost_reply_percent: [u8; NAMES.len()],
}

thread_local! {
    static STATE: RefCell<State> = RefCell::default();
}

pub(super) fn hook(points: Points) -> (Duration, Verdict) {
    let host = sim::current_host();
    let point = points[0];
    let node = NAMES.iter().position(|name| *name == host);
    let Some(node) = node.filter(|_| point != LOG_SYNC) else {
        return (Duration::ZERO, Verdict::Pass);
    };
    sim::reach(&format!("failpoint {point}"));
    STATE.with_borrow_mut(|state| state.arrive(node, point))
}

impl State {
    fn arrive(&mut self, node: usize, point: &'static str) -> (Duration, Verdict) {
        if self.candidates.contains(&node) {
            if self.passes == 0 {
                self.candidates.clear();
                self.trapped = Some((node, point));
                return (DAY, Verdict::Pass);
            }
            self.passes -= 1;
        }
        let delay = if sim::chance(DELAY_PERCENT) {
            sim::jitter(MAX_DELAY_MILLIS)
        } else {
            Duration::ZERO
        };
        // Only the points after a command can fail.
        let is_lost = sim::chance(self.lost_reply_percent[node]);
        (delay, if is_lost { Verdict::Fail } else { Verdict::Pass })
    }
}

pub(super) fn set_lost_replies(node: usize, percent: u8) {
    STATE.with_borrow_mut(|state| state.lost_reply_percent[node] = percent);
}

/// Kills the node whose task waits at a failpoint, if there is one.
pub(super) fn kill_trapped(world: &mut World) -> Option<()> {
    let (node, point) = STATE.with_borrow_mut(|state| state.trapped.take())?;
    world.note(&format!("{} is at the failpoint {point}", NAMES[node]));
    sim::reach("kill at a failpoint");
    sim::reach(&format!("kill at {point}"));
    inject(world, Fault::Down(node));
    Some(())
}

/// Kills a node at one of the next failpoints. Jobs get a head start, because clients pass far more of them.
fn crash(world: &mut World, head_start: Duration) -> Option<()> {
    let candidates = serving_nodes(world);
    let limit = if head_start.is_zero() { 16 } else { 6 };
    let passes = world.rng.u8(..limit);
    STATE.with_borrow_mut(|state| {
        state.candidates = candidates;
        state.passes = passes;
    });
    sim::wait(head_start, SECOND / 500, || kill_trapped(world));
    races::run(world, |_| {});
    STATE.with_borrow_mut(|state| state.candidates.clear());
    kill_trapped(world);
    if !can_write(world) {
        end_faults(world);
    }
    Some(())
}

pub(super) fn crash_in_request(world: &mut World) -> Option<()> {
    allow_another_fault(world);
    crash(world, Duration::ZERO)
}

pub(super) fn crash_in_running_job(world: &mut World) -> Option<()> {
    allow_another_fault(world);
    crash(world, SECOND * 2)
}

pub(super) fn crash_in_due_job(world: &mut World) -> Option<()> {
    allow_another_fault(world);
    let hours = world.rng.u64(1..=24);
    world.note(&format!("{hours} hours pass"));
    time::jump(world, Duration::from_hours(hours));
    crash_in_running_job(world)
}
