//! Writes that can reach a second machine only through a doubted disk.

use super::*;
use crate::replicas::DiskFault;
use crate::testing::until;

/// One disk per item of `owners`. The last has recovered from an outage, but its circuit is still open.
async fn after_outage(owners: &[&str], copies: usize) -> World {
    let world = world(owners.len() as u32, copies, 2).await;
    world.change_policy(|policy| {
        for (listed, owner) in policy.backends.iter_mut().zip(owners) {
            listed.node = Some(owner.parse().unwrap());
            listed.domain = Some((*owner).to_owned());
        }
    });
    let last = owners.len() - 1;
    world.take_down(last).await;
    world.backends[last].script.end_all();
    world
}

#[tokio::test]
async fn a_write_finds_the_machine_that_has_returned() {
    for size in [SMALL, LARGE] {
        let world = after_outage(&["a", "a", "b"], 2).await;
        let disk = world.attached.get(world.backends[2].id).unwrap();
        disk.condition.set_fault(Some(DiskFault::Unreachable));
        assert_eq!(store(&world, "k", size).await, [0, 2]);
        world.finish().await;
    }
}

#[tokio::test]
async fn a_failover_finds_the_machine_that_has_returned() {
    for copies in [2, 3] {
        let world = after_outage(&["a", "a", "b", "c"], copies).await;
        on_puts(&world, 2, ANSWER_LOST);
        assert!(store(&world, "k", LARGE).await.contains(&3), "{copies}");
        world.shutdown().await;
    }
}

#[tokio::test]
async fn writes_share_one_probe_of_a_hung_machine() {
    let world = after_outage(&["a", "a", "b"], 2).await;
    let script = &world.backends[2].script;
    let stall = script.on(Operation::Get, When::Always, Fault::Stall);
    for key in ["first", "second"] {
        assert_eq!(store(&world, key, SMALL).await, [0, 1]);
    }
    assert_eq!(script.fired(stall), 1);
    script.end_all();
    script.release().await;
    world.shutdown().await;
}

#[tokio::test]
async fn a_returned_disk_is_usable_without_a_write() {
    let world = after_outage(&["a", "b"], 2).await;
    let id = world.backends[1].id;
    world.attached.probe_returned(id);
    until("the probe", || async {
        world.attached.is_usable(id).then_some(()).ok_or_else(String::new)
    })
    .await;
    world.finish().await;
}
