//! A resource of which one user gets at most three quarters.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Units of a resource. A caller takes them from its user's share first, so waiting for that delays no other user.
/// An amount above the share or the total takes all of it.
#[derive(Debug)]
pub struct Shares {
    free: Arc<Semaphore>,
    total: u32,
    share: u32,
    /// Permits and waiters keep a user's semaphore alive.
    users: Mutex<HashMap<Arc<str>, Weak<Semaphore>>>,
}

/// Returns its units when dropped.
#[derive(Debug)]
pub struct Permit {
    _of_share: Option<OwnedSemaphorePermit>,
    _of_total: Option<OwnedSemaphorePermit>,
}

impl Shares {
    /// A resource of `units` units, none of them taken.
    pub fn new(units: u64) -> Self {
        Self::with_total(units, units)
    }

    /// The connections that long transfers may hold. All users together leave a sixteenth to short requests.
    pub fn of_connections(connections: usize) -> Self {
        let units = connections as u64;
        Self::with_total(units, units - units / 16)
    }

    fn with_total(units: u64, total: u64) -> Self {
        // The most that a semaphore holds on any platform.
        let permits = |count: u64| count.clamp(1, u64::from(u32::MAX >> 3)) as u32;
        Self {
            free: Arc::new(Semaphore::new(permits(total) as usize)),
            total: permits(total),
            share: permits(units - units / 4),
            users: Mutex::default(),
        }
    }

    /// Takes one unit if it is free.
    pub fn try_take_one(&self, user: &Arc<str>) -> Option<Permit> {
        Some(Permit {
            _of_share: Some(self.share_of(user).try_acquire_owned().ok()?),
            _of_total: Some(Arc::clone(&self.free).try_acquire_owned().ok()?),
        })
    }

    /// Waits in FIFO order. Without a user, only the total applies.
    pub async fn take(&self, user: Option<&Arc<str>>, units: u64) -> Permit {
        let up_to = |limit: u32| units.min(u64::from(limit)) as u32;
        // The semaphores are never closed.
        let of_share = match user {
            Some(user) => self
                .share_of(user)
                .acquire_many_owned(up_to(self.share))
                .await
                .ok(),
            None => None,
        };
        let of_total = Arc::clone(&self.free).acquire_many_owned(up_to(self.total)).await;
        Permit {
            _of_share: of_share,
            _of_total: of_total.ok(),
        }
    }

    fn share_of(&self, user: &Arc<str>) -> Arc<Semaphore> {
        let mut users = self.users.lock();
        if let Some(share) = users.get(user).and_then(Weak::upgrade) {
            return share;
        }
        users.retain(|_, share| share.strong_count() > 0);
        let share = Arc::new(Semaphore::new(self.share as usize));
        users.insert(Arc::clone(user), Arc::downgrade(&share));
        share
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfers_leave_connections_to_other_users_and_to_short_requests() {
        let shares = Shares::of_connections(32);
        let take_all = |user: &str| -> Vec<Permit> {
            let user: Arc<str> = user.into();
            std::iter::from_fn(|| shares.try_take_one(&user)).collect()
        };
        let held = ["ann", "bob", "eve"].map(take_all);
        assert_eq!(held.each_ref().map(Vec::len), [24, 6, 0]);
        drop(held);
        assert_eq!(take_all("eve").len(), 24);
        assert_eq!(shares.users.lock().len(), 1);
    }
}
