//! Puts a mesh between nodes that all know each other by the same addresses.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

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
        let (client, remote) = listener.accept().await.expect("a connection");
        while connections.try_join_next().is_some() {}
        // A connection that is already closed has no such option.
        let _ = client.set_nodelay(true);
        // The kernel's table can skip a row while it changes.
        let Some(socket) = (0..3).find_map(|_| socket_of(remote, local)) else {
            continue;
        };
        let processes = processes.lock().unwrap().clone();
        let from = processes
            .into_iter()
            .find(|(node, id)| *node != to && open_files(*id).any(|file| file == socket));
        let link = from.map_or(&direct, |(from, _)| mesh.link(from, to));
        connections.spawn(connection::serve(client, Arc::clone(&link.state)));
    }
}

/// The connecting end, as `/proc` names it.
fn socket_of(from: SocketAddr, to: SocketAddr) -> Option<PathBuf> {
    let ends = format!(":{:04X} 0100007F:{:04X} ", from.port(), to.port());
    let table = fs::read_to_string("/proc/net/tcp").ok()?;
    let inode = table
        .lines()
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
