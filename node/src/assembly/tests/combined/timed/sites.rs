//! A second site that is paired with one bucket or with the whole cluster, and the switches between the two.

use raft_types::pair::PairState;

use super::super::audit::check_invariants;
use super::super::world::{DAY, World};
use super::super::{clients, sim, standby};
use super::SECOND;
use super::churn::{during_requests, put_and_read};
use super::excuses::RECOVERY;
use super::faults::{Fault, inject};
use super::requests::{PATIENCE, fail, retry};
use super::site_clients::{
    HISTORY_DAYS, any_bucket, create_bucket, create_user, during_writes, put, reconnect, remove_into_history,
    revoke_user, work,
};
use super::site_oracle::{EXCLUDED, await_site, check_history, check_site};
use super::site_requests::Site::{self, First, Second};
use super::time::pass;

const EXPIRY_DAYS: u32 = 2;

pub(super) fn pair(world: &mut World) {
    let versioned = if world.timed.shape.has_site_pair {
        pair_sites(world)
    } else {
        pair_bucket(world)
    };
    world.timed.mirrored = Some(versioned);
}

fn pair_bucket(world: &mut World) -> String {
    if world.model.buckets.is_empty() {
        clients::create_bucket(world);
    }
    standby::replicate(world).unwrap();
    let bucket = world.any_bucket().unwrap();
    standby::set_peer_user(world, &bucket);
    world.timed.sites.buckets.push(bucket.clone());
    bucket
}

/// One bucket and one user are older than the pair, and one of each is newer.
fn pair_sites(world: &mut World) -> String {
    let versioned = create_bucket(world, First, true);
    create_user(world, First).unwrap();
    invite_and_pair(world, "invite");
    create_bucket(world, First, false);
    create_user(world, First).unwrap();
    versioned
}

pub(super) fn invite_and_pair(world: &mut World, invite: &str) {
    let endpoints = world.standby.as_ref().unwrap().endpoints;
    let [first, second] =
        endpoints.map(|address| format!("--endpoint http://{address} --history {HISTORY_DAYS}d"));
    let invitation = Second.require(world, &format!("site {invite} {second}"));
    let file = world.path("site-token");
    std::fs::write(&file, invitation["token"].as_str().unwrap()).unwrap();
    let excluded = EXCLUDED.map(|bucket| format!("--exclude {bucket}")).join(" ");
    First.require(
        world,
        &format!(
            "site pair --token-file {} {first} {excluded} --yes",
            file.display()
        ),
    );
}

/// The words of `demote` or `promote` for this kind of pair.
fn role_command(world: &World, verb: &str) -> String {
    if world.timed.shape.has_site_pair {
        format!("site {verb}")
    } else {
        format!(
            "buckets replication {verb} {}",
            world.timed.mirrored.as_ref().unwrap()
        )
    }
}

#[track_caller]
fn change_role(world: &mut World, site: Site, verb: &str) {
    let words = role_command(world, verb);
    site.require(world, &words);
    world.timed.excuses.allow_failures("a site switch", RECOVERY);
}

/// The link stays cut until an action needs it, or the end.
pub(super) fn cut_site_link(world: &mut World) -> Option<()> {
    world.standby.as_ref()?;
    during_requests(world, |world| standby::cut_link(world).unwrap());
    Some(())
}

/// A planned switch and back.
pub(super) fn switch_sites(world: &mut World) -> Option<()> {
    world.standby.as_ref()?;
    put_and_read(world);
    reconnect(world);
    switch_to(world, Second);
    if world.timed.shape.has_site_pair {
        remove_into_history(world, Second);
    }
    work(world, Second);
    switch_to(world, First);
    Some(())
}

pub(super) fn switch_to(world: &mut World, site: Site) {
    during_writes(world, site.other(), |world| {
        change_role(world, site.other(), "demote");
        change_role(world, site, "promote");
        // A late delivery must not make the exit code true.
        standby::cut_link_after(world, 0);
    });
    check_site(world, 3, site);
    check_history(world);
    if accepts_writes(world, site.other()) {
        fail(
            world,
            3,
            "a demoted site accepts writes",
            &format!("{:?}", site.other()),
        );
    }
    standby::mend_link(world);
}

fn accepts_writes(world: &mut World, site: Site) -> bool {
    world.timed.excuses.allow_failures("a site switch", RECOVERY);
    let bucket = any_bucket(world);
    let response = site.send(world, &format!("PUT /{bucket}/unchecked"), b"body");
    response.is_some_and(|response| response.status < 300)
}

