//! Simulated histories in which every job runs on its own timer, and faults last while clients and operators work.
//!
//! The seed picks a [world](worlds). The oracle knows the true time and the true faults, and checks the five
//! [`promises`]. An action that does not apply to its world returns `None`.

mod access;
mod alerts;
mod cache;
mod churn;
mod copies;
mod corruption;
mod digests;
pub(super) mod disks;
mod distance;
mod event_backlog;
mod excuses;
mod failpoints;
mod faults;
mod forks;
mod keys;
mod lifecycle;
mod metered;
mod moves;
mod oracle;
mod outages;
mod pressure;
mod prices;
mod probes;
mod promises;
mod provider;
mod providers_only;
mod races;
mod requests;
mod short_rollbacks;
mod site_clients;
mod site_lag;
mod site_oracle;
mod site_rehearsals;
mod site_requests;
mod site_windows;
mod sites;
mod tasks;
mod time;
mod upkeep;
mod worlds;

use std::collections::VecDeque;
use std::time::Duration;

use super::history::Action;
use super::world::World;

/// The bit of a seed that selects these histories.
pub(super) const TIMED: u64 = 1 << 48;
/// With [`TIMED`], the bit that adds latency, small thresholds, racing clients and faults inside the work.
pub(super) const NOISY: u64 = 1 << 50;
/// With [`TIMED`], the bit that gives the backends prices, and places replicas by them.
pub(super) const PRICED: u64 = 1 << 52;
/// With [`TIMED`], the bit that turns the read cache on, with a double of each node's disk tier.
pub(super) const CACHED: u64 = 1 << 54;

const SECOND: Duration = Duration::from_secs(1);
const MIB: u64 = 1 << 20;

pub(super) const ACTIONS: &[Action] = actions! {
    12 churn::put_and_read,
    2 churn::upload_parts,
    3 churn::lock_object,
    3 pressure::flood,
    0 pressure::fill_disk_between_reports,
    2 pressure::write_beside_full_backends,
    3 pressure::read_hot_object,
    3 pressure::delete_at_cap,
    3 faults::kill_node,
    1 faults::stop_node,
    3 faults::cut_off_node,
    2 faults::skew_clock,
    1 faults::roll_back_node,
    4 faults::impair_backend,
    2 faults::revoke_provider_key,
    7 faults::end_faults,
    3 time::pass_hours,
    2 time::pass_days,
    1 time::pass_weeks,
    1 time::switch_off,
    2 time::mislead_clocks,
    3 tasks::keep_snapshot,
    2 tasks::delete_protected,
    2 tasks::return_to_snapshot,
    3 tasks::undelete_objects,
    3 tasks::undelete_bucket,
    1 keys::rotate_keys,
    1 keys::use_named_key,
    1 keys::rotate_master_key,
    1 access::disable_user,
    1 access::grant_and_revoke,
    2 lifecycle::set_expiry_rule,
    2 tasks::restore_backup,
    1 tasks::drain_backend,
    1 upkeep::replace_node,
    2 upkeep::run_maintenance,
    2 sites::cut_site_link,
    2 sites::switch_sites,
    4 promises::test_survival,
};

/// Further actions of the worlds with a second site.
pub(super) const SITE_ACTIONS: &[Action] = actions! {
    8 site_clients::work_at_primary,
    2 site_clients::undo_delete,
    3 site_clients::remove_replicated,
    3 sites::interrupt_switch,
    2 sites::fail_over_and_back,
};

/// Further actions for seeds with the bit [`NOISY`].
pub(super) const NOISY_ACTIONS: &[Action] = actions! {
    3 races::race_without_faults,
    1 churn::upload_and_copy_large,
    4 failpoints::crash_in_request,
    3 failpoints::crash_in_due_job,
    3 faults::make_links_lossy,
    3 faults::lose_replies,
    5 faults::make_backend_flaky,
    5 corruption::corrupt_replica,
    4 distance::transfer_in_parallel,
    2 distance::write_past_stragglers,
};

