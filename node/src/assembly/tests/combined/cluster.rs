//! Three nodes with node disks, and the placement and backup settings of `holdfast init`.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU16, Ordering};

use serde_json::{Value, json};

use super::node::Waiting;
use super::world::World;

/// The bit of a seed that selects three nodes.
pub(super) const THREE_NODES: u64 = 16;

/// A world uses as many as it has addresses.
pub(super) const NAMES: [&str; 5] = ["node", "second", "third", "fourth", "fifth"];

/// A port below the ephemeral range, on a loopback address that only this process uses.
pub(super) fn new_address() -> SocketAddr {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    // Simulated addresses are private to the process anyway, and must be the same in a replay.
    let process = if super::sim::is_active() {
        1
    } else {
        std::process::id()
    };
    let [_, high, middle, low] = process.to_be_bytes();
    let port = 20_000 + NEXT.fetch_add(1, Ordering::Relaxed) % 10_000;
    (Ipv4Addr::new(127, 64 | high, middle, low), port).into()
}

impl World {
    pub(super) fn is_cluster(&self) -> bool {
        !self.addresses.is_empty()
    }

    pub(super) fn configure_cluster(&mut self) {
        let pki = |words: &str| {
            crate::cli::captured::run(&format!(
                "holdfast pki {words} --dir {}",
                self.path("pki").display()
            ))
            .unwrap()
        };
        pki("init --cluster holdfast");
        let names = &NAMES[..self.addresses.len()];
        for name in names {
            pki(&format!("issue {name}"));
        }
        let lines: Vec<_> = self.addresses.iter().map(ToString::to_string).collect();
        fs::write(self.path("peers"), lines.join("\n")).unwrap();
        if !self.has_classes() {
            let third = self.new_backend();
            self.backends().push(third);
        }
        for (backend, owner) in self.backends().iter_mut().zip(names.iter().cycle()) {
            backend["type"] = json!("node");
            backend["node"] = json!(owner);
        }
        self.config["routing_strategy"] = json!("spread");
        self.config["replication"]["factor"] = json!(2);
        self.config["backup"]["copies"] = json!(3);
    }

    /// Writes the file of each node.
    pub(super) fn write_configs(&self) -> Vec<PathBuf> {
        let write = |index: usize| {
            let file = self.own_path("config", index);
            fs::write(&file, self.config_of(index).to_string()).unwrap();
            file
        };
        (0..self.addresses.len().max(1)).map(write).collect()
    }

    /// The file for commands that run without a node. It names the peers, as the files from `init` do.
    pub(super) fn write_offline_config(&self) -> PathBuf {
        let mut config = self.config_of(0);
        if let Some(cluster) = config.get_mut("cluster").and_then(Value::as_object_mut) {
            let peers = NAMES
                .iter()
                .zip(&self.addresses)
                .map(|(name, address)| json!({"name": name, "addr": address}));
            cluster.insert("peers".to_owned(), peers.collect());
            cluster.remove("discovery");
        }
        fs::write(self.path("offline-config"), config.to_string()).unwrap();
        self.path("offline-config")
    }

    pub(super) fn own_path(&self, name: &str, index: usize) -> PathBuf {
        if index == 0 {
            self.path(name)
        } else {
            self.path(&format!("{name}-{}", NAMES[index]))
        }
    }

    fn config_of(&self, index: usize) -> Value {
        let mut config = self.config.clone();
        let Some(address) = self.addresses.get(index) else {
            return config;
        };
        let name = NAMES[index];
        config["node_name"] = json!(name);
        config["data_dir"] = json!(self.own_path("data", index));
        config["cluster"] = json!({
            "peer_addr": address,
            "voters": self.addresses.len(),
            "admin_addr": SocketAddr::new(address.ip(), address.port() - 10_000),
            "secret_file": self.path("pki/cluster.secret"),
            "discovery": {"founder": NAMES[0], "addresses_file": self.path("peers")},
            "tls": {
                "ca_file": self.path("pki/ca.crt"),
                "cert_file": self.path(&format!("pki/{name}.crt")),
                "key_file": self.path(&format!("pki/{name}.key")),
            },
        });
        config
    }

    /// Starts the other nodes without metadata, so that they serve their disks to a recovery.
    pub(super) fn offer_other_disks(&self) -> Vec<Waiting> {
        let others = self.write_configs().into_iter().enumerate().skip(1);
        let start = |(index, file): (usize, PathBuf)| {
            let data = self.own_path("data", index);
            fs::remove_dir_all(&data).unwrap();
            Waiting::start(&file, &self.clock, &data.join("admin.sock"))
        };
        others.map(start).collect()
    }
}
