//! The replacements of libc's functions. Each has the safety contract of its original.
//!
//! They share a module, and so an object file, with [`install`]: the linker takes them all when that is used.

use std::cell::Cell;
use std::ffi::c_void;
use std::net::{SocketAddr, SocketAddrV4};
use std::slice;
use std::time::Duration;

use crate::address::{self, Role};
use crate::{Kernel, sys};

thread_local! {
    // Without a destructor, so that it is readable while a thread starts and ends.
    static KERNEL: Cell<Option<&'static dyn Kernel>> = const { Cell::new(None) };
}

/// Sets the calling thread's kernel. Use a new thread, because std seeds its hash maps once per thread.
#[inline(never)]
pub fn install(kernel: &'static dyn Kernel) {
    KERNEL.set(Some(kernel));
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, flags: u32) -> isize {
    // Libraries probe for this function with length 0 and an invalid pointer.
    let Some(kernel) = KERNEL.get().filter(|_| length > 0) else {
        // SAFETY: The arguments are the caller's.
        return unsafe { sys::getrandom(buffer, length, flags) };
    };
    // SAFETY: The caller lends `length` writable bytes, which are initialized first.
    let bytes = unsafe {
        buffer.write_bytes(0, length);
        slice::from_raw_parts_mut(buffer, length)
    };
    kernel.fill_random(bytes);
    length.cast_signed()
}

/// CPU clocks stay real. So do the coarse clocks, which jemalloc reads while it allocates.
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: i32, time: *mut sys::Timespec) -> i32 {
    let now = match (KERNEL.get(), clock) {
        (Some(kernel), sys::CLOCK_REALTIME) => kernel.wall(),
        (Some(kernel), sys::CLOCK_MONOTONIC | sys::CLOCK_BOOTTIME) => kernel.monotonic(),
        // SAFETY: The arguments are the caller's.
        _ => return unsafe { sys::clock_gettime(clock, time) },
    };
    let now = sys::Timespec {
        seconds: now.as_secs().cast_signed(),
        nanos: now.subsec_nanos().into(),
    };
    // SAFETY: The caller lends a writable timespec.
    unsafe { time.write(now) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn epoll_wait(epoll: i32, events: *mut c_void, capacity: i32, timeout: i32) -> i32 {
    let kernel = KERNEL.get();
    let real_timeout = if kernel.is_some() { 0 } else { timeout };
    // SAFETY: The buffer is the caller's.
    let found = unsafe { sys::epoll_wait(epoll, events, capacity, real_timeout) };
    match kernel {
        Some(kernel) if found == 0 && timeout != 0 => {
            kernel.idle(epoll, u64::try_from(timeout).ok().map(Duration::from_millis));
        }
        Some(kernel) if found >= 0 => kernel.busy(),
        _ => {}
    }
    found
}

#[unsafe(no_mangle)]
unsafe extern "C" fn socket(domain: i32, kind: i32, protocol: i32) -> i32 {
    let is_stream = kind & sys::SOCK_TYPE_MASK == sys::SOCK_STREAM;
    let (domain, protocol) = match (KERNEL.get(), u16::try_from(domain)) {
        (Some(_), Ok(sys::AF_INET)) if is_stream => (sys::AF_UNIX.into(), 0),
        (Some(_), Ok(sys::AF_INET | sys::AF_INET6)) => return sys::fail(sys::EAFNOSUPPORT),
        _ => (domain, protocol),
    };
    // SAFETY: The call takes no pointers.
    unsafe { sys::socket(domain, kind, protocol) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn bind(fd: i32, address: *const u8, length: u32) -> i32 {
    // SAFETY: The arguments are the caller's.
    unsafe {
        match read_address(address, length) {
            Some((_, address)) => address::bind(fd, Role::Listener, address),
            None => sys::bind(fd, address, length),
        }
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn connect(fd: i32, address: *const u8, length: u32) -> i32 {
    // SAFETY: The arguments are the caller's.
    let Some((kernel, to)) = (unsafe { read_address(address, length) }) else {
        // SAFETY: As above.
        return unsafe { sys::connect(fd, address, length) };
    };
    match kernel.route(to.into()) {
        Some(SocketAddr::V4(to)) => address::connect(fd, to),
        _ => sys::fail(sys::ECONNREFUSED),
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn accept4(fd: i32, address: *mut u8, length: *mut u32, flags: i32) -> i32 {
    // SAFETY: The buffer is the caller's, or that of `write_address`.
    unsafe { write_address(address, length, |to, size| sys::accept4(fd, to, size, flags)) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getsockname(fd: i32, address: *mut u8, length: *mut u32) -> i32 {
    // SAFETY: The buffer is the caller's, or that of `write_address`.
    unsafe { write_address(address, length, |to, size| sys::getsockname(fd, to, size)) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getpeername(fd: i32, address: *mut u8, length: *mut u32) -> i32 {
    // SAFETY: The buffer is the caller's, or that of `write_address`.
    unsafe { write_address(address, length, |to, size| sys::getpeername(fd, to, size)) }
}

/// Ignores TCP's options, which a Unix socket rejects.
#[unsafe(no_mangle)]
unsafe extern "C" fn setsockopt(fd: i32, level: i32, name: i32, value: *const c_void, length: u32) -> i32 {
    // SAFETY: The arguments are the caller's.
    let result = unsafe { sys::setsockopt(fd, level, name, value, length) };
    if KERNEL.get().is_some() && sys::failed_with(result, sys::EOPNOTSUPP) {
        return 0;
    }
    result
}

/// Reads an IPv4 address, if this thread is simulated. `address` must be null or have `length` readable bytes.
unsafe fn read_address(address: *const u8, length: u32) -> Option<(&'static dyn Kernel, SocketAddrV4)> {
    let kernel = KERNEL.get().filter(|_| !address.is_null())?;
    // SAFETY: The caller lends these bytes.
    let bytes = unsafe { slice::from_raw_parts(address, length as usize) };
    Some((kernel, address::parse_inet(bytes)?))
}

/// Translates the address that `call` writes. `address` must be null or have `*length` writable bytes.
unsafe fn write_address(
    address: *mut u8,
    length: *mut u32,
    call: impl FnOnce(*mut u8, *mut u32) -> i32,
) -> i32 {
    if KERNEL.get().is_none() || address.is_null() {
        return call(address, length);
    }
    let mut buffer = [0; sys::MAX_ADDRESS];
    let mut size = buffer.len() as u32;
    let result = call(buffer.as_mut_ptr(), &raw mut size);
    if result < 0 {
        return result;
    }
    let real = &buffer[..size as usize];
    let translated = address::to_inet(real);
    let bytes = translated.as_deref().unwrap_or(real);
    // SAFETY: At most `*length` bytes are written.
    unsafe {
        address.copy_from_nonoverlapping(bytes.as_ptr(), bytes.len().min(*length as usize));
        length.write(bytes.len() as u32);
    }
    result
}
