//! Tests at a writable standby. They excuse no failed request, because production's clients must notice nothing.

use super::super::world::World;
use super::super::{sim, standby};
use super::SECOND;
use super::requests::{PATIENCE, fail, read, retry};
use super::site_clients::{any_bucket, put, reconnect, work};
use super::site_oracle::{await_site, check_history};
use super::site_requests::Site::{First, Second};
use super::sites::invite_and_pair;

/// The procedure of the manual.
pub(super) fn rehearse(world: &mut World) -> Option<()> {
    let leave = |world: &mut World| {
        Second.require(world, "site unpair --yes");
    };
    test_and_discard(world, leave, |world| invite_and_pair(world, "invite --convert"))
}

/// A forced promotion is taken back before the primary learns of it.
pub(super) fn promote_unseen(world: &mut World) -> Option<()> {
    let leave = |world: &mut World| {
        standby::cut_link_after(world, 0);
        // A greeting that has passed the link would carry the fence.
        sim::sleep(SECOND * 2);
        Second.require(world, "site promote --force --yes");
    };
    test_and_discard(world, leave, |world| {
        Second.require(world, "site demote --force");
        Second.require(world, "jobs resume lifecycle");
        standby::mend_link(world);
    })
}

fn test_and_discard(world: &mut World, leave: fn(&mut World), rejoin: fn(&mut World)) -> Option<()> {
    world.timed.shape.has_site_pair.then_some(())?;
    reconnect(world);
    let bucket = any_bucket(world);
    let targets = ["overwritten", "deleted", "tagged", "added"]
        .map(|kind| format!("/{bucket}/{}", world.new_name(kind)));
    let [overwritten, deleted, tagged, added] = &targets;
    for target in [overwritten, deleted, tagged] {
        put(world, First, target);
    }
    world.timed.oracle.set(added, None);
    world.timed.sites.tagged = Some(tagged.clone());
    let tagging = format!("{tagged}?tagging");
    First.insist(world, &format!("PUT {tagging}"), &tags("production"));
    await_site(world, Second);
    await_sent(world);
    Second.require(world, "site status");

    // The oracle does not follow the test's changes, so it rejects any that remains.
    leave(world);
    for target in [overwritten, added] {
        Second.insist(world, &format!("PUT {target}"), b"rehearsal");
    }
    Second.insist(world, &format!("DELETE {deleted}"), b"");
    Second.insist(world, &format!("PUT {tagging}"), &tags("rehearsal"));
    work(world, First);
    sim::sleep(SECOND * 3);

    rejoin(world);
    work(world, First);
    await_sent(world);
    for target in &targets {
        read(world, 1, target);
    }
    Second.require(world, "site resolve --versions discard --yes");
    work(world, First);
    for site in [Second, First] {
        await_site(world, site);
        let response = site.get(world, &tagging);
        if !response.text().contains("<Value>production</Value>") {
            let detail = format!("{site:?}: {tagging}: {}", response.text());
            fail(world, 1, "a rehearsal changes production's tags", &detail);
        }
    }
    world.timed.sites.tagged = None;
    First.require(world, "site status");
    check_history(world);
    Some(())
}

fn tags(value: &str) -> Vec<u8> {
    format!("<Tagging><TagSet><Tag><Key>owner</Key><Value>{value}</Value></Tag></TagSet></Tagging>")
        .into_bytes()
}

/// Waits until the standby has the primary's period, and the primary shows nothing unsent.
#[track_caller]
fn await_sent(world: &mut World) {
    let is_sent = |world: &mut World| {
        let primary = First.status(world);
        let is_idle = primary["buckets"]
            .as_array()?
            .iter()
            .all(|bucket| bucket["pending"] == 0);
        (is_idle && primary["role"] == "primary" && primary["period"] == Second.status(world)["period"])
            .then_some(())
    };
    if retry(world, PATIENCE, is_sent).is_none() {
        let detail = "expected the first site as primary, equal periods and nothing pending";
        fail(world, 5, "the standby does not follow around a rehearsal", detail);
    }
}
