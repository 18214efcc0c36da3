//! Runs a third-party load balancer with the configuration that Holdfast ships for it.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use cluster_tests_kit::process::signal;
use tempfile::TempDir;
use tokio::net::TcpStream;

use crate::port::Port;
use crate::{tools, wait};

/// How long it may take to listen.
const PATIENCE: Duration = Duration::from_secs(30);
/// Port 9000 of the three nodes, as the shipped configurations name them.
const NODES: [&str; 3] = ["10.0.0.11:9000", "10.0.0.12:9000", "10.0.0.13:9000"];

/// A balancer in front of three nodes; ends when it is dropped.
#[derive(Debug)]
pub struct Balancer {
    process: Child,
    port: Port,
    _folder: TempDir,
}

/// Which one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// nginx, which looks at nobody's health.
    Nginx,
    /// HAProxy, which does.
    Haproxy,
}

impl Balancer {
    /// Starts one, or gives `None` after reporting that `test` is skipped for want of it.
    pub async fn start(kind: Kind, test: &str, nodes: [SocketAddr; 3]) -> Option<Self> {
        let (program, file) = match kind {
            Kind::Nginx => ("nginx", "nginx.conf"),
            Kind::Haproxy => ("haproxy", "haproxy.cfg"),
        };
        let program = tools::find_or_skip(test, program)?;
        let folder = TempDir::new().expect("a folder");
        let port = Port::reserve();
        let shipped = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../deploy/three-nodes")
            .join(file);
        let mut text = fs::read_to_string(shipped).expect("the shipped configuration");
        // Only where it runs is changed, never how it works.
        let mut replace = |from: &str, to: &str| {
            assert_eq!(text.matches(from).count(), 1, "{from:?} in\n{text}");
            text = text.replace(from, to);
        };
        for (from, to) in NODES.iter().zip(nodes) {
            replace(from, &to.to_string());
        }
        match kind {
            Kind::Nginx => {
                replace("user www-data;\n", "daemon off;\n");
                replace("/run/nginx.pid", &format!("{}/pid", folder.path().display()));
                replace("listen 9000;", &format!("listen {};", port.address()));
            }
            Kind::Haproxy => replace("bind :9000", &format!("bind {}", port.address())),
        }
        let path = folder.path().join(file);
        fs::write(&path, text).expect("a configuration");
        let mut command = Command::new(program);
        match kind {
            Kind::Nginx => command
                .arg("-e")
                .arg(folder.path().join("log"))
                .arg("-c")
                .arg(&path),
            Kind::Haproxy => command.arg("-db").arg("-f").arg(&path),
        };
        let process = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn()
            .expect("a balancer");
        let balancer = Self {
            process,
            port,
            _folder: folder,
        };
        wait::until("the balancer", PATIENCE, || async {
            let connected = TcpStream::connect(balancer.address()).await;
            connected.map(drop).map_err(|error| error.to_string())
        })
        .await;
        Some(balancer)
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.port.address()
    }
}

impl Drop for Balancer {
    fn drop(&mut self) {
        // SIGTERM: nginx is several processes, and its master ends the others.
        let _ = signal(self.process.id(), "TERM");
        let _ = self.process.wait();
    }
}
