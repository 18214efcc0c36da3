//! Puts a mesh between nodes that all know each other by the same addresses.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use futures_util::FutureExt;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::{Link, Mesh, connection};

/// The process id of each node.
pub(crate) type Processes = Arc<Mutex<BTreeMap<usize, u32>>>;

/// Listens at each node's advertised address, and picks the link by the process that has connected.
#[derive(Debug)]
pub struct Router {
    mesh: Arc<Mesh>,
    processes: Processes,
    _listeners: JoinSet<()>,
}

impl Router {
    /// Node `i` is known as `advertised[i]`, and listens at `targets[i]`. If `advertised` is empty, only the links lead to
    /// the nodes.
    pub async fn open(advertised: &[SocketAddr], targets: &[SocketAddr]) -> Self {
        let mesh = Arc::new(Mesh::open(targets).await);
        let processes = Processes::default();
        let mut listeners = JoinSet::new();
        for (to, address) in advertised.iter().enumerate() {
            let listener = TcpListener::bind(address).await.expect("a free port");
            let direct = Link::open(targets[to]).await;
            listeners.spawn(route(
                listener,
                to,
                direct,
                Arc::clone(&mesh),
                Arc::clone(&processes),
            ));
        }
        Self {
            mesh,
            processes,
            _listeners: listeners,
        }
    }

    /// Registers a node's process. Connections of other processes meet no faults.
    pub fn set_process(&self, node: usize, process_id: u32) {
        self.processes.lock().unwrap().insert(node, process_id);
    }

    /// The process table, for a node that registers itself at each start.
    pub(crate) fn processes(&self) -> Processes {
        Arc::clone(&self.processes)
    }

    /// The links.
    pub fn mesh(&self) -> &Mesh {
        &self.mesh
    }
}

async fn route(listener: TcpListener, to: usize, direct: Link, mesh: Arc<Mesh>, processes: Processes) {
    let local = listener.local_addr().expect("its address");
    let mut connections = JoinSet::new();
    loop {
        // Reading `/proc` is slow, so a burst of connections shares one reading, off the threads that carry the links.
        let mut accepted = vec![listener.accept().await.expect("a connection")];
        while let Some(next) = listener.accept().now_or_never() {
            accepted.push(next.expect("a connection"));
        }
        while connections.try_join_next().is_some() {}
        let remotes: Vec<_> = accepted.iter().map(|(_, remote)| *remote).collect();
        let processes = Arc::clone(&processes);
        let lookup = tokio::task::spawn_blocking(move || (sockets_of(&remotes, local), owners(&processes)));
        let Ok((sockets, owners)) = lookup.await else {
            return;
        };
        for (client, remote) in accepted {
            // A connection that is already closed has no such option.
            let _ = client.set_nodelay(true);
            let Some(socket) = sockets.get(&remote) else {
                continue;
            };
            let from = owners.get(socket).filter(|from| **from != to);
            let link = from.map_or(&direct, |from| mesh.link(*from, to));
            connections.spawn(connection::serve(client, Arc::clone(&link.state)));
        }
    }
}

/// The node that has each open file.
fn owners(processes: &Processes) -> BTreeMap<PathBuf, usize> {
    let processes = processes.lock().unwrap().clone();
    processes
        .into_iter()
        .flat_map(|(node, id)| open_files(id).map(move |file| (file, node)))
        .collect()
}

/// The connecting ends, as `/proc` names them.
fn sockets_of(remotes: &[SocketAddr], to: SocketAddr) -> BTreeMap<SocketAddr, PathBuf> {
    let mut sockets = BTreeMap::new();
    // The kernel's table can skip a row while it changes.
    for _ in 0..3 {
        let table = fs::read_to_string("/proc/net/tcp").unwrap_or_default();
        let port = format!(" 0100007F:{:04X} ", to.port());
        let rows: Vec<_> = table.lines().filter(|row| row.contains(&port)).collect();
        sockets.extend(
            remotes
                .iter()
                .filter_map(|from| Some((*from, socket_of(&rows, *from, to)?))),
        );
        if sockets.len() == remotes.len() {
            break;
        }
    }
    sockets
}

fn socket_of(rows: &[&str], from: SocketAddr, to: SocketAddr) -> Option<PathBuf> {
    let ends = format!(":{:04X} 0100007F:{:04X} ", from.port(), to.port());
    let inode = rows
        .iter()
        .find(|row| row.contains(&ends))?
        .split_whitespace()
        .nth(9)?;
    Some(format!("socket:[{inode}]").into())
}

fn open_files(process_id: u32) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(format!("/proc/{process_id}/fd"))
        .into_iter()
        .flatten()
        .flatten();
    entries.filter_map(|entry| fs::read_link(entry.path()).ok())
}
