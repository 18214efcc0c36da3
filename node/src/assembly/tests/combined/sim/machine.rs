//! Answers the calls that the product makes to libc and to `raft_time::host`.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs::File;
use std::net::SocketAddr;
use std::os::fd::{BorrowedFd, RawFd};
use std::pin::Pin;
use std::time::{Duration, SystemTime};

use cluster_tests_interpose::Kernel;
use raft_time::host::{Access, Cost, DiskSpace, Simulator, Work};
use tokio::runtime::Handle;

use super::scheduler::Scheduler;

/// 1 January 2040, in milliseconds.
pub(super) const WALL_START: u64 = 2_208_988_800_000;
/// Beyond any real uptime, because std gives the kernel absolute deadlines when it waits for a real thread.
const MONOTONIC_START: Duration = Duration::from_hours(10 * 365 * 24);
const EMPTY_DISK: DiskSpace = DiskSpace {
    id: 1,
    total: 1 << 40,
    free: 1 << 40,
};

type Measure = fn(BorrowedFd<'_>) -> Option<DiskSpace>;
type Admit = fn(BorrowedFd<'_>, Access) -> Result<(), i32>;

thread_local! {
    static DISKS: Cell<Option<(Measure, Admit)>> = const { Cell::new(None) };
    static COSTS: RefCell<BTreeMap<Cost, u64>> = const { RefCell::new(BTreeMap::new()) };
}

/// How often the hosts of this simulation have done such work.
pub(crate) fn total(cost: Cost) -> u64 {
    COSTS.with_borrow(|costs| costs.get(&cost).copied().unwrap_or(0))
}

/// Replaces the default disk, which never fills up or fails.
pub(crate) fn set_disks(space: Measure, access: Admit) {
    DISKS.set(Some((space, access)));
}

impl Kernel for Scheduler {
    fn fill_random(&self, bytes: &mut [u8]) {
        self.current().rng.borrow_mut().fill(bytes);
    }

    fn monotonic(&self) -> Duration {
        MONOTONIC_START + Duration::from_millis(self.read_clock())
    }

    fn wall(&self) -> Duration {
        let now = WALL_START + self.read_clock();
        Duration::from_millis(now.saturating_add_signed(self.clock_offset.get()))
    }

    fn idle(&self, epoll: RawFd, timeout: Option<Duration>) {
        self.park(epoll, timeout);
    }

    fn busy(&self) {
        self.count_turn();
    }

    fn route(&self, to: SocketAddr) -> Option<SocketAddr> {
        self.network.route(&self.current().name, to)
    }
}

impl Simulator for Scheduler {
    fn start_runtime(&self) -> (u64, Handle) {
        self.add_runtime(self.current())
    }

    fn stop_runtime(&self, id: u64) {
        self.remove_runtime(id);
    }

    fn block_on(&self, id: u64, future: Pin<&mut (dyn Future<Output = ()> + '_)>) {
        self.drive_on(id, future);
    }

    fn defer(&self, pool: &str, work: Work) {
        self.add_deferred(pool, work);
    }

    fn delay(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let choice = self.rng.borrow_mut().u8(..16);
        Box::pin(async move {
            match choice {
                0 => tokio::time::sleep(Duration::from_millis(1)).await,
                1..4 => tokio::task::yield_now().await,
                _ => {}
            }
        })
    }

    fn is_cached(&self) -> bool {
        self.rng.borrow_mut().u8(..8) > 0
    }

    fn space(&self, file: BorrowedFd<'_>) -> Option<DiskSpace> {
        DISKS.get().map_or(Some(EMPTY_DISK), |(space, _)| space(file))
    }

    fn disk(&self, file: BorrowedFd<'_>, access: Access) -> Result<(), i32> {
        if matches!(access, Access::Written | Access::Sync) {
            // The kernel has stamped the real time. A descriptor that only names a path cannot be stamped.
            let _ = File::from(file.try_clone_to_owned().unwrap()).set_modified(SystemTime::now());
        }
        DISKS.get().map_or(Ok(()), |(_, admit)| admit(file, access))
    }

    fn count(&self, cost: Cost) {
        COSTS.with_borrow_mut(|costs| *costs.entry(cost).or_default() += 1);
    }
}
