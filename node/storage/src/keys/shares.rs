//! Caches the shares of named keys that Vault has decrypted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use node_crypto::keys::MasterKey;
use parking_lot::Mutex;

const RENEW_AFTER: Duration = Duration::from_mins(5);
/// Bounds both the outage of Vault that clients do not notice, and the use of a key that Vault has deleted.
const LIFETIME: Duration = Duration::from_hours(1);

/// By the base of the named key, with the time of the last decryption.
#[derive(Default)]
pub(super) struct Shares(Mutex<BTreeMap<u32, (MasterKey, Instant)>>);

impl Shares {
    pub(super) fn held(&self) -> BTreeMap<u32, MasterKey> {
        self.0
            .lock()
            .iter()
            .map(|(base, (share, _))| (*base, share.clone()))
            .collect()
    }

    pub(super) fn get(&self, base: u32) -> Option<MasterKey> {
        self.0.lock().get(&base).map(|(share, _)| share.clone())
    }

    pub(super) fn is_due(&self, base: u32, now: Instant) -> bool {
        self.0
            .lock()
            .get(&base)
            .is_none_or(|(_, at)| now >= *at + RENEW_AFTER)
    }

    pub(super) fn insert(&self, base: u32, share: MasterKey, now: Instant) {
        self.0.lock().insert(base, (share, now));
    }

    pub(super) fn expire(&self, destroyed: &BTreeSet<u32>, now: Instant) {
        self.0
            .lock()
            .retain(|base, (_, at)| now < *at + LIFETIME && !destroyed.contains(base));
    }
}
