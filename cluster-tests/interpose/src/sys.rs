//! Declarations of glibc, and access to the functions that this crate hides.

use std::ffi::{c_char, c_void};
use std::sync::atomic::{AtomicPtr, Ordering};

pub(crate) const AF_UNIX: u16 = 1;
pub(crate) const AF_INET: u16 = 2;
pub(crate) const AF_INET6: u16 = 10;
pub(crate) const SOCK_STREAM: i32 = 1;
pub(crate) const SOCK_TYPE_MASK: i32 = 0xf;
pub(crate) const CLOCK_REALTIME: i32 = 0;
pub(crate) const CLOCK_MONOTONIC: i32 = 1;
pub(crate) const CLOCK_BOOTTIME: i32 = 7;
pub(crate) const POLLIN: i16 = 1;
pub(crate) const EOPNOTSUPP: i32 = 95;
pub(crate) const EAFNOSUPPORT: i32 = 97;
pub(crate) const EADDRINUSE: i32 = 98;
pub(crate) const ECONNREFUSED: i32 = 111;
/// The size of `sockaddr_storage`.
pub(crate) const MAX_ADDRESS: usize = 128;
const RTLD_NEXT: *mut c_void = std::ptr::without_provenance_mut(usize::MAX);

#[repr(C)]
pub(crate) struct Timespec {
    pub(crate) seconds: i64,
    pub(crate) nanos: i64,
}

#[repr(C)]
pub(crate) struct PollFd {
    pub(crate) fd: i32,
    pub(crate) events: i16,
    pub(crate) revents: i16,
}

unsafe extern "C" {
    pub(crate) fn poll(entries: *mut PollFd, count: usize, timeout: i32) -> i32;
    pub(crate) safe fn gettid() -> i32;
    fn dlsym(handle: *mut c_void, name: *const c_char) -> *mut c_void;
    safe fn __errno_location() -> *mut i32;
}

/// Sets errno and returns -1.
pub(crate) fn fail(errno: i32) -> i32 {
    // SAFETY: The location is valid as long as the thread lives.
    unsafe { __errno_location().write(errno) };
    -1
}

/// Whether the call that has just returned `result` failed with `errno`.
pub(crate) fn failed_with(result: i32, errno: i32) -> bool {
    result < 0 && std::io::Error::last_os_error().raw_os_error() == Some(errno)
}

/// Declares functions that call libc's function of the same name.
macro_rules! originals {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        pub(crate) unsafe fn $name($($argument: $type),*) -> $result {
            type Function = unsafe extern "C" fn($($type),*) -> $result;
            static CACHE: AtomicPtr<c_void> = AtomicPtr::new(std::ptr::null_mut());
            let mut address = CACHE.load(Ordering::Relaxed);
            if address.is_null() {
                // SAFETY: The name ends with NUL.
                address = unsafe { dlsym(RTLD_NEXT, concat!(stringify!($name), "\0").as_ptr().cast()) };
                assert!(!address.is_null(), "glibc must be linked dynamically");
                CACHE.store(address, Ordering::Relaxed);
            }
            // SAFETY: The signature is libc's, and the caller keeps the function's contract.
            unsafe { std::mem::transmute::<*mut c_void, Function>(address)($($argument),*) }
        }
    )*};
}

originals! {
    fn getrandom(buffer: *mut u8, length: usize, flags: u32) -> isize;
    fn clock_gettime(clock: i32, time: *mut Timespec) -> i32;
    fn epoll_wait(epoll: i32, events: *mut c_void, capacity: i32, timeout: i32) -> i32;
    fn socket(domain: i32, kind: i32, protocol: i32) -> i32;
    fn bind(fd: i32, address: *const u8, length: u32) -> i32;
    fn connect(fd: i32, address: *const u8, length: u32) -> i32;
    fn accept4(fd: i32, address: *mut u8, length: *mut u32, flags: i32) -> i32;
    fn getsockname(fd: i32, address: *mut u8, length: *mut u32) -> i32;
    fn getpeername(fd: i32, address: *mut u8, length: *mut u32) -> i32;
    fn setsockopt(fd: i32, level: i32, name: i32, value: *const c_void, length: u32) -> i32;
}
