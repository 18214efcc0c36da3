//! The table of crash points, each with its scenario and the cluster it needs.

use std::pin::Pin;

use crate::rig::Rig;
use crate::{copies, deletes, imports, keys, lifecycle, moves, nodes, puts, shards, transitions, uploads};

/// A row of the table.
pub(crate) struct Point {
    /// Its name without `cp_`. Most points have a failpoint of the same name.
    pub(crate) id: &'static str,
    pub(crate) scenario: Scenario,
    pub(crate) setup: Setup,
}

type Scenario = for<'a> fn(&'a mut Rig) -> Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// What clusters differ in.
pub(crate) struct Setup {
    pub(crate) nodes: usize,
    pub(crate) copies: usize,
    pub(crate) epoch_close_timeout: &'static str,
    /// Further sections of the configuration.
    pub(crate) extra: &'static str,
    /// Whether the scenario leaves all nodes and backends in the cluster.
    pub(crate) is_reusable: bool,
}

const USUAL: Setup = Setup {
    nodes: 3,
    copies: 2,
    epoch_close_timeout: "1h",
    extra: "",
    is_reusable: true,
};
const IMPATIENT: Setup = Setup {
    epoch_close_timeout: "2s",
    ..USUAL
};
const THREE_COPIES: Setup = Setup { copies: 3, ..USUAL };
const USED_ONCE: Setup = Setup {
    is_reusable: false,
    ..USUAL
};
const FOUR_NODES: Setup = Setup {
    nodes: 4,
    ..USED_ONCE
};
const SHORT_LOG: Setup = Setup {
    extra: "metadata: {snapshot_entries: 40, snapshot_interval: 100ms, check_interval: 100ms, log_entries: 20}\n",
    ..USUAL
};
const SHORT_DAYS: Setup = Setup {
    extra: "lifecycle: {interval: 200ms, day_length: 1s}\n",
    ..USUAL
};
const CODED: Setup = Setup {
    extra: "storage_classes: [{name: STANDARD, erasure: '2+1', erasure_min_size: 4KiB}]\n",
    ..USUAL
};
const TWO_CLASSES: Setup = Setup {
    extra: "lifecycle: {interval: 200ms, day_length: 1s}\n\
            storage_classes: [{name: STANDARD, backends: [a, b], replication_factor: 2}, \
            {name: GLACIER_IR, backends: [b, c], replication_factor: 2}]\n",
    ..USUAL
};
const COMPRESSED: Setup = Setup {
    extra: "compression: {enabled: true, min_size: 4KiB}\n",
    ..USUAL
};

macro_rules! points {
    ($($id:ident: $scenario:path, $setup:expr;)*) => {
        &[$(Point { id: stringify!($id), scenario: |rig| Box::pin($scenario(rig)), setup: $setup }),*]
    };
}

pub(crate) static POINTS: &[Point] = points! {
    p1: puts::before_the_epoch, USUAL;
    p2: puts::answer_of_the_epoch_lost, USUAL;
    p3: puts::in_mid_upload, USUAL;
    p4: puts::second_target_fails, USUAL;
    p5: puts::before_the_commit, USUAL;
    p6: puts::answer_of_the_commit_lost, USUAL;
    p7: puts::committed, USUAL;
    p8: deletes::displaced, USUAL;
    p9: puts::overtaken, USUAL;
    p10: puts::overwritten_under_a_read, USUAL;
    p11: puts::condition_turns_false, USUAL;
    p12: puts::epoch_sealed_under_it, IMPATIENT;
    p13: puts::lands_after_its_delete, USUAL;
    p14: puts::target_lies, USUAL;
    p15: puts::target_truncates, USUAL;
    p16: puts::bad_body, USUAL;
    d1: deletes::before_the_commit, USUAL;
    d2: deletes::answer_lost, USUAL;
    d3: deletes::backend_refuses, USUAL;
    d4: imports::deleted_meanwhile, USUAL;
    d5: deletes::overtaken, USUAL;
    c1: copies::source_overwritten, USUAL;
    c2: copies::before_the_commit, USUAL;
    c3: copies::onto_itself, USUAL;
    m1: uploads::before_the_commit_of_a_part, USUAL;
    m2: uploads::one_part_twice, USUAL;
    m3: uploads::answer_of_complete_lost, USUAL;
    m4: uploads::part_after_complete, USUAL;
    m5: uploads::abort_overtakes_complete, USUAL;
    m6: uploads::before_the_cleanup, USUAL;
    m7: uploads::two_uploads_of_one_key, USUAL;
    m8: lifecycle::complete_overtakes_expiry, SHORT_DAYS;
    r1: moves::copied, USUAL;
    r2: moves::deleted_meanwhile, USUAL;
    r3: moves::source_rotten, THREE_COPIES;
    r4: moves::leader_changes, USUAL;
    r5: moves::target_slow, USUAL;
    b1: moves::added_and_not_removed, USED_ONCE;
    b2: moves::removed_and_not_deleted, USED_ONCE;
    b3: moves::copies_flap, USED_ONCE;
    b4: moves::left_out_of_the_settings, USUAL;
    k1: keys::in_mid_rewrap, USUAL;
    k2: keys::overwritten_meanwhile, USUAL;
    k3: keys::master_key_dropped, USUAL;
    k4: nodes::wrong_master_key, USUAL;
    s1: nodes::snapshot, SHORT_LOG;
    s2: nodes::sync_fails, USUAL;
    s3: nodes::member_removed, FOUR_NODES;
    g1: deletes::deleted_and_not_confirmed, USUAL;
    g2: deletes::two_collectors, USUAL;
    l1c: lifecycle::overwritten_meanwhile, SHORT_DAYS;
    e1: shards::encoded, CODED;
    e2: shards::deleted_meanwhile, CODED;
    e3: shards::before_the_removal, CODED;
    e4: shards::parity_lost_and_leader_changes, CODED;
    e5: shards::reconstructed, CODED;
    t1: transitions::overwritten_meanwhile, TWO_CLASSES;
    t2: transitions::added_and_not_removed, TWO_CLASSES;
    z1: puts::compressed, COMPRESSED;
};
