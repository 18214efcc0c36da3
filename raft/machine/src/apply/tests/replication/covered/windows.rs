//! A promoted site gets its own history window back.

use super::*;

const OWN: Window = Window {
    millis: 1000,
    is_protected: false,
};

fn window(machine: &Machine) -> Window {
    history::record(&machine.tables, machine.bucket).unwrap().window()
}

fn set_own(machine: &mut Machine) {
    machine.done(Command::history(machine.bucket, HistoryChange::SetWindow(OWN)));
}

fn ends(machine: &mut Machine) -> bool {
    machine.command(Command::history(machine.bucket, HistoryChange::EndSiteWindow)) == Outcome::Done
}

fn become_standby(machine: &mut Machine) {
    enter(machine, Some(PairState::Standby));
    machine.done(PairChange::Cover(machine.bucket).command());
}

#[test]
fn without_a_loss_the_default_returns_at_once() {
    let [mut primary, mut standby] = sites(false);
    send(&mut standby, &write(&mut primary), false);
    assert!(!ends(&mut standby));
    enter(&mut standby, Some(PairState::Primary));
    assert!(ends(&mut standby));
    assert_eq!(window(&standby), Window::default());
    assert!(
        !history::record(&standby.tables, standby.bucket)
            .unwrap()
            .has_own_window
    );
    assert!(site(&standby).is_protected, "it is still a former replica");

    // The first removal finds the protection, even before the leader has covered the bucket again.
    enter(&mut standby, Some(PairState::Standby));
    primary.delete(KEY, None);
    follow(&mut standby, queued(&primary));
    let kept = history::record(&standby.tables, standby.bucket).unwrap();
    assert_eq!((kept.versions, kept.window()), (1, WINDOW));
}

#[test]
fn only_received_losses_prolong_the_protection() {
    for is_overwritten in [false, true] {
        let [mut primary, mut standby] = sites(false);
        set_own(&mut standby);
        send(&mut standby, &write(&mut primary), false);
        if is_overwritten {
            send(&mut standby, &write(&mut primary), false);
        } else {
            primary.delete(KEY, None);
            follow(&mut standby, queued(&primary));
        }
        // Pairing again forgets neither the loss nor the own window.
        standby.done(PairChange::Uncover(standby.bucket).command());
        become_standby(&mut standby);

        enter(&mut standby, Some(PairState::Primary));
        standby.now.0 += WINDOW.millis - 1000;
        write(&mut standby);
        standby.delete(KEY, None);
        assert!(!ends(&mut standby));
        standby.now.0 += 2000;
        assert!(ends(&mut standby));
        assert_eq!(window(&standby), OWN);
    }
}

#[test]
fn an_admins_window_stays() {
    for (set_at, at_next_standby) in [(PairState::Standby, OWN), (PairState::Primary, WINDOW)] {
        let [mut machine, _] = sites(false);
        become_standby(&mut machine);
        enter(&mut machine, Some(set_at));
        set_own(&mut machine);
        enter(&mut machine, Some(PairState::Primary));
        assert!(!ends(&mut machine));
        assert_eq!(window(&machine), OWN);
        become_standby(&mut machine);
        assert_eq!(window(&machine), at_next_standby);
    }
}

#[test]
fn level_8_remembers_no_window() {
    let mut machine = cluster_at(1, Some(raft_types::Feature::SitePairs.since()));
    demote(&mut machine);
    become_standby(&mut machine);
    assert_eq!(window(&machine), WINDOW);
    set_own(&mut machine);
    assert_eq!(
        history::record(&machine.tables, machine.bucket)
            .unwrap()
            .site_window,
        None
    );
}
