//! Caches the shares of named keys that Vault has decrypted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use node_crypto::keys::MasterKey;
use parking_lot::Mutex;

const RENEW_AFTER: Duration = Duration::from_mins(5);
/// Bounds both the outage of Vault that clients do not notice, and the use of a key that Vault has deleted.
const LIFETIME: Duration = Duration::from_hours(1);

struct Share {
    key: MasterKey,
    decrypted: Instant,
    /// Whether Vault has since reported its Transit key as deleted.
    is_lost: bool,
}

/// By the base of the named key.
#[derive(Default)]
pub(super) struct Shares(Mutex<BTreeMap<u32, Share>>);

impl Shares {
    pub(super) fn held(&self) -> BTreeMap<u32, MasterKey> {
        self.0
            .lock()
            .iter()
            .map(|(base, share)| (*base, share.key.clone()))
            .collect()
    }

    pub(super) fn get(&self, base: u32) -> Option<MasterKey> {
        self.0.lock().get(&base).map(|share| share.key.clone())
    }

    pub(super) fn is_lost(&self, base: u32) -> bool {
        self.0.lock().get(&base).is_some_and(|share| share.is_lost)
    }

    pub(super) fn mark_lost(&self, base: u32) {
        self.0.lock().entry(base).and_modify(|share| share.is_lost = true);
    }

    pub(super) fn is_due(&self, base: u32, now: Instant) -> bool {
        self.0
            .lock()
            .get(&base)
            .is_none_or(|share| now >= share.decrypted + RENEW_AFTER)
    }

    pub(super) fn insert(&self, base: u32, key: MasterKey, decrypted: Instant) {
        let share = Share {
            key,
            decrypted,
            is_lost: false,
        };
        self.0.lock().insert(base, share);
    }

    pub(super) fn expire(&self, destroyed: &BTreeSet<u32>, now: Instant) {
        self.0
            .lock()
            .retain(|base, share| now < share.decrypted + LIFETIME && !destroyed.contains(base));
    }
}
