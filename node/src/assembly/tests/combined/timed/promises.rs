//! The promises. A failure begins with the number of the one that is broken.
//!
//! 1. Nothing acknowledged, locked, snapshotted or protected is lost, and nothing private becomes readable.
//! 2. Status is true: the cluster survives the failures that it names.
//! 3. A command that exits with 0 has done what it said.
//! 4. With a quorum, a backend that is up, and free or reclaimable space for every replica, a retrying client's writes
//!    succeed.
//! 5. After the faults, the cluster returns to full redundancy and a clean status, and goes quiet.

use raft_machine::invariants::World as Rows;
use raft_machine::queries;

use super::super::audit::{check_invariants, has_kept_replicas};
use super::super::world::{DAY, World};
use super::super::{sim, standby};
use super::faults::{Fault, Impairment, can_write, end_faults, inject, serving_nodes, sound_stores};
use super::lifecycle::{check_expiry, has_expired_all};
use super::requests::{
    PATIENCE, admin, anonymous_status, compare, fail, problems, read, retry, send, status, status_for,
    write_small,
};
use super::sites::check_both_sites;
use super::time::pass;
use super::worlds::{EGRESS_BUDGET, PLAIN, REQUEST_BUDGET, STRANGER};
use super::{MIB, SECOND, races};

/// The commands that an operator runs when status names them, and their further arguments.
const REMEDIES: [(&str, &str); 6] = [
    ("cluster confirm-time", "--yes"),
    ("jobs resume repair", ""),
    ("jobs run backup", ""),
    ("jobs run collect", ""),
    ("jobs run replicate-buckets", ""),
    ("jobs run sweep", ""),
];
const QUIET_SECONDS: u32 = 30;
/// The log entries of an idle node in that time.
const QUIET_ENTRIES: u64 = 4;
/// The requests to a provider in that time that would spend its budget in a month.
const QUIET_REQUESTS: u64 = REQUEST_BUDGET * QUIET_SECONDS as u64 / (31 * DAY.as_secs());

pub(super) fn read_everything(world: &mut World, promise: u8) {
    for target in world.timed.oracle.current_targets() {
        read(world, promise, &target);
    }
    races::read_all(world, promise);
}

/// Promise 1, for a few objects.
pub(super) fn check_sample(world: &mut World) {
    let mut targets = world.timed.oracle.current_targets();
    world.rng.shuffle(&mut targets);
    for target in targets.iter().take(2) {
        check_object(world, target);
    }
}

fn check_object(world: &mut World, target: &str) {
    if target.contains("?versionId=") {
        let response = send(world, &format!("DELETE {target}"), &[], b"");
        match response.map(|response| response.status) {
            Some(403) => sim::reach("lock enforced"),
            Some(_) => fail(world, 1, "a retention is not enforced", target),
            None => {}
        }
    }
    if world.timed.faults.is_empty() {
        read(world, 1, target);
    } else if let Some(response) = send(world, &format!("GET {target}"), &[], b"") {
        // During a fault a read may fail, but it must not be wrong.
        compare(world, 1, target, &response);
    }
    if is_public(world, target) {
        fail(world, 1, "a private object is readable", target);
    }
}

pub(super) fn is_public(world: &mut World, target: &str) -> bool {
    let statuses = [
        status_for(world, STRANGER, &format!("GET {target}")),
        anonymous_status(world, target),
    ];
    if statuses == [Some(403); 2] {
        sim::reach("privacy checked");
    }
    statuses.contains(&Some(200))
}

/// How many failures of a `node` or `backend` status promises to survive, if any.
pub(super) fn survivable(world: &mut World, kind: &str) -> Option<usize> {
    let status = status(world)?;
    let count = status["health"][format!("survivable_{kind}_failures")].as_u64()?;
    (count > 0).then_some(count as usize)
}

