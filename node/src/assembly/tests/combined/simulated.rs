//! Fixed histories in the simulator.

use std::time::Duration;

use super::cluster::THREE_NODES;
use super::history::History;
use super::sim;
use super::timed::{
    TIMED, seed_for_all_tasks, seed_for_cache, seed_for_init_layout, seed_for_pair, seed_for_prices,
    seed_for_providers, seed_for_rehearsals, seed_for_two_small_disks,
};
use super::world::{OWNER, SECRET, World};

fn check_replay(history: History) {
    assert_eq!(history.clone().simulate().digest, history.simulate().digest);
}

#[test]
fn a_killed_node_starts_again() {
    sim::run(1, || {
        let mut world = World::new(THREE_NODES);
        world.send("PUT /data", &[], b"").ok();
        world.send("PUT /data/key", &[], b"kept").ok();
        let files = world.write_configs();
        let node = world.node.as_mut().unwrap();
        for (index, file) in files.iter().enumerate() {
            let cut_off = node.begin(index, (OWNER, SECRET), "GET /data/key", &[], b"");
            node.kill(index);
            assert!(sim::finish(cut_off.unwrap()).is_none());
            node.boot(index, file);
            let response = sim::wait(Duration::from_mins(2), Duration::from_millis(200), || {
                let exited = node.poll_members();
                assert!(exited.is_empty(), "{exited:?}");
                let read = node.begin(index, (OWNER, SECRET), "GET /data/key", &[], b"")?;
                sim::finish(read).filter(|response| response.status == 200)
            });
            assert_eq!(response.expect("the node serves again").text(), "kept");
        }
    });
}

#[test]
fn slow_a_stepped_history_replays_exactly() {
    let steps = "toggle_versioning put upload_in_parts restart delete rebalance restore put";
    check_replay(History::parse(THREE_NODES + 3, steps));
}

#[test]
fn a_timed_history_keeps_the_promises() {
    let steps = "put_and_read kill_node put_and_read end_faults pass_hours";
    History::parse(TIMED + 1, steps).simulate();
}

#[test]
fn slow_timed_history_on_three_nodes() {
    let steps =
        "put_and_read crash_in_request put_and_read make_backend_flaky make_links_lossy race_without_faults";
    let report = History::parse(seed_for_init_layout(), steps).simulate();
    let snapshot_built = "failpoint cp_s1";
    for name in [
        "linearizability checked",
        "digests compared",
        "kill at a failpoint",
        snapshot_built,
    ] {
        assert!(report.reached.contains(name), "{name}: {:?}", report.reached);
    }
}

#[test]
fn slow_extra_requests_keep_the_promises() {
    let steps = "transfer_in_parallel write_past_stragglers kill_node transfer_in_parallel";
    let report = History::parse(seed_for_providers(), steps).simulate();
    for step in steps.split(' ') {
        assert!(report.reached.contains(&format!("action {step}")), "{step}");
    }
}

#[test]
fn slow_reads_survive_a_damaged_or_dying_cache() {
    let steps = "read_cached_object damage_cache kill_cache_home silence_cache_home transfer_in_parallel";
    let report = History::parse(seed_for_cache(), steps).simulate();
    for name in [
        "cache hit through every node",
        "damaged cache entry removed",
        "read outlived a killed home",
        "read outlived a silent home",
    ] {
        assert!(report.reached.contains(name), "{name}: {:?}", report.reached);
    }
}

#[test]
fn slow_placement_by_price_keeps_the_promises() {
    let steps = "put_and_read upload_parts kill_node put_and_read drain_backend run_maintenance";
    let report = History::parse(seed_for_prices(), steps).simulate();
    for name in ["placed by price", "action drain_backend"] {
        assert!(report.reached.contains(name), "{name}: {:?}", report.reached);
    }
}

#[test]
fn slow_history_gives_way_to_a_refused_replica() {
    let report = History::parse(seed_for_two_small_disks(), "fill_disk_between_reports").simulate();
    assert!(report.reached.contains("action fill_disk_between_reports"));
}

