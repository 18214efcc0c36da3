//! Time passes, the cluster is off, or its clocks are wrong.

use std::time::Duration;

use jiff::Timestamp;

use super::super::sim;
use super::super::world::{DAY, World};
use super::SECOND;
use super::faults::{Fault, await_service, end_faults, inject};
use super::promises::read_everything;
use super::requests::{PATIENCE, fail, problems, retry};
use super::tasks::keep_snapshot;
use super::worlds::KEPT_DAYS;

pub(super) fn timestamp(millis: u64) -> Timestamp {
    Timestamp::from_millisecond(millis.cast_signed()).unwrap()
}

pub(super) fn after(time: Duration) -> u64 {
    sim::now() + time.as_millis() as u64
}

/// A whole second that is after every earlier change and before every later one.
pub(super) fn mark() -> u64 {
    let time = (sim::now() / 1000 + 1) * 1000;
    sim::sleep(Duration::from_millis(time + 100 - sim::now()));
    time
}

/// A jump fires every timeout, so an election may follow.
pub(super) fn jump(world: &mut World, time: Duration) {
    sim::jump(time);
    world.timed.excuses.allow_failures("a jump in time", SECOND * 10);
}

/// Jumps at most a day at once, because scrubbing makes up no more. The jobs run after each jump.
pub(super) fn pass(world: &mut World, mut time: Duration) {
    world.note(&format!("{} minutes pass", time.as_secs() / 60));
    while !time.is_zero() {
        let step = time.min(DAY);
        time -= step;
        jump(world, step);
        sim::sleep(SECOND);
        await_service(world);
    }
}

pub(super) fn pass_hours(world: &mut World) -> Option<()> {
    let minutes = world.rng.u64(11..600);
    pass(world, Duration::from_mins(minutes));
    sim::sleep(SECOND * 3);
    Some(())
}

pub(super) fn pass_days(world: &mut World) -> Option<()> {
    let days = world.rng.u32(1..5);
    pass(world, DAY * days);
    Some(())
}

pub(super) fn pass_weeks(world: &mut World) -> Option<()> {
    let days = world.rng.u32(14..35);
    pass(world, DAY * days);
    Some(())
}

/// For a night, a weekend, or so long that the time must be confirmed.
pub(super) fn switch_off(world: &mut World) -> Option<()> {
    end_faults(world);
    for node in 0..world.timed.shape.nodes {
        inject(world, Fault::Down(node));
    }
    let hours = world.rng.choice([12, 60, 8 * 24, 40 * 24])?;
    world.note(&format!("off for {hours} hours"));
    sim::jump(Duration::from_hours(hours));
    end_faults(world)
}

/// For some seconds, a time server sets some or all clocks past the end of everything that is kept.
pub(super) fn mislead_clocks(world: &mut World) -> Option<()> {
    keep_snapshot(world);
    let nodes = world.timed.shape.nodes;
    let misled = world.rng.choice([1, nodes, nodes])?;
    let minutes = i64::from(2 * KEPT_DAYS) * 24 * 60;
    for node in 0..misled {
        inject(world, Fault::WrongClock { node, minutes });
    }
    sim::sleep(SECOND * 15);
    end_faults(world);
    // Peers read each other's clocks every five seconds.
    sim::sleep(SECOND * 6);
    let has_returned = |world: &mut World| problems(world).filter(|text| !text.contains("cluster time is"));
    if retry(world, PATIENCE, has_returned).is_none() {
        fail(world, 5, "cluster time stays ahead", "all clocks are right again");
    }
    read_everything(world, 1);
    Some(())
}
