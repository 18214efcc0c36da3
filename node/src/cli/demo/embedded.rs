//! Generates the embedded configuration of a demo node.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use node_config::protection::Protection;

use super::folder::{Credentials, DemoFolder, name};
use super::{BUCKET, COPIES, PORT_STEP, USER};

/// Example prices, which the backends take in turn. Reads prefer the first, whose egress is cheaper.
const PRICES: [&str; 2] = [
    "{storage_gb: 0.015, egress_gb: 0.01, class_a_million: 4.5, class_b_million: 0.36}",
    "{storage_gb: 0.006, egress_gb: 0.09, class_a_million: 5, class_b_million: 0.4}",
];

/// Inputs of the embedded configuration.
pub(super) struct Embedded<'a> {
    pub(super) folder: &'a DemoFolder,
    pub(super) backends: &'a [PathBuf],
    pub(super) master_key: &'a Path,
    pub(super) nodes: u32,
    pub(super) port: u16,
    pub(super) credentials: &'a Credentials,
}

impl Embedded<'_> {
    /// The configuration of a node, counted from 1.
    pub(super) fn of_node(&self, number: u32) -> String {
        let mut text = format!(
            "server:\n  listen_addr: \"{}\"\n\
             data_dir: {}\n\
             logging:\n  format: text\n  level: warn\n\
             encryption:\n  enabled: true\n  master_key_file: {}\n\
             buckets:\n  - name: {BUCKET}\n\
             users:\n  - name: {USER}\n    access_key_id: {}\n    secret_access_key: {}\n    allowed_buckets: [\"*\"]\n\
             ui:\n  enabled: true\n  admin_key: admin\n  admin_secret: {}\n\
             replication:\n  factor: {}\n\
             backends:\n",
            self.address(number, 0),
            path(&self.folder.node(number)),
            path(self.master_key),
            scalar(&self.credentials.access_key),
            scalar(self.credentials.secret_key.expose()),
            scalar(self.credentials.secret_key.expose()),
            self.backends.len().min(COPIES as usize),
        );
        let has_providers = self.folder.has_providers();
        for ((number, folder), price) in (1..).zip(self.backends).zip(PRICES.iter().cycle()) {
            let folder = path(folder);
            let shared = self.nodes > 1;
            let price = if has_providers {
                format!(", price: {price}")
            } else {
                String::new()
            };
            // Writing to a text cannot fail.
            let _ = writeln!(
                text,
                "  - {{name: backend-{number}, type: fs, path: {folder}, shared: {shared}{price}}}"
            );
        }
        if has_providers {
            text.push_str("routing_strategy: spread\n");
        }
        if self.folder.has_cache() {
            text.push_str("cache: {size: auto}\n");
        }
        let address = self.address(number, 3);
        // An S3 port that is random or near the end of the range leaves none for websites.
        if self.port != 0 && address.parse::<std::net::SocketAddr>().is_ok() {
            let _ = writeln!(text, "website: {{listen_addr: '{address}', domain: localhost}}");
        }
        if self.folder.is_protected() {
            let keys = Protection::recommended().into_file();
            let sections = keys.as_object().into_iter().flatten();
            // Every demo has `encryption`, with its key.
            for (name, section) in sections.filter(|(name, _)| name.as_str() != "encryption") {
                let _ = writeln!(text, "{name}: {section}");
            }
        }
        if self.nodes > 1 {
            self.cluster(number, &mut text);
        }
        text
    }

    fn cluster(&self, number: u32, text: &mut String) {
        let file = |file: &str| path(&self.folder.pki(file));
        let own = name(number);
        let peers = (1..=self.nodes)
            .map(|peer| format!("{{name: {}, addr: \"{}\"}}", name(peer), self.address(peer, 1)));
        // Writing to a text cannot fail.
        let _ = write!(
            text,
            "node_name: {own}\n\
             cluster:\n  name: demo\n  peer_addr: \"{}\"\n  admin_addr: \"{}\"\n  peers: [{}]\n  secret_file: {}\n  \
             tls: {{ca_file: {}, cert_file: {}, key_file: {}}}\n",
            self.address(number, 1),
            self.address(number, 2),
            peers.collect::<Vec<_>>().join(", "),
            file("cluster.secret"),
            file("ca.crt"),
            file(&format!("{own}.crt")),
            file(&format!("{own}.key")),
        );
    }

    /// Listen address of a node: S3 at step 0, peers at step 1, admin at step 2, websites at step 3.
    fn address(&self, number: u32, steps: u32) -> String {
        // The port range was validated earlier. Port 0 is allowed only for a single node, and stays 0.
        let port = u32::from(self.port) + steps * u32::from(PORT_STEP) + number - 1;
        format!("127.0.0.1:{port}")
    }
}

fn path(path: &Path) -> String {
    scalar(&path.display().to_string())
}

/// Quotes text as a literal YAML scalar. Dollar signs are doubled to prevent `${…}` expansion.
fn scalar(text: &str) -> String {
    let mut quoted = String::with_capacity(text.len() + 2);
    quoted.push('"');
    for character in text.chars() {
        match character {
            '"' => quoted.push_str("\\\""),
            '\\' => quoted.push_str("\\\\"),
            '$' => quoted.push_str("$$"),
            '\n' => quoted.push_str("\\n"),
            other => quoted.push(other),
        }
    }
    quoted.push('"');
    quoted
}
