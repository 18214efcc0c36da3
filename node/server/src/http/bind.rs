//! Binding listen addresses.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};

use node_config::{ListenAddr, ListenHost};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;

/// The listen backlog, sized for all clients reconnecting after a restart. The kernel caps it at
/// `net.core.somaxconn`.
const BACKLOG: i32 = 4096;

/// A bound socket that is not being served yet.
#[derive(Debug)]
pub struct Listener {
    pub(crate) socket: TcpListener,
    address: SocketAddr,
}

/// An error binding a listen address.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}: {}", reason(source))]
pub struct BindError {
    address: ListenAddr,
    source: io::Error,
}

fn reason(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::AddrInUse => "the address is already in use".to_owned(),
        io::ErrorKind::PermissionDenied => "permission denied for this port".to_owned(),
        _ => error.to_string(),
    }
}

impl Listener {
    /// The bound address, with the assigned port if port 0 was requested.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

/// Binds the address. Connections queue in the kernel until a server accepts them.
///
/// # Errors
/// The address cannot be bound. Must be called within a tokio runtime.
pub fn bind(address: &ListenAddr) -> Result<Listener, BindError> {
    let taken = take(address).and_then(|(socket, address)| {
        let socket = TcpListener::from_std(socket)?;
        Ok(Listener { socket, address })
    });
    taken.map_err(|source| BindError {
        address: address.clone(),
        source,
    })
}

/// Binds and releases the address, to check that it is available.
///
/// # Errors
/// The address cannot be bound.
pub fn try_bind(address: &ListenAddr) -> Result<(), BindError> {
    take(address).map(drop).map_err(|source| BindError {
        address: address.clone(),
        source,
    })
}

fn take(address: &ListenAddr) -> io::Result<(std::net::TcpListener, SocketAddr)> {
    first_that_works(&candidates(address)?)
}

/// Resolves the address to socket addresses, in order of preference.
fn candidates(address: &ListenAddr) -> io::Result<Vec<SocketAddr>> {
    Ok(match &address.host {
        // An IPv6 socket also accepts IPv4. Without IPv6, the IPv4 wildcard covers every interface.
        ListenHost::Any => {
            vec![
                (Ipv6Addr::UNSPECIFIED, address.port).into(),
                (Ipv4Addr::UNSPECIFIED, address.port).into(),
            ]
        }
        ListenHost::Ip(ip) => vec![SocketAddr::new(*ip, address.port)],
        ListenHost::Name(name) => (name.as_str(), address.port).to_socket_addrs()?.collect(),
    })
}

fn first_that_works(candidates: &[SocketAddr]) -> io::Result<(std::net::TcpListener, SocketAddr)> {
    let mut failure = io::Error::new(
        io::ErrorKind::AddrNotAvailable,
        "the host name resolves to no address",
    );
    for address in candidates {
        match listen(*address) {
            Ok(listener) => return Ok(listener),
            // Falling back to a narrower address would hide that the port is in use.
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

fn listen(address: SocketAddr) -> io::Result<(std::net::TcpListener, SocketAddr)> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    // Lets a restarted process bind the port while old connections are in TIME_WAIT.
    socket.set_reuse_address(true)?;
    if address.ip() == Ipv6Addr::UNSPECIFIED {
        socket.set_only_v6(false)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    let socket = std::net::TcpListener::from(socket);
    let address = socket.local_addr()?;
    Ok((socket, address))
}
