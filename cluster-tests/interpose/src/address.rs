//! Maps IPv4 addresses to the names of abstract Unix sockets, which deliver at once and have no timers.

use std::cell::Cell;
use std::net::{Ipv4Addr, SocketAddrV4};

use crate::sys;

const EPHEMERAL_PORTS: u16 = 1 << 15;

thread_local! {
    static PORTS_TAKEN: Cell<u16> = const { Cell::new(0) };
}

/// Clients have their own names, so that none takes the port of a listener that is restarting.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Role {
    Listener,
    Client,
}

/// Parses a `sockaddr_in`.
pub(crate) fn parse_inet(bytes: &[u8]) -> Option<SocketAddrV4> {
    let fields = bytes.strip_prefix(&sys::AF_INET.to_ne_bytes())?;
    let (port, rest) = fields.split_first_chunk()?;
    let ip = Ipv4Addr::from(*rest.first_chunk::<4>()?);
    Some(SocketAddrV4::new(ip, u16::from_be_bytes(*port)))
}

/// The `sockaddr_un` for an address. The thread id gives each simulation its own network.
fn to_unix(role: Role, address: SocketAddrV4) -> Vec<u8> {
    let name = format!("\0holdfast-{}-{role:?}-{address}", sys::gettid());
    [&sys::AF_UNIX.to_ne_bytes(), name.as_bytes()].concat()
}

/// The `sockaddr_in` that a `sockaddr_un` stands for, if any.
pub(crate) fn to_inet(bytes: &[u8]) -> Option<Vec<u8>> {
    let name = bytes.strip_prefix(&sys::AF_UNIX.to_ne_bytes())?;
    let name = str::from_utf8(name).ok()?.strip_prefix("\0holdfast-")?;
    let address: SocketAddrV4 = name.rsplit_once('-')?.1.parse().ok()?;
    let family = sys::AF_INET.to_ne_bytes();
    Some(
        [
            &family[..],
            &address.port().to_be_bytes(),
            &address.ip().octets(),
            &[0; 8],
        ]
        .concat(),
    )
}

/// Binds a Unix socket. Port 0 takes the next free port.
pub(crate) fn bind(fd: i32, role: Role, mut address: SocketAddrV4) -> i32 {
    if address.port() != 0 {
        let name = to_unix(role, address);
        // SAFETY: The pointer and the length describe `name`.
        return unsafe { sys::bind(fd, name.as_ptr(), name.len() as u32) };
    }
    for _ in 0..EPHEMERAL_PORTS {
        let taken = PORTS_TAKEN.get();
        PORTS_TAKEN.set((taken + 1) % EPHEMERAL_PORTS);
        address.set_port(u16::MAX - taken);
        let result = bind(fd, role, address);
        if !sys::failed_with(result, sys::EADDRINUSE) {
            return result;
        }
    }
    sys::fail(sys::EADDRINUSE)
}

/// Connects a Unix socket to the listener on `to`, or else to the wildcard listener on its port.
pub(crate) fn connect(fd: i32, to: SocketAddrV4) -> i32 {
    // The listener needs a peer address. This fails harmlessly if the socket is already bound.
    bind(fd, Role::Client, SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0));
    for ip in [*to.ip(), Ipv4Addr::UNSPECIFIED] {
        let name = to_unix(Role::Listener, SocketAddrV4::new(ip, to.port()));
        // SAFETY: The pointer and the length describe `name`.
        let result = unsafe { sys::connect(fd, name.as_ptr(), name.len() as u32) };
        if !sys::failed_with(result, sys::ECONNREFUSED) {
            return result;
        }
    }
    sys::fail(sys::ECONNREFUSED)
}
