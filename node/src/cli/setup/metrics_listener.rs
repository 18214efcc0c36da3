//! Where a machine from `init` or `join` serves its metrics.
//!
//! Metrics name backends, buckets and targets, and need no login, so a new cluster serves them on loopback. The port
//! follows the admin port, so that nodes on one host need no further option. Other machines follow their cluster.

use std::net::{Ipv4Addr, SocketAddr};

use node_config::merge;
use serde_json::{Value, json};

use super::{Error, Machine};

const ABOVE_ADMIN_PORT: u16 = 100;

/// The default beside this admin listener. `None` if there is no such port.
fn default_address(admin: SocketAddr) -> Option<SocketAddr> {
    let port = admin.port().checked_add(ABOVE_ADMIN_PORT)?;
    let ip = Some(admin.ip()).filter(std::net::IpAddr::is_loopback);
    Some(SocketAddr::new(ip.unwrap_or(Ipv4Addr::LOCALHOST.into()), port))
}

/// Whether these node keys have the default of their own admin listener.
fn has_default_address(node_keys: &Value) -> bool {
    let address = |pointer: &str| node_keys.pointer(pointer)?.as_str()?.parse::<SocketAddr>().ok();
    let default = address("/cluster/admin_addr").and_then(default_address);
    default.is_some() && default == address("/metrics/address")
}

impl Machine {
    fn admin_address(&self) -> SocketAddr {
        SocketAddr::new(self.listen, self.admin_port)
    }

    /// The address from the command line, or else the default.
    pub(super) fn metrics_listener(&self) -> Result<SocketAddr, Error> {
        let taken = [self.s3_port, self.peer_port, self.admin_port];
        let address = self
            .metrics_address
            .or_else(|| default_address(self.admin_address()));
        let usable = address.filter(|address| address.port() != 0 && !taken.contains(&address.port()));
        usable.ok_or_else(|| {
            format!(
                "metrics need a port of their own, by default {ABOVE_ADMIN_PORT} above --admin-port; pass \
                 --metrics-address with a port other than 0, --s3-port, --peer-port and --admin-port"
            )
            .into()
        })
    }

    /// The node keys from which the founders of a new cluster get their metrics listeners.
    pub(super) fn founding_metrics_keys(&self) -> Result<Value, Error> {
        Ok(json!({
            "metrics": {"address": self.metrics_listener()?},
            "cluster": {"admin_addr": self.admin_address()},
        }))
    }

    /// Replaces another machine's default with this one's. Any other choice stays.
    pub(super) fn inherit_metrics_listener(&self, node_keys: &mut Value) -> Result<(), Error> {
        if has_default_address(node_keys) {
            node_keys["metrics"]["address"] = json!(self.metrics_listener()?);
        }
        Ok(())
    }

    /// Applies `--metrics-address`, which also turns metrics on.
    pub(super) fn apply_metrics_option(&self, node_keys: &mut Value) {
        let Some(address) = self.metrics_address else {
            return;
        };
        for section in ["/metrics", "/telemetry/metrics"] {
            if let Some(keys) = node_keys.pointer_mut(section).and_then(Value::as_object_mut) {
                keys.retain(|key, _| !["enabled", "address", "listen"].contains(&key.as_str()));
            }
        }
        merge(node_keys, &json!({"metrics": {"address": address}}));
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        machine: Machine,
    }

    fn machine(line: &str) -> Machine {
        Line::parse_from(["join"].into_iter().chain(line.split_whitespace())).machine
    }

    #[test]
    fn a_machine_follows_its_cluster() {
        let founded = |line: &str| machine(line).founding_metrics_keys().unwrap();
        let at = |address: &str| json!({"address": address});
        let off = json!({"metrics": {"enabled": false}});
        for (mut keys, line, expected) in [
            (founded(""), "", at("127.0.0.1:9300")),
            (founded(""), "--admin-port 9201", at("127.0.0.1:9301")),
            (founded(""), "--listen 127.0.0.2", at("127.0.0.2:9300")),
            (founded(""), "--listen 10.0.0.12", at("127.0.0.1:9300")),
            (founded("--metrics-address 0.0.0.0:9090"), "", at("0.0.0.0:9090")),
            (
                json!({"cluster": {"admin_addr": "0.0.0.0:9200"}}),
                "",
                Value::Null,
            ),
            (off.clone(), "", off["metrics"].clone()),
            (off, "--metrics-address 127.0.0.1:9090", at("127.0.0.1:9090")),
        ] {
            let machine = machine(line);
            machine.inherit_metrics_listener(&mut keys).unwrap();
            machine.apply_metrics_option(&mut keys);
            assert_eq!(keys["metrics"], expected, "{line}");
        }
    }

    #[test]
    fn metrics_need_their_own_port() {
        for line in [
            "--admin-port 8900",
            "--admin-port 65500",
            "--metrics-address 127.0.0.1:9000",
            "--metrics-address 127.0.0.1:0",
        ] {
            let error = machine(line).metrics_listener().unwrap_err();
            assert!(error.to_string().contains("--metrics-address"), "{line}");
        }
    }
}
