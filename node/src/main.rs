//! The `holdfast` binary.

use std::process::ExitCode;

/// jemalloc returns freed memory to the system and does not fragment under many small buffers, which keeps a node with
/// a million objects within its memory budget.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    node::cli::run()
}
