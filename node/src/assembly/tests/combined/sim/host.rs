//! The runtime of one process, simulated or real.

use std::rc::Rc;

use tokio::runtime::{Builder, EnterGuard, Handle, Runtime};
use tokio::task::JoinHandle;

use super::scheduler::{Process, Switched};
use super::{ACTIVE, active};

/// Dropping it kills its tasks and, in a simulation, the runtimes that they have started.
pub(crate) struct Host {
    handle: Handle,
    kind: Kind,
}

enum Kind {
    Real(Runtime),
    Simulated { process: Rc<Process>, id: u64 },
}

pub(crate) struct Entered<'a> {
    _runtime: EnterGuard<'a>,
    _process: Option<Switched>,
}

impl Host {
    pub(crate) fn new(name: &str) -> Self {
        Self::with_thread_start(name, || {})
    }

    /// Each thread of a real host calls `prepare` first.
    pub(crate) fn with_thread_start(name: &str, prepare: impl Fn() + Send + Sync + 'static) -> Self {
        if let Some(scheduler) = ACTIVE.get() {
            let process = scheduler.start_process(name);
            let (id, handle) = scheduler.add_runtime(Rc::clone(&process));
            let kind = Kind::Simulated { process, id };
            return Self { handle, kind };
        }
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .on_thread_start(prepare)
            .enable_all()
            .build()
            .unwrap();
        Self {
            handle: runtime.handle().clone(),
            kind: Kind::Real(runtime),
        }
    }

    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.handle.spawn(task)
    }

    /// All hosts run meanwhile.
    pub(crate) fn block_on<F: Future>(&self, future: F) -> F::Output {
        match &self.kind {
            Kind::Real(runtime) => runtime.block_on(future),
            Kind::Simulated { id, .. } => active().drive_on(*id, future),
        }
    }

    pub(crate) fn enter(&self) -> Entered<'_> {
        Entered {
            _runtime: self.handle.enter(),
            _process: match &self.kind {
                Kind::Real(_) => None,
                Kind::Simulated { process, .. } => Some(active().switch_to(process)),
            },
        }
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if let Kind::Simulated { process, .. } = &self.kind {
            active().kill(process);
        }
    }
}
