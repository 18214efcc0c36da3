//! Panic reporting. A panic ends its request or task and is always logged.

use std::backtrace::Backtrace;
use std::panic::{self, PanicHookInfo};
use std::sync::atomic::{AtomicBool, Ordering};

use node_common::names;

static HAS_PANICKED: AtomicBool = AtomicBool::new(false);

/// Whether a task has panicked since [`report_panics`] was called.
pub fn has_panicked() -> bool {
    HAS_PANICKED.load(Ordering::Relaxed)
}

/// Has every panic of the process logged with its stack, and counted.
pub fn report_panics() {
    panic::set_hook(Box::new(report));
}

fn report(info: &PanicHookInfo<'_>) {
    let message = info
        .payload()
        .downcast_ref::<&str>()
        .copied()
        .or_else(|| info.payload().downcast_ref::<String>().map(String::as_str))
        .unwrap_or("no message");
    HAS_PANICKED.store(true, Ordering::Relaxed);
    let place = info.location().map(ToString::to_string);
    metrics::counter!(names::SERVICE_CRASHES).increment(1);
    tracing::error!(
        place,
        thread = std::thread::current().name(),
        backtrace = %Backtrace::force_capture(),
        "panic: {message}"
    );
}
