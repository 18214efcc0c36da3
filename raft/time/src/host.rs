//! The threads, runtimes and disks of a node's host, which a [`Simulator`] can replace.
//!
//! A simulation runs all nodes on one thread. Release builds never have a simulator.

use std::cell::Cell;
use std::io;
use std::os::fd::BorrowedFd;
use std::path::PathBuf;
use std::pin::{Pin, pin};
use std::time::Duration;

use tokio::runtime::{Builder, Handle};
use tokio::task::JoinHandle;

thread_local! {
    static SIMULATOR: Cell<Option<&'static dyn Simulator>> = const { Cell::new(None) };
}

/// A job of a thread pool.
pub type Work = Box<dyn FnOnce() + Send>;

/// Schedules the work of simulated hosts and models their disks. Every method may be re-entered.
pub trait Simulator {
    /// Starts a further runtime of the current host, which dies with it. Returns its id and handle.
    fn start_runtime(&self) -> (u64, Handle);
    /// Drops the tasks of a runtime. Ignores an unknown id.
    fn stop_runtime(&self, id: u64);
    /// Runs all hosts until `future`, which is polled in the context of the runtime `id`, completes.
    fn block_on(&self, id: u64, future: Pin<&mut (dyn Future<Output = ()> + '_)>);
    /// Runs `work` later on this thread, never inside this call, and in order per host and pool.
    fn defer(&self, pool: &str, work: Work);
    /// Awaited before blocking work.
    fn delay(&self) -> Pin<Box<dyn Future<Output = ()> + Send>>;
    /// Whether a metadata query finds its rows in memory.
    fn is_cached(&self) -> bool;
    /// The disk that holds `file`, or `None` to measure the real one.
    fn space(&self, file: BorrowedFd<'_>) -> Option<DiskSpace>;
    /// Observes an access to `file`, and may fail it with an errno.
    fn disk(&self, file: BorrowedFd<'_>, access: Access) -> Result<(), i32>;
    /// Observes one unit of work.
    fn count(&self, _cost: Cost) {}
}

/// A unit of work that has no metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cost {
    /// A read of one row from RocksDB.
    Lookup,
    /// A seek or step of a RocksDB iterator.
    CursorStep,
    /// A sync of a backend's file or directory.
    DiskSync,
    /// A synced write that tests a disk.
    DiskProbe,
}

/// The capacity of a simulated disk.
#[derive(Clone, Copy, Debug)]
pub struct DiskSpace {
    /// The file system id.
    pub id: u64,
    /// Its size in bytes.
    pub total: u64,
    /// Its free bytes.
    pub free: u64,
}

/// An access to a file.
#[derive(Clone, Copy, Debug)]
pub enum Access {
    /// Before a read.
    Read,
    /// Before this many bytes are preallocated.
    Allocate(u64),
    /// Before a change that appends this many bytes. 0 for preallocated bytes, an overwrite or a hole.
    Write(u64),
    /// After a change, which has set the modification time from the real clock.
    Written,
    /// Before an fsync.
    Sync,
}

/// Sets the calling thread's simulator.
pub fn install(simulator: &'static dyn Simulator) {
    SIMULATOR.set(Some(simulator));
}

/// The calling thread's simulator.
#[inline]
#[must_use]
pub fn simulator() -> Option<&'static dyn Simulator> {
    if cfg!(debug_assertions) {
        SIMULATOR.get()
    } else {
        None
    }
}

/// Reports work to the simulator. Compiles to nothing in a release build.
#[inline]
pub fn count(cost: Cost) {
    if let Some(simulator) = simulator() {
        simulator.count(cost);
    }
}

/// Replaces [`tokio::task::spawn_blocking`]. `work` must not wait for a task, which would deadlock a simulation.
pub fn spawn_blocking<F, T>(work: F) -> JoinHandle<T>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    spawn_blocking_on(&Handle::current(), work)
}

/// [`spawn_blocking`] on the given runtime.
pub fn spawn_blocking_on<F, T>(runtime: &Handle, work: F) -> JoinHandle<T>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    let Some(simulator) = simulator() else {
        return runtime.spawn_blocking(work);
    };
    let _context = runtime.enter();
    let delay = simulator.delay();
    runtime.spawn(async move {
        delay.await;
        work()
    })
}

