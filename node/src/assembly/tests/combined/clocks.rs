//! Wall clocks that jump ahead on all nodes.

use std::time::Duration;

use api_admin::proto::GetStatusRequest;
use raft_machine::queries;

use super::accidents::heal;
use super::past::PAST;
use super::sim;
use super::world::{DAY, World};

/// The bit of a seed that adds [`wrong_clock`].
pub(super) const CLOCKS: u64 = 1 << 44;

const JUMP: Duration = Duration::from_hours(60 * 24);

/// All jobs run under a wrong clock, which is then corrected. The model does not change.
pub(super) fn wrong_clock(world: &mut World) -> Option<()> {
    heal(world);
    // Garbage that pending work made under the wrong clock would keep its date, and outlast the test.
    world.settle();
    world.clock.set_ahead(JUMP);
    for job in world.node().jobs() {
        world.node().run_job(job.name);
    }
    world.clock.set_ahead(Duration::ZERO);
    // Covers the real time that the expiry clock has measured meanwhile.
    world.advance(Duration::from_mins(10));
    wait_for_rewind(world);
    if world.standby.is_some() {
        world.at_standby(wait_for_rewind);
    }
    world.settle();
    Some(())
}

fn wait_for_rewind(world: &World) {
    sim::wait(Duration::from_secs(30), Duration::from_millis(200), || {
        (queries::clock(&world.node().view()).unwrap().0 <= world.now()).then_some(())
    })
    .expect("cluster time returns");
}

fn asks_for_confirmation(world: &World) -> bool {
    world.node().run_job("report");
    let status = world
        .call_admin(async |node| node.admin().get_status(GetStatusRequest {}).await)
        .unwrap()
        .into_inner();
    status
        .problems
        .iter()
        .any(|problem| problem.what.contains("cluster confirm-time"))
}

#[test]
fn a_jump_expires_nothing_until_it_is_confirmed() {
    let mut world = World::new(PAST);
    let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>log</Prefix></Filter>\
                 <Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>";
    world.send("PUT /data", &[], b"").ok();
    world.send("PUT /data?lifecycle", &[], rules.as_bytes()).ok();
    world.send("PUT /data/log", &[], b"log").ok();
    world.admin("buckets history set data --window 14d --protected --yes");
    world.admin("snapshots create data keep --expires 30d");
    world.advance(DAY);
    world.put_and_delete("data", &[], b"deleted");
    let deleted = format!("/{}/key", world.alias_at("data", world.now()));
    let kept = |world: &World| {
        [
            world.get("/data/log").status == 200,
            world.get(&deleted).status == 200,
            !world.observe_snapshots("data").is_empty(),
        ]
    };

    world.clock.set_ahead(JUMP);
    world.settle();
    let preview = world.admin("cluster confirm-time --dry-run").to_string();
    for action in [
        "delete snapshot keep",
        "expire removed versions",
        "expire versions in bucket data",
    ] {
        assert!(preview.contains(action), "{preview}");
    }
    assert_eq!(kept(&world), [true; 3]);
    assert!(asks_for_confirmation(&world));
    assert!(world.reports("expiry-clock-off"));

    assert_eq!(world.admin("cluster confirm-time --yes")["applied"], true);
    world.advance(DAY);
    world.settle();
    assert_eq!(kept(&world), [false; 3]);
    assert!(!asks_for_confirmation(&world));
}

#[test]
fn a_clock_six_days_ahead_expires_nothing_at_once() {
    let mut world = World::new(PAST);
    let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>log</Prefix></Filter>\
                 <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
    world.send("PUT /data", &[], b"").ok();
    world.send("PUT /data?lifecycle", &[], rules.as_bytes()).ok();
    world.admin("buckets history set data --window 1h --yes");
    world.advance(DAY);
    world.send("PUT /data/log", &[], b"log").ok();
    world.admin("snapshots create data keep --expires 1d");
    world.put_and_delete("data", &[], b"deleted");
    let deleted = format!("/{}/key", world.alias_at("data", world.now()));
    world.settle();

    world.clock.set_ahead(DAY * 6);
    world.settle();
    world.advance(Duration::from_mins(8));
    world.settle();
    assert_eq!(world.get("/data/log").status, 200);
    assert_eq!(world.get(&deleted).status, 200);
    assert!(!world.observe_snapshots("data").is_empty());
    assert!(!asks_for_confirmation(&world));
}