/// Promise 2.
pub(super) fn test_survival(world: &mut World) -> Option<()> {
    // Status cannot know of a fault that no request has met, and needs time to miss a node.
    let is_evident = |fault: &Fault| {
        matches!(
            fault,
            Fault::Down(_) | Fault::Backend(_, Impairment::Full | Impairment::Slow)
        )
    };
    if !world.timed.faults.iter().all(is_evident) {
        end_faults(world);
    } else if world.timed.faults.iter().any(|fault| fault.node().is_some()) {
        sim::sleep(SECOND * 5);
    }
    let (kind, mut failures): (_, Vec<_>) = if world.is_cluster() && world.rng.bool() {
        (
            "node",
            serving_nodes(world).into_iter().map(Fault::Down).collect(),
        )
    } else {
        let stores = sound_stores(world).into_iter();
        (
            "backend",
            stores
                .map(|store| Fault::Backend(store, Impairment::Broken))
                .collect(),
        )
    };
    (budgeted_egress(world) < EGRESS_BUDGET - 2 * MIB).then_some(())?;
    // Repair may still be making up for the last fault.
    let may_recover = world.timed.faults.is_empty() && world.timed.shape.factor() > 1;
    let patience = SECOND * if may_recover { 10 } else { 0 };
    let count = retry(world, patience, |world| survivable(world, kind))?;
    world.note(&format!("status: can survive {count} {kind} failures"));
    world.rng.shuffle(&mut failures);
    for fault in failures.into_iter().take(count) {
        inject(world, fault);
    }
    read_everything(world, 2);
    check_writes(world);
    sim::reach(&format!("{kind} failure survived"));
    end_faults(world)
}

/// Promise 4.
pub(super) fn check_writes(world: &mut World) {
    if can_write(world) {
        write_small(world, &format!("/{PLAIN}/probe"));
        if !world.timed.faults.is_empty() {
            sim::reach("write during a fault");
        }
    }
}

/// What the provider with a budget has sent in this month.
pub(super) fn budgeted_egress(world: &World) -> u64 {
    let first = world
        .timed
        .stores
        .iter()
        .find_map(|store| store.provider.as_ref());
    first
        .filter(|_| world.timed.shape.has_budget)
        .map_or(0, |provider| provider.account.lock().egress())
}

pub(super) fn check_budgets(world: &mut World) {
    let spent = budgeted_egress(world);
    // Identity checks go on when a budget is spent.
    if spent > EGRESS_BUDGET + MIB / 4 {
        fail(
            world,
            5,
            "a budget is overspent",
            &format!("{spent} of {EGRESS_BUDGET} bytes"),
        );
    }
}

pub(super) fn run_remedies(world: &mut World) {
    let problems = problems(world).unwrap_or_default();
    for (command, arguments) in REMEDIES {
        if problems.contains(&format!("`holdfast admin {command}`"))
            && admin(world, &format!("{command} {arguments}")).is_ok()
        {
            sim::reach("remedy run");
        }
    }
}

/// Promise 5, and promise 1 for every object.
pub(super) fn check_recovery(world: &mut World) {
    end_faults(world);
    if world.standby.is_some() {
        standby::mend_link(world);
    }
    read_everything(world, 1);
    // History, the restore window and the minimum age end one after the other. Budgets and sweeps can take a month.
    for day in 0..40 {
        run_remedies(world);
        pass(world, DAY);
        sim::sleep(SECOND * 3);
        if has_kept_replicas(world) && admin(world, "jobs run sweep").is_ok() {
            // Until the job's next turn.
            sim::sleep(SECOND * 15);
        }
        if day == 0 {
            // Every write with an unknown outcome has landed, so these sizes are final.
            races::read_all(world, 1);
        }
        if day >= 2
            && has_expired_all(world)
            && storage_defect(world).is_none()
            && budgeted_egress(world) < EGRESS_BUDGET - MIB
        {
            break;
        }
    }
    run_remedies(world);
    if retry(world, PATIENCE, |world| problems(world).filter(String::is_empty)).is_none() {
        let problems = problems(world).unwrap_or_default();
        fail(world, 5, "status does not become clean", &problems);
    }
    retry(world, PATIENCE, |world| {
        storage_defect(world).is_none().then_some(())
    });
    if let Some((check, detail)) = storage_defect(world) {
        fail(world, 5, check, &detail);
    }
    if world.timed.shape.factor() > 1
        && retry(world, PATIENCE, |world| survivable(world, "backend")).is_none()
    {
        fail(
            world,
            5,
            "status promises no redundancy",
            "every blob has its replicas",
        );
    }
    check_expiry(world);
    check_quiet(world);
    for target in world.timed.oracle.current_targets() {
        check_object(world, &target);
    }
    races::read_all(world, 1);
    check_both_sites(world);
    check_budgets(world);
    check_invariants(world);
}