/// Replaces `tokio::fs`: runs a function of `std::fs` as blocking work.
pub async fn fs<T: Send + 'static>(
    call: fn(PathBuf) -> io::Result<T>,
    path: impl Into<PathBuf>,
) -> io::Result<T> {
    let path = path.into();
    spawn_blocking(move || call(path)).await?
}

/// A tokio runtime, or one that the simulator owns. Dropping it drops its tasks.
#[derive(Debug)]
pub struct Runtime {
    real: Option<tokio::runtime::Runtime>,
    /// The simulator's id, if it is not real.
    id: Option<u64>,
    handle: Handle,
}

impl Runtime {
    /// See [`Builder::build`]. A simulator ignores `builder`.
    pub fn build(builder: &mut Builder) -> io::Result<Self> {
        if let Some((id, handle)) = simulator().map(Simulator::start_runtime) {
            let real = None;
            let id = Some(id);
            return Ok(Self { real, id, handle });
        }
        let runtime = builder.build()?;
        let handle = runtime.handle().clone();
        let real = Some(runtime);
        let id = None;
        Ok(Self { real, id, handle })
    }

    /// The handle that spawns tasks on this runtime.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Runs `future` to completion.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        if let Some(real) = &self.real {
            return real.block_on(future);
        }
        let mut output = None;
        if let Some((simulator, id)) = simulator().zip(self.id) {
            let future = Box::pin(future);
            simulator.block_on(id, pin!(async { output = Some(future.await) }));
        }
        output.unwrap_or_else(|| unreachable!("a simulated runtime runs only on its simulator's thread"))
    }

    /// Drops the tasks, and waits at most `limit` for blocking work.
    pub fn shutdown_timeout(mut self, limit: Duration) {
        if let Some(real) = self.real.take() {
            real.shutdown_timeout(limit);
        }
    }
}

impl Drop for Runtime {
    fn drop(&mut self) {
        if let Some((simulator, id)) = simulator().zip(self.id) {
            simulator.stop_runtime(id);
        }
    }
}

#[cfg(test)]
#[cfg(debug_assertions)]
mod tests {
    use std::cell::RefCell;
    use std::thread;

    use super::*;

    #[derive(Default)]
    struct OneRuntime(RefCell<Option<tokio::runtime::Runtime>>);

    impl Simulator for OneRuntime {
        fn start_runtime(&self) -> (u64, Handle) {
            let runtime = Builder::new_current_thread().enable_time().build().unwrap();
            (0, self.0.borrow_mut().insert(runtime).handle().clone())
        }

        fn stop_runtime(&self, _: u64) {
            self.0.take();
        }

        fn block_on(&self, _: u64, future: Pin<&mut (dyn Future<Output = ()> + '_)>) {
            self.0.borrow().as_ref().unwrap().block_on(future);
        }

        fn defer(&self, _: &str, _: Work) {}

        fn delay(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
            Box::pin(tokio::time::sleep(Duration::ZERO))
        }

        fn is_cached(&self) -> bool {
            true
        }

        fn space(&self, _: BorrowedFd<'_>) -> Option<DiskSpace> {
            None
        }

        fn disk(&self, _: BorrowedFd<'_>, _: Access) -> Result<(), i32> {
            Ok(())
        }
    }

    fn blocking_thread() -> thread::ThreadId {
        let runtime = Runtime::build(&mut Builder::new_current_thread()).unwrap();
        let work = spawn_blocking_on(runtime.handle(), || thread::current().id());
        runtime.block_on(work).unwrap()
    }

    #[tokio::test]
    async fn file_calls_return_their_results() {
        let reads = tokio::spawn(async {
            let root = PathBuf::from("/");
            assert!(fs(std::fs::exists, root.as_path()).await.unwrap());
            fs(std::fs::read_to_string, &root).await.unwrap_err().kind()
        });
        assert_eq!(reads.await.unwrap(), io::ErrorKind::IsADirectory);
    }

    #[test]
    fn blocking_work_has_its_own_thread() {
        assert_ne!(blocking_thread(), thread::current().id());
    }

    #[test]
    fn a_simulator_keeps_blocking_work_on_its_thread() {
        let simulator: &OneRuntime = Box::leak(Box::default());
        install(simulator);
        assert_eq!(blocking_thread(), thread::current().id());
        assert!(simulator.0.borrow().is_none(), "the runtime was not stopped");
    }
}