/// The link breaks during `site demote`. If the command fails, writes must resume without the link.
pub(super) fn interrupt_switch(world: &mut World) -> Option<()> {
    world.timed.shape.has_site_pair.then_some(())?;
    reconnect(world);
    work(world, First);
    let requests = world.rng.u8(..100);
    standby::cut_link_after(world, requests);
    let outcome = during_writes(world, First, |world| {
        First.admin(world, "site demote --timeout 5s --wait 20s")
    });
    standby::cut_link_after(world, 0);
    if let Err(error) = outcome {
        if retry(world, SECOND * 15, |world| {
            accepts_writes(world, First).then_some(())
        })
        .is_none()
        {
            fail(world, 4, "writes do not resume after a failed switch", &error);
        }
        sim::reach("writes resumed");
    } else {
        check_site(world, 3, Second);
        standby::mend_link(world);
        change_role(world, Second, "promote");
        switch_to(world, First);
    }
    Some(())
}

/// Both sites act as primaries for days. Meanwhile a lifecycle rule at the first expires a key that a client has
/// rewritten at the second. The fail-back must keep the writes and revocations of both.
pub(super) fn fail_over_and_back(world: &mut World) -> Option<()> {
    reconnect(world);
    let bucket = any_bucket(world);
    let key = world.new_name("expiring");
    let target = format!("/{bucket}/{key}");
    let rules = format!(
        "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>{key}</Prefix></Filter>\
         <Expiration><Days>{EXPIRY_DAYS}</Days></Expiration></Rule></LifecycleConfiguration>"
    );
    First.insist(world, &format!("PUT /{bucket}?lifecycle"), rules.as_bytes());
    put(world, First, &target);
    fail_over(world);

    pass(world, DAY * EXPIRY_DAYS);
    revoke_user(world, First);
    revoke_user(world, Second);
    put(world, Second, &target);
    work(world, Second);
    let unsent = format!("/{bucket}/{}", world.new_name("unsent"));
    put(world, First, &unsent);
    // Expiry is rounded up to midnight.
    pass(world, DAY);
    let has_expired = |world: &mut World| (First.get(world, &target).status == 404).then_some(());
    if retry(world, SECOND * 10, has_expired).is_some() {
        sim::reach("expiry during a fail-over");
    }

    fail_back(world);
    First.insist(world, &format!("DELETE /{bucket}?lifecycle"), b"");
    await_site(world, Second);
    Some(())
}

/// The queue drains first, because a fail-over discards unsent removals.
fn fail_over(world: &mut World) {
    if world.timed.shape.has_site_pair {
        create_user(world, First);
        create_user(world, First);
    }
    await_site(world, Second);
    // The oracle does not see settings, or the sender's acknowledgements.
    sim::sleep(SECOND * 5);
    standby::cut_link_after(world, 0);
    let consent = if world.timed.shape.has_site_pair {
        " --yes"
    } else {
        ""
    };
    change_role(world, Second, &format!("promote --force{consent}"));
    check_site(world, 3, Second);
}

fn fail_back(world: &mut World) {
    if world.rng.bool() {
        for node in 0..world.timed.shape.nodes {
            inject(world, Fault::Down(node));
        }
        standby::mend_link(world);
    }
    reconnect(world);
    if world.timed.shape.has_site_pair {
        rejoin(world);
    } else {
        // It exits with 1, because the unsent version must wait for the switch.
        let words = role_command(world, "demote --timeout 5s");
        let is_demoted = |world: &mut World| match First.admin(world, &words) {
            Ok(_) => Some(()),
            Err(error) => error.contains("demoted, but").then_some(()),
        };
        if retry(world, PATIENCE, is_demoted).is_none() {
            fail(world, 5, "a returning primary cannot be demoted", &words);
        }
    }
    switch_to(world, First);
}

/// Makes the returning primary of a site pair its standby.
fn rejoin(world: &mut World) {
    let is_fenced = |world: &mut World| {
        let pair = raft_machine::pair::get(&world.node().view()).unwrap()?;
        (pair.state == PairState::Fenced).then_some(())
    };
    if retry(world, PATIENCE, is_fenced).is_none()
        || accepts_writes(world, First)
        || First.get(world, "/").status != 409
    {
        fail(
            world,
            5,
            "a returning primary is not fenced",
            "the second site was promoted",
        );
    }
    change_role(world, First, "demote");
    sim::sleep(SECOND * 5);
    // Both sites have changed users. Giving way must undo no revocation.
    if Second.admin(world, "site status").is_err() {
        First.require(world, "site resolve --catalog primary --yes");
    }
    Second.require(world, "jobs resume lifecycle");
}

/// Promise 5, once the first site is quiet.
pub(super) fn check_both_sites(world: &mut World) {
    let Some(second) = &mut world.standby else {
        return;
    };
    if let Some(cause) = second.poll_exit() {
        fail(world, 5, "the second site exits", &cause);
    }
    for site in [Second, First] {
        check_site(world, 5, site);
        if world.timed.shape.has_site_pair {
            site.require(world, "site status");
        }
    }
    check_history(world);
    world.at_standby(check_invariants);
}