#[test]
fn slow_a_full_backend_halves_no_replicas() {
    for seed in [seed_for_two_small_disks(), seed_for_providers()] {
        let report = History::parse(seed, "write_beside_full_backends").simulate();
        assert!(report.reached.contains("full backend named"), "{seed}");
    }
}

#[test]
fn slow_a_noisy_history_replays_exactly() {
    let steps = "crash_in_request put_and_read make_links_lossy make_backend_flaky";
    check_replay(History::parse(seed_for_init_layout(), steps));
}

#[test]
fn slow_a_timed_history_replays_exactly() {
    check_replay(History::generate(TIMED + 1));
}

#[test]
fn slow_operators_keep_the_promises() {
    let steps = "grant_and_revoke use_named_key set_expiry_rule rotate_master_key restore_backup";
    for nodes in [1, 3] {
        let report = History::parse(seed_for_all_tasks(nodes), steps).simulate();
        for step in steps.split(' ') {
            assert!(report.reached.contains(&format!("action {step}")), "{step}");
        }
    }
}

#[test]
fn slow_two_sites_keep_the_promises() {
    let steps = "remove_replicated lock_object undo_delete cut_site_link work_at_primary switch_sites \
        interrupt_switch fail_over_and_back";
    History::parse(seed_for_pair(false), steps).simulate();
    let report = History::parse(seed_for_pair(true), steps).simulate();
    for step in steps.split(' ') {
        assert!(report.reached.contains(&format!("action {step}")), "{step}");
    }
}

#[test]
fn slow_a_standby_never_harms_production() {
    let steps = "prune_while_lagging prune_while_full rehearse promote_unseen switch_and_regain_window";
    let report = History::parse(seed_for_rehearsals(), steps).simulate();
    for step in steps.split(' ') {
        assert!(report.reached.contains(&format!("action {step}")), "{step}");
    }
    assert!(report.reached.contains("completeness checked"));
    assert!(report.reached.contains("race without faults"));
}

#[test]
fn slow_replication_resumes_after_a_clock_is_set_back() {
    History::parse(TIMED + 1009, "mislead_clocks:62815 remove_replicated:61447").simulate();
    History::parse(TIMED + 1030, "mislead_clocks:46385 fail_over_and_back:49255").simulate();
}

#[test]
fn slow_the_later_write_wins_after_both_sites_set_their_clocks_back() {
    let steps = "wrong_clock:9942 fail_over_and_back:24997 fail_over_and_back:25937";
    History::parse(18_764_713_016_226, steps).simulate();
}

#[test]
fn slow_status_forgets_the_read_errors_of_a_mended_disk() {
    let steps =
        "put_and_read:57472 put_and_read:47775 impair_backend:30055 impair_backend:29657 pass_hours:7600";
    History::parse(TIMED + 1006, steps).simulate();
}

#[test]
fn slow_five_nodes_keep_the_promises() {
    let steps = "kill_node cut_off_node put_and_read replace_node run_maintenance";
    History::parse(seed_for_all_tasks(5), steps).simulate();
}

#[test]
fn slow_a_full_provider_takes_writes_once_the_cold_start_wait_is_ended() {
    let steps = "undelete_bucket:52419 flood:55637 put_and_read:24041 pass_hours:65341 make_links_lossy:9857 \
        put_and_read:10724 keep_snapshot:30518 crash_in_due_job:5977 test_survival:4711 put_and_read:25029";
    History::parse(1_407_375_156_755_601, steps).simulate();
}

#[test]
fn slow_three_crashes_leave_a_small_quota_writable() {
    let steps = "corrupt_replica:45964 skew_clock:40903 switch_off:49722 crash_in_request:42000 \
        rotate_master_key:10016 flood:55137";
    History::parse(19_421_773_670_384_251, steps).simulate();
}

#[test]
fn slow_a_clock_jump_right_after_joins_leaves_history_evictable() {
    let steps = "put_and_read:56415 keep_snapshot:62218 skew_clock:23799 flood:17229";
    History::parse(5_910_978_766_108_521, steps).simulate();
}