/// Further actions of the noisy worlds with a second site.
pub(super) const NOISY_SITE_ACTIONS: &[Action] = actions! {
    3 site_rehearsals::rehearse,
    2 site_rehearsals::promote_unseen,
    3 site_lag::prune_while_lagging,
    2 site_lag::prune_while_full,
    1 site_windows::switch_and_regain_window,
};

/// Further actions for seeds with the bit [`CACHED`].
pub(super) const CACHE_ACTIONS: &[Action] = actions! {
    2 cache::read_cached_object,
    4 cache::damage_cache,
    2 cache::kill_cache_home,
    2 cache::silence_cache_home,
};

/// The checks and rare states that a long run should reach.
pub(super) const REACHABLE: &[&str] = &[
    "unknown outcome",
    "write retried",
    "cold start wait ended for a write",
    "abstaining node",
    "write during a fault",
    "kept version read",
    "lock enforced",
    "privacy checked",
    "revocation checked",
    "object expired",
    "node failure survived",
    "backend failure survived",
    "history evicted",
    "placed by price",
    "full backend named",
    "refused key named",
    "remedy run",
    "standby's history read",
    "completeness checked",
    "writes resumed",
    "expiry during a fail-over",
    "quiet",
    "linearizability checked",
    "condition failed",
    "digests compared",
    "race without faults",
    "message lost",
    "disk access failed",
    "replica damaged",
    "provider's response lost",
    "provider's body cut",
    "provider's upload cut",
    "kill at a failpoint",
    // Before and after the commit of a PUT, and inside repair and garbage collection.
    "kill at cp_p4",
    "kill at cp_p6",
    "kill at cp_r1",
    "kill at cp_g1",
    "cache hit through every node",
    "damaged cache entry removed",
    "read outlived a killed home",
    "read outlived a silent home",
    // A snapshot was built, and one was installed.
    "failpoint cp_s1",
    "failpoint cp_s1_install",
];

#[derive(Default)]
pub(super) struct Timed {
    shape: worlds::Shape,
    stores: Vec<worlds::Store>,
    faults: Vec<faults::Fault>,
    oracle: oracle::Oracle,
    excuses: excuses::Excuses,
    /// Only in noisy worlds.
    races: Option<races::Races>,
    revoked: Vec<access::User>,
    /// The targets that a lifecycle rule must delete.
    expiring: Vec<String>,
    /// The latest responses, for the report of a failure.
    responses: VecDeque<String>,
    /// Set once the buckets exist.
    guarded: Option<raft_types::BucketId>,
    /// A versioned bucket that is replicated to the second site.
    mirrored: Option<String>,
    sites: site_oracle::SiteOracle,
}

fn shape_of(seed: u64) -> worlds::Shape {
    worlds::Shape::pick(&mut fastrand::Rng::with_seed(seed), is_noisy(seed))
}

pub(super) fn is_noisy(seed: u64) -> bool {
    seed & TIMED > 0 && seed & NOISY > 0
}

pub(super) fn has_second_site(seed: u64) -> bool {
    seed & TIMED > 0 && shape_of(seed).has_second_site
}

pub(super) fn is_cached(seed: u64) -> bool {
    seed & TIMED > 0 && seed & CACHED > 0
}

/// Whether the world stores encrypted objects only at providers, as the disk tier of the cache requires.
pub(super) fn fills_cache(seed: u64) -> bool {
    let shape = shape_of(seed);
    shape.disks == 0 && shape.encrypts
}

/// The first noisy seed of three nodes that share a cache, with no budget or second site.
pub(super) fn seed_for_cache() -> u64 {
    let fits = |seed: &u64| {
        let shape = shape_of(*seed);
        fills_cache(*seed) && shape.nodes == 3 && shape.is_roomy() && !shape.has_second_site
    };
    (TIMED + NOISY + CACHED..2 * TIMED + NOISY + CACHED)
        .find(fits)
        .unwrap()
}

/// The first seed of a single node with a site pair, or else with a bucket pair.
pub(super) fn seed_for_pair(has_site_pair: bool) -> u64 {
    let fits = |seed: &u64| {
        let shape = shape_of(*seed);
        shape.nodes == 1 && shape.has_second_site && shape.has_site_pair == has_site_pair
    };
    (TIMED..2 * TIMED).find(fits).unwrap()
}