/// Compares what the backends really hold with the blobs, and with what clients have left. Stranded quota is a leak too.
fn storage_defect(world: &World) -> Option<(&'static str, String)> {
    let timed = &world.timed;
    let view = world.node().view();
    let rows = Rows::read(&view).unwrap();
    let contents: Vec<_> = timed.stores.iter().map(|store| store.contents(world)).collect();
    for (key, blob) in &rows.blobs {
        let holders = contents
            .iter()
            .filter(|held| held.iter().any(|(id, _)| *id == key.blob))
            .count();
        if holders < timed.shape.factor().max(blob.replicas.len()) {
            return Some((
                "a replica is missing",
                format!("{holders} backends hold {key:?}: {blob:?}"),
            ));
        }
    }
    for key in rows.backends.keys() {
        let stranded = queries::occupancy(&view, key.backend).unwrap().fenced();
        if stranded > 0 {
            return Some((
                "a stranded reservation is not released",
                format!("{stranded} bytes on {key:?}"),
            ));
        }
    }
    let stored: u64 = contents.iter().flatten().map(|(_, size)| size).sum();
    let has_large = timed
        .oracle
        .targets
        .iter()
        .any(|(target, expected)| target.ends_with("/large") && expected.acknowledged.is_some());
    // The churned keys take less than a large object, and footers less than the small bodies.
    let live = 2 * timed.oracle.lasting_bytes + MIB * 3 / 4 + u64::from(has_large) * MIB;
    let raced = timed.races.as_ref().map_or(0, races::Races::live_bytes);
    let limit = (live + raced) * timed.shape.factor() as u64;
    (stored > limit).then(|| {
        (
            "space has leaked",
            format!("{stored} bytes are stored, and {limit} are explained"),
        )
    })
}

/// The applied index of each site, and then the requests to each provider.
fn activity(world: &mut World) -> Vec<u64> {
    let applied = |world: &World| world.node().view().applied_index();
    let second = if world.standby.is_some() {
        world.at_standby(applied)
    } else {
        0
    };
    let mut counts = vec![applied(world), second];
    let providers = world
        .timed
        .stores
        .iter()
        .filter_map(|store| store.provider.as_ref());
    counts.extend(providers.map(|provider| provider.account.lock().requests));
    counts
}

/// The work that the last jump has made due may take some periods, but it must end.
fn check_quiet(world: &mut World) {
    let entries = QUIET_ENTRIES * world.timed.shape.nodes as u64;
    let mut periods = Vec::new();
    for _ in 0..6 {
        let before = activity(world);
        sim::sleep(SECOND * QUIET_SECONDS);
        let added: Vec<u64> = activity(world)
            .iter()
            .zip(before)
            .map(|(now, before)| now - before)
            .collect();
        if added[0] <= entries
            && added[1] <= QUIET_ENTRIES
            && added[2..].iter().all(|requests| *requests <= QUIET_REQUESTS)
        {
            sim::reach("quiet");
            return;
        }
        periods.push(added);
    }
    let detail =
        format!("log entries of each site and requests to each provider in {QUIET_SECONDS} s: {periods:?}");
    fail(world, 5, "the idle cluster does not go quiet", &detail);
}
