//! Faults of nodes and backends. They last until an action ends them.

use std::fs;
use std::time::Duration;

use super::super::cluster::NAMES;
use super::super::rollbacks::copy_folder;
use super::super::sim::{self, Wire};
use super::super::world::World;
use super::churn::{during_requests, put_and_read};
use super::disks::{self, Mode};
use super::promises::{read_everything, survivable};
use super::requests::{PATIENCE, Pending, fail, problems, retry, send, status_at};
use super::time::pass;
use super::worlds::PLAIN;
use super::{MIB, SECOND, excuses, failpoints};

const SLOW_BACKEND_DELAY: Duration = Duration::from_secs(3);

/// The number is the index of a node or of a store.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fault {
    Down(usize),
    CutOff(usize, Cut),
    WrongClock {
        node: usize,
        minutes: i64,
    },
    /// The commands of a node commit, but it misses this percentage of the replies.
    LostReplies(usize, u8),
    Backend(usize, Impairment),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Cut {
    Refused,
    Silent,
    Outgoing,
    Incoming,
    OneLink,
    Slow,
    /// See [`Wire::Lossy`].
    Lossy(u8),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Impairment {
    Broken,
    Full,
    Slow,
    KeyRefused,
    /// This percentage of the requests fails.
    Flaky(u8),
}

impl Fault {
    pub(super) fn node(&self) -> Option<usize> {
        match *self {
            Self::Down(node)
            | Self::CutOff(node, _)
            | Self::LostReplies(node, _)
            | Self::WrongClock { node, .. } => Some(node),
            Self::Backend(..) => None,
        }
    }
}

fn sound_nodes(world: &World) -> Vec<usize> {
    let timed = &world.timed;
    (0..timed.shape.nodes)
        .filter(|node| timed.faults.iter().all(|fault| fault.node() != Some(*node)))
        .collect()
}

/// The nodes that run and have no fault.
pub(super) fn serving_nodes(world: &World) -> Vec<usize> {
    let mut nodes = sound_nodes(world);
    nodes.retain(|node| world.node().is_up(*node));
    nodes
}

pub(super) fn sound_stores(world: &World) -> Vec<usize> {
    let timed = &world.timed;
    let nodes = sound_nodes(world);
    let is_sound = |index: &usize| {
        let is_impaired = timed
            .faults
            .iter()
            .any(|fault| matches!(fault, Fault::Backend(store, _) if store == index));
        !is_impaired
            && timed.stores[*index]
                .owner
                .is_none_or(|node| nodes.contains(&node))
    };
    (0..timed.stores.len()).filter(is_sound).collect()
}

/// The precondition of promise 4: a quorum, a sound backend that could hold all data that cannot be reclaimed, and
/// space for every replica. A provider that denies writes without naming its cap counts as down, not as full.
pub(super) fn can_write(world: &World) -> bool {
    let timed = &world.timed;
    // The churned keys, a large object and its successor, backups, and a margin.
    let needed = timed.oracle.lasting_bytes + 6 * MIB;
    let has_space = |index: &usize| {
        let store = &timed.stores[*index];
        let is_filled = timed.faults.contains(&Fault::Backend(*index, Impairment::Full));
        store.capacity >= needed && (!is_filled || store.provider.is_some())
    };
    sound_nodes(world).len() > timed.shape.nodes / 2
        && sound_stores(world).iter().any(has_space)
        && (0..timed.stores.len()).filter(has_space).count() >= timed.shape.factor()
}

/// Restarts the nodes that have exited, as systemd does. Each exit needs a cause.
pub(super) fn supervise(world: &mut World) {
    for (node, cause) in world.node.as_mut().unwrap().poll_members() {
        let text = format!("{} exited: {cause}", NAMES[node]);
        announce(world, &text);
        excuses::exited(world, node, &text);
        boot(world, node);
    }
}

/// Adds an event to the journal, and to the history from which counterexamples are cut.
fn announce(world: &mut World, text: &str) {
    world.note(text);
    if let Some(races) = &world.timed.races {
        races.recorder.mark(text);
    }
}

fn boot(world: &mut World, node: usize) {
    let file = world.own_path("config", node);
    world.node.as_mut().unwrap().boot(node, &file);
}

pub(super) fn inject(world: &mut World, fault: Fault) {
    announce(world, &format!("{fault:?}"));
    world.timed.faults.push(fault);
    world.timed.oracle.calm_since = u64::MAX;
    match fault {
        Fault::Down(node) => world.node.as_mut().unwrap().kill(node),
        Fault::CutOff(node, cut) => set_wires(world, node, Some(cut)),
        Fault::WrongClock { node, minutes } => sim::set_clock_offset(NAMES[node], minutes * 60_000),
        Fault::LostReplies(node, percent) => failpoints::set_lost_replies(node, percent),
        Fault::Backend(store, impairment) => set_backend(world, store, Some(impairment)),
    }
}

/// Ends all faults, and waits until every node serves.
pub(super) fn end_faults(world: &mut World) -> Option<()> {
    (!world.timed.faults.is_empty()).then_some(())?;
    announce(world, "the faults end");
    while let Some(fault) = world.timed.faults.pop() {
        match fault {
            Fault::Down(node) => boot(world, node),
            Fault::CutOff(node, _) => set_wires(world, node, None),
            Fault::WrongClock { node, .. } => sim::set_clock_offset(NAMES[node], 0),
            Fault::LostReplies(node, _) => failpoints::set_lost_replies(node, 0),
            Fault::Backend(store, _) => set_backend(world, store, None),
        }
    }
    await_service(world);
    world.timed.oracle.calm_since = sim::now();
    if let Some(standby) = &world.standby {
        // The listener may have died with its node.
        standby.connect(world.node());
    }
    Some(())
}

/// Ends all faults, and waits until no fault or event excuses a failure.
pub(super) fn await_calm(world: &mut World) {
    end_faults(world);
    while excuses::disturbance(world, sim::now()).is_some() {
        sim::sleep(SECOND);
    }
}

/// Waits until the nodes without a fault serve, if they are a quorum.
pub(super) fn await_service(world: &mut World) {
    let nodes = sound_nodes(world);
    if nodes.len() <= world.timed.shape.nodes / 2 {
        return;
    }
    for node in nodes {
        let serves = |world: &mut World| {
            let pending = Pending::begin(world, node, &format!("GET /{PLAIN}?max-keys=1"), &[], b"");
            let response = pending.finish(world)?;
            // A former primary refuses clients until its demotion.
            let is_fenced = String::from_utf8_lossy(&response.body).contains("This site is fenced");
            (response.status == 200 || is_fenced).then_some(())
        };
        if retry(world, PATIENCE, serves).is_none() {
            fail(world, 5, "a node does not return to service", NAMES[node]);
        }
    }
}

fn set_wires(world: &World, node: usize, cut: Option<Cut>) {
    let count = world.timed.shape.nodes;
    for distance in 1..count {
        let (outgoing, incoming) = match cut {
            Some(Cut::Refused) => (Wire::Refused, Wire::Refused),
            Some(Cut::Silent) => (Wire::Silent, Wire::Silent),
            Some(Cut::Outgoing) => (Wire::Silent, Wire::Open),
            Some(Cut::Incoming) => (Wire::Open, Wire::Silent),
            Some(Cut::Slow) => (Wire::Slow(SECOND / 5), Wire::Slow(SECOND / 5)),
            Some(Cut::Lossy(percent)) => (Wire::Lossy(percent), Wire::Lossy(percent)),
            Some(Cut::OneLink) if distance == 1 => (Wire::Silent, Wire::Silent),
            Some(Cut::OneLink) => continue,
            None => (Wire::Open, Wire::Open),
        };
        let peer = NAMES[(node + distance) % count];
        sim::set_wire(NAMES[node], peer, outgoing);
        sim::set_wire(peer, NAMES[node], incoming);
    }
}

/// Waits for the requests that a slow backend has delayed before the faults ended.
pub(super) fn await_delayed_requests(world: &World) {
    let calm_for = Duration::from_millis(sim::now().saturating_sub(world.timed.oracle.calm_since));
    if let Some(time) = (SLOW_BACKEND_DELAY * 2).checked_sub(calm_for) {
        sim::sleep(time);
    }
}

fn set_backend(world: &World, store: usize, impairment: Option<Impairment>) {
    let store = &world.timed.stores[store];
    let delay = if impairment == Some(Impairment::Slow) {
        SLOW_BACKEND_DELAY
    } else {
        Duration::ZERO
    };
    if let Some(provider) = &store.provider {
        let mut account = provider.account.lock();
        let used = account.used();
        account.delay = delay;
        account.failure_percent = match impairment {
            Some(Impairment::Flaky(percent)) => percent,
            _ => 0,
        };
        account.cap = (impairment == Some(Impairment::Full)).then_some(used);
        account.refusal = match impairment {
            Some(Impairment::Broken) => Some((500, "InternalError")),
            Some(Impairment::KeyRefused) => Some((403, "InvalidAccessKeyId")),
            _ => None,
        };
    } else {
        // A request takes several calls.
        sim::set_pool_delay(&format!("disk-{}", store.name), delay / 10);
        let mode = match impairment {
            Some(Impairment::Broken) => Mode::Broken,
            Some(Impairment::Full) => Mode::Full,
            Some(Impairment::Flaky(percent)) => Mode::Flaky(percent),
            _ => Mode::Working,
        };
        disks::set_mode(&world.path(&store.name), mode);
    }
}

/// Five nodes can have two faults at once, and fewer nodes one.
pub(super) fn allow_another_fault(world: &mut World) {
    if world.timed.faults.len() >= (world.timed.shape.nodes / 2).max(1) {
        end_faults(world);
    }
}

fn pick_node(world: &mut World) -> Option<usize> {
    allow_another_fault(world);
    let nodes = serving_nodes(world);
    world.rng.choice(nodes)
}

/// A fault that stops all writes ends at once, or the following actions would not apply.
fn inject_under_load(world: &mut World, fault: Fault) -> Option<()> {
    during_requests(world, |world| inject(world, fault));
    if !can_write(world) {
        put_and_read(world);
        end_faults(world);
    }
    Some(())
}

pub(super) fn kill_node(world: &mut World) -> Option<()> {
    let node = pick_node(world)?;
    inject_under_load(world, Fault::Down(node))
}

pub(super) fn stop_node(world: &mut World) -> Option<()> {
    let node = pick_node(world)?;
    world.timed.oracle.calm_since = u64::MAX;
    world.node.as_mut().unwrap().stop(node);
    inject_under_load(world, Fault::Down(node))
}

pub(super) fn cut_off_node(world: &mut World) -> Option<()> {
    world.is_cluster().then_some(())?;
    let node = pick_node(world)?;
    let cut = world.rng.choice([
        Cut::Refused,
        Cut::Silent,
        Cut::Outgoing,
        Cut::Incoming,
        Cut::OneLink,
        Cut::Slow,
    ])?;
    inject_under_load(world, Fault::CutOff(node, cut))
}

pub(super) fn skew_clock(world: &mut World) -> Option<()> {
    world.is_cluster().then_some(())?;
    let node = pick_node(world)?;
    let minutes = world
        .rng
        .choice([-24 * 60, -10, 10, 40 * 24 * 60, 300 * 24 * 60])?;
    inject_under_load(world, Fault::WrongClock { node, minutes })
}

pub(super) fn impair_backend(world: &mut World) -> Option<()> {
    allow_another_fault(world);
    let stores = sound_stores(world);
    let store = world.rng.choice(stores)?;
    let impairment = world
        .rng
        .choice([Impairment::Broken, Impairment::Full, Impairment::Slow])?;
    inject_under_load(world, Fault::Backend(store, impairment))
}

pub(super) fn make_links_lossy(world: &mut World) -> Option<()> {
    world.is_cluster().then_some(())?;
    let node = pick_node(world)?;
    let percent = world.rng.u8(1..5);
    inject_under_load(world, Fault::CutOff(node, Cut::Lossy(percent)))
}

pub(super) fn lose_replies(world: &mut World) -> Option<()> {
    let node = pick_node(world)?;
    let percent = world.rng.choice([30, 80, 100])?;
    inject_under_load(world, Fault::LostReplies(node, percent))
}

pub(super) fn make_backend_flaky(world: &mut World) -> Option<()> {
    allow_another_fault(world);
    let stores = sound_stores(world);
    let store = world.rng.choice(stores)?;
    let percent = world.rng.choice([5, 20, 50])?;
    inject_under_load(world, Fault::Backend(store, Impairment::Flaky(percent)))
}

/// In a noisy world, a fault comes and goes. Tasks call this between their start and their final check.
pub(super) fn interrupt(world: &mut World) {
    interrupt_for(world, Duration::ZERO);
}

pub(super) fn interrupt_for(world: &mut World, time: Duration) {
    if world.timed.shape.noise.is_none() {
        return;
    }
    match world.rng.u8(..8) {
        0 => kill_node(world),
        1 => cut_off_node(world),
        2 => make_links_lossy(world),
        3 => impair_backend(world),
        4 => make_backend_flaky(world),
        _ => failpoints::crash_in_running_job(world),
    };
    if !time.is_zero() {
        pass(world, time);
        sim::sleep(SECOND * 3);
    }
    end_faults(world);
}

/// Status must name a provider that has refused several requests.
pub(super) fn revoke_provider_key(world: &mut World) -> Option<()> {
    let store = world
        .rng
        .choice(world.timed.shape.disks..world.timed.stores.len())?;
    end_faults(world);
    let requests = |world: &World| {
        world.timed.stores[store]
            .provider
            .as_ref()
            .unwrap()
            .account
            .lock()
            .requests
    };
    let before = requests(world);
    inject(world, Fault::Backend(store, Impairment::KeyRefused));
    let expected = format!("provider {} refuses", world.timed.stores[store].name);
    let is_named = |world: &mut World| {
        send(world, &format!("PUT /{PLAIN}/unchecked"), &[], b"body");
        problems(world).filter(|text| text.contains(&expected) && text.contains("403 InvalidAccessKeyId"))
    };
    if retry(world, SECOND * 10, is_named).is_some() {
        sim::reach("refused key named");
    } else if requests(world) >= before + 3 && retry(world, SECOND * 60, is_named).is_none() {
        fail(world, 2, "status hides a refused key", &expected);
    }
    if !can_write(world) {
        end_faults(world);
    }
    Some(())
}

/// Returns a machine to a VM snapshot of its metadata, and sometimes of its disks too.
pub(super) fn roll_back_node(world: &mut World) -> Option<()> {
    world.is_cluster().then_some(())?;
    end_faults(world);
    let node = pick_node(world)?;
    let mut folders = vec![world.own_path("data", node)];
    if world.rng.bool() {
        let own = world
            .timed
            .stores
            .iter()
            .filter(|store| store.owner == Some(node));
        folders.extend(own.map(|store| world.path(&store.name)));
    }
    let suffix = world.new_name("snapshot");
    inject(world, Fault::Down(node));
    for folder in &folders {
        copy_folder(folder, &folder.with_extension(&suffix));
    }
    end_faults(world);
    put_and_read(world);
    // A follower that is behind could form a majority with the rolled-back node.
    await_service(world);
    retry(world, SECOND * 30, |world| survivable(world, "node"))?;
    inject(world, Fault::Down(node));
    world.timed.excuses.allow_exit(node);
    world.note(&format!("roll back {} folders", folders.len()));
    for folder in &folders {
        fs::remove_dir_all(folder).unwrap();
        fs::rename(folder.with_extension(&suffix), folder).unwrap();
    }
    end_faults(world);
    check_vote(world, node);
    read_everything(world, 1);
    // Until then, a fault of another node could cost the quorum.
    if retry(world, PATIENCE, |world| check_vote(world, node)).is_none() {
        fail(world, 4, "a rolled-back node does not vote again", NAMES[node]);
    }
    Some(())
}

/// `None` while `node` abstains. Its status must not count on its vote then.
fn check_vote(world: &mut World, node: usize) -> Option<()> {
    let status = status_at(world, node)?;
    if !status["problems"].to_string().contains("does not vote") {
        return Some(());
    }
    sim::reach("abstaining node");
    let spare = status["nodes"].as_array()?.len() as u64 / 2;
    if status["health"]["survivable_node_failures"].as_u64() >= Some(spare) {
        fail(
            world,
            2,
            "status counts on a node that does not vote",
            NAMES[node],
        );
    }
    None
}