/// The first noisy seed of a single node with a site pair.
pub(super) fn seed_for_rehearsals() -> u64 {
    let fits = |seed: &u64| {
        let shape = shape_of(*seed);
        shape.nodes == 1 && shape.has_site_pair && !shape.has_budget
    };
    (TIMED + NOISY..2 * TIMED + NOISY).find(fits).unwrap()
}

/// The first seed whose world allows restores and every kind of key.
pub(super) fn seed_for_all_tasks(nodes: usize) -> u64 {
    let fits = |seed: &u64| {
        let shape = shape_of(*seed);
        shape.nodes == nodes
            && shape.encrypts
            && !shape.is_tight
            && !shape.has_budget
            && !shape.has_second_site
    };
    (TIMED..2 * TIMED).find(fits).unwrap()
}

/// The first seed of a single node with two small disks.
pub(super) fn seed_for_two_small_disks() -> u64 {
    let fits = |seed: &u64| {
        let shape = shape_of(*seed);
        (shape.nodes, shape.disks, shape.providers) == (1, 2, 0) && shape.is_tight && !shape.has_second_site
    };
    (TIMED..2 * TIMED).find(fits).unwrap()
}

/// The first noisy seed with the three nodes and disks of `init`, small bodies and the shortest log.
pub(super) fn seed_for_init_layout() -> u64 {
    let fits = |seed: &u64| {
        let shape = shape_of(*seed);
        let noise = shape.noise.unwrap();
        (shape.nodes, shape.disks, shape.providers) == (3, 3, 0)
            && shape.encrypts
            && shape.is_roomy()
            && !shape.packs
            && !shape.has_coding
            && !shape.has_second_site
            && !noise.has_large_bodies
            && noise.latency.link > 0
            && noise.log_entries == worlds::SHORTEST_LOG
    };
    (TIMED + NOISY..2 * TIMED + NOISY).find(fits).unwrap()
}

/// The first noisy seed with three nodes that store only at two providers, uncompressed.
pub(super) fn seed_for_providers() -> u64 {
    let fits = |seed: &u64| {
        let shape = shape_of(*seed);
        (shape.nodes, shape.disks, shape.providers) == (3, 0, 2)
            && !shape.is_tight
            && !shape.compresses
            && !shape.has_second_site
    };
    (TIMED + NOISY..2 * TIMED + NOISY).find(fits).unwrap()
}

/// The first priced seed of three nodes with four large disks.
pub(super) fn seed_for_prices() -> u64 {
    let fits = |seed: &u64| {
        let shape = shape_of(*seed);
        (shape.nodes, shape.disks, shape.providers) == (3, 4, 0)
            && !shape.is_tight
            && !shape.has_coding
            && !shape.has_second_site
    };
    (TIMED + PRICED..2 * TIMED + PRICED).find(fits).unwrap()
}

/// Turns the base configuration into the world of the seed.
pub(super) fn configure(world: &mut World, seed: u64) {
    worlds::configure(world, is_noisy(seed));
    if seed & PRICED > 0 {
        prices::place_by_price(world);
    }
    if is_cached(seed) {
        cache::enable(world);
    }
}

/// Also runs once before the first action.
pub(super) fn after_action(world: &mut World) {
    if world.timed.guarded.is_none() {
        world
            .timed
            .excuses
            .allow_failures("the first start", excuses::RECOVERY);
        worlds::create_buckets(world);
    }
    faults::supervise(world);
    promises::check_writes(world);
    promises::check_sample(world);
    access::check_revoked(world);
    promises::check_budgets(world);
    digests::compare(world);
    if let Some(node) = &world.node {
        node.check_census();
    }
    if world.timed.faults.is_empty() {
        // A restart or a new leader resets the counts.
        world.record_jobs();
    }
}

pub(super) fn finish(world: &mut World) {
    world.log("end");
    promises::check_recovery(world);
    if world.timed.races.is_some() {
        // In many histories, every earlier race is close enough to a fault to have an excuse.
        races::race_without_faults(world);
    }
    faults::supervise(world);
    digests::compare(world);
}
