//! Invariants of sessions, outcomes and epochs.

use raft_types::keys::{EpochKey, IncarnationKey, SessionKey};
use raft_types::limits::SEQ_WINDOW;
use raft_types::records::ReleaseSubject;

use super::World;

pub(super) fn i6_outcomes_are_unsettled(world: &World) -> Vec<String> {
    let mut found = Vec::new();
    for key in world.outcomes.keys() {
        let session = key.session;
        let seq = key.seq;
        let Some(record) = world.sessions.get(&SessionKey { session }) else {
            found.push(format!("outcome {seq} belongs to missing session {session}"));
            continue;
        };
        if seq < record.trimmed || seq > record.floor.saturating_add(SEQ_WINDOW) {
            found.push(format!(
                "outcome {seq} of session {session}, whose floor is {}",
                record.floor
            ));
        }
        let is_released = || {
            let subject = ReleaseSubject::Outcomes(session);
            world.release.values().any(|release| release.subject == subject)
        };
        if record.seal.is_some() && !is_released() {
            found.push(format!(
                "outcome {seq} of fenced session {session} is not queued for reclamation"
            ));
        }
    }
    for (key, record) in &world.sessions {
        if record.trimmed > record.floor {
            found.push(format!("session {} is trimmed above its floor", key.session));
        }
    }
    found
}

pub(super) fn i7_epochs_of_replicas(world: &World) -> Vec<String> {
    let mut found = Vec::new();
    for (key, record) in &world.blobs {
        for replica in &record.replicas {
            if replica.epoch > world.counters.epoch {
                found.push(format!(
                    "blob {}: epoch {} was never opened",
                    key.blob, replica.epoch
                ));
            }
            if !world.incarnations.contains_key(&IncarnationKey {
                counter: replica.incarnation,
            }) {
                found.push(format!(
                    "blob {}: incarnation {} is unknown",
                    key.blob, replica.incarnation
                ));
            }
        }
    }
    for (key, epoch) in &world.epochs {
        if !world.sessions.contains_key(&SessionKey {
            session: epoch.session,
        }) {
            found.push(format!(
                "epoch {} belongs to missing session {}",
                key.epoch, epoch.session
            ));
        }
    }
    found
}

pub(super) fn i18_earlier_lives_are_over(world: &World) -> Vec<String> {
    let Some(identity) = &world.identity else {
        return Vec::new();
    };
    let mut found = Vec::new();
    let present = identity.incarnation;
    let counter = present.counter;
    let newest = world.incarnations.last_key_value();
    let Some((_, life)) = newest.filter(|(key, _)| key.counter == counter) else {
        return vec![format!("the newest incarnation row is not that of {present}")];
    };
    if life.tag != present.tag || life.quarantine_ended.is_some() {
        found.push(format!(
            "the row of the current incarnation {present} has another tag or an ended quarantine"
        ));
    }
    for (key, record) in &world.sessions {
        if record.seal.is_none() && record.opened_index < life.index {
            found.push(format!(
                "session {} is open but belongs to an earlier incarnation",
                key.session
            ));
        }
    }
    for (key, epoch) in &world.epochs {
        if epoch.incarnation > counter {
            found.push(format!("epoch {} belongs to a future incarnation", key.epoch));
        }
    }
    found
}

pub(super) fn i19_epochs_are_in_order(world: &World) -> Vec<String> {
    let mut found = Vec::new();
    let mut earlier = 0;
    for (key, epoch) in &world.epochs {
        let opened = epoch.opened_index;
        if opened < earlier {
            found.push(format!("epoch {} was opened before its predecessor", key.epoch));
        }
        earlier = opened;
        let session = epoch.session;
        let Some(record) = world.sessions.get(&SessionKey { session }) else {
            continue;
        };
        if opened < record.opened_index || record.seal.is_some_and(|seal| opened > seal.index) {
            found.push(format!(
                "epoch {} was opened while its session {session} was not open",
                key.epoch
            ));
        }
    }
    found
}

pub(super) fn i20_reservations(world: &World) -> Vec<String> {
    let mut found = Vec::new();
    for (key, row) in &world.reservations {
        let backend = key.backend;
        let epoch = key.epoch;
        if !world.epochs.contains_key(&EpochKey { epoch }) {
            found.push(format!(
                "backend {backend}: reservation held by missing epoch {epoch}"
            ));
        }
        if row.claimed.max(row.spent) > row.granted {
            found.push(format!(
                "backend {backend}: epoch {epoch} exceeds its reservation: {row:?}"
            ));
        }
    }
    found
}
