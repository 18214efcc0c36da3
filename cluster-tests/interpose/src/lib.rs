//! Replaces libc's randomness, clocks and TCP on the thread of a simulation. For 64-bit Linux with glibc.
//!
//! An executable that links this crate defines functions of libc itself, so std and all libraries call these. They
//! forward to libc on every thread that has not called [`install`]. Raw system calls are not affected.
//!
//! Only tests may link this crate, because it makes keys predictable.

mod address;
mod symbols;
mod sys;

use std::io;
use std::net::SocketAddr;
use std::os::fd::RawFd;
use std::time::Duration;

pub use symbols::install;

/// Answers the calls of one thread. A panic in a method aborts the process.
pub trait Kernel {
    /// Answers `getrandom`.
    fn fill_random(&self, bytes: &mut [u8]);
    /// The time since boot.
    fn monotonic(&self) -> Duration;
    /// The time since 1970.
    fn wall(&self) -> Duration;
    /// `epoll_wait` found no event and would block. It returns 0 after this call.
    fn idle(&self, epoll: RawFd, timeout: Option<Duration>);
    /// `epoll_wait` found events, or its timeout was 0.
    fn busy(&self);
    /// The listener that receives a connection to `to`. `None` refuses the connection.
    fn route(&self, to: SocketAddr) -> Option<SocketAddr>;
}

/// Whether each epoll instance has events. Neither waits nor consumes them.
#[must_use]
pub fn ready(epolls: &[RawFd]) -> Vec<bool> {
    let entry = |&fd| sys::PollFd {
        fd,
        events: sys::POLLIN,
        revents: 0,
    };
    let mut entries: Vec<_> = epolls.iter().map(entry).collect();
    // SAFETY: The pointer and the length describe `entries`.
    while unsafe { sys::poll(entries.as_mut_ptr(), entries.len(), 0) } < 0 {
        let error = io::Error::last_os_error();
        assert_eq!(error.kind(), io::ErrorKind::Interrupted, "poll failed: {error}");
    }
    entries
        .iter()
        .map(|entry| entry.revents & sys::POLLIN != 0)
        .collect()
}
