//! `holdfast init` and `holdfast join`: write a machine's configuration, keys and certificates.

mod files;
mod found;
mod join;
mod metrics_listener;
mod variables;

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf, absolute};
use std::time::Duration;

use clap::Args;
pub(super) use join::join;
use node_cluster::enrollment::bundle::Bundle;
use node_cluster::enrollment::{CONFIG_DIR, CONFIG_FILE, Member, check_address};
use node_config::{BackendKind, ClusterSettings, is_host_name, parse_duration};
use node_server::lifecycle::AssembleError as Error;
use raft_types::NodeName;

/// Several times the largest settings.
const LARGEST_KIT: u64 = 4 << 20;

#[derive(Args)]
pub(super) struct InitArgs {
    /// Host name or IP address at which the other machines reach this one.
    #[arg(long, value_name = "HOST", value_parser = host)]
    address: String,
    /// How many machines the cluster has, this one included.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    nodes: u8,
    /// How long the other machines have to join.
    #[arg(long, value_name = "TIME", default_value = "30m", value_parser = parse_duration)]
    wait: Duration,
    /// Serve S3 and the console over HTTPS, with certificates from the cluster's CA. This is the default.
    #[arg(long)]
    tls: bool,
    /// Serve S3 and the console over plain HTTP, such as behind a proxy that terminates TLS.
    #[arg(long, conflicts_with = "tls")]
    no_tls: bool,
    /// Serve the web console, and print its login.
    #[arg(long)]
    console: bool,
    /// Do not create a cluster: set this machine up from a recovery kit, for `restore` or `rebuild`.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["nodes", "wait", "tls", "no_tls", "console", "disk", "zone"])]
    kit: Option<PathBuf>,
    /// With --kit: the new address of another machine. Can be repeated.
    #[arg(long, value_name = "NAME=HOST:PORT", requires = "kit", value_parser = peer)]
    peer: Vec<(String, String)>,
    #[command(flatten)]
    machine: Machine,
}

#[derive(Args)]
pub(super) struct JoinArgs {
    /// The address from `init` or `admin cluster nodes invite`.
    #[arg(value_name = "HOST:PORT")]
    first: String,
    /// The token from `init` or `admin cluster nodes invite`.
    #[arg(env = "HOLDFAST_JOIN_TOKEN", hide_env_values = true)]
    token: String,
    /// Host name or IP address at which the other machines reach this one. Defaults to the one it connects from.
    #[arg(long, value_name = "HOST", value_parser = host)]
    address: Option<String>,
    #[command(flatten)]
    machine: Machine,
}

#[derive(Args)]
struct Machine {
    /// This node's name. Defaults to the host name.
    #[arg(long)]
    name: Option<NodeName>,
    /// Directory for config.yaml and keys/.
    #[arg(long, value_name = "DIR", default_value = CONFIG_DIR)]
    config_dir: PathBuf,
    /// Directory for metadata/ and objects/. All files get its owner.
    #[arg(long, value_name = "DIR", default_value = "/var/lib/holdfast")]
    state_dir: PathBuf,
    /// Directory for objects instead, such as a mounted disk. Repeat it for up to 64 disks.
    #[arg(long, value_name = "DIR")]
    disk: Vec<PathBuf>,
    /// Allow several --disk on one file system.
    #[arg(long)]
    same_filesystem: bool,
    /// The rack, room or site of this machine. Replicas go to different zones where possible.
    #[arg(long, value_name = "NAME", value_parser = node_cluster::enrollment::zone)]
    zone: Option<String>,
    /// Address to listen on.
    #[arg(long, value_name = "IP", default_value = "0.0.0.0")]
    listen: IpAddr,
    /// Port for S3.
    #[arg(long, value_name = "PORT", default_value_t = 9000)]
    s3_port: u16,
    /// Port for the other nodes.
    #[arg(long, value_name = "PORT", default_value_t = 9100)]
    peer_port: u16,
    /// Port for `holdfast admin`.
    #[arg(long, value_name = "PORT", default_value_t = 9200)]
    admin_port: u16,
    /// Address for metrics, without TLS or a login.
    ///
    /// A new cluster defaults to loopback, 100 above --admin-port: 127.0.0.1:9300. Other machines follow their cluster.
    #[arg(long, value_name = "IP:PORT")]
    metrics_address: Option<SocketAddr>,
}

fn host(text: &str) -> Result<String, &'static str> {
    match text.parse() {
        Ok(IpAddr::V6(address)) => Ok(format!("[{address}]")),
        Ok(IpAddr::V4(_)) => Ok(text.to_owned()),
        Err(_) if is_host_name(text) => Ok(text.to_owned()),
        Err(_) => Err("not a host name or an IP address; ports have their own options"),
    }
}

fn peer(text: &str) -> Result<(String, String), Error> {
    let (name, address) = text.split_once('=').ok_or("expected NAME=HOST:PORT")?;
    check_address(address)?;
    Ok((NodeName::new(name)?.to_string(), address.to_owned()))
}

fn runtime() -> std::io::Result<raft_time::host::Runtime> {
    raft_time::host::Runtime::build(tokio::runtime::Builder::new_current_thread().enable_all())
}

impl InitArgs {
    fn serves_tls(&self) -> bool {
        self.tls || !self.no_tls
    }
}

impl Machine {
    fn member(&self, host: &str) -> Result<Member, Error> {
        let hostname = rustix::system::uname()
            .nodename()
            .to_string_lossy()
            .to_lowercase();
        let short = hostname.split('.').next().unwrap_or_default();
        let name = self.name.clone().or(short.parse().ok());
        let mut member = Member {
            name: name
                .ok_or("the host name is not a valid node name; pass --name")?
                .to_string(),
            address: format!("{host}:{}", self.peer_port),
            disk: absolute(self.state_dir.join("objects"))?,
            further_disks: Vec::new(),
            zone: self.zone.clone(),
            found: Vec::new(),
        };
        member.set_disks(&self.disk.iter().map(absolute).collect::<Result<Vec<_>, _>>()?);
        Ok(member)
    }

    fn config_file(&self) -> PathBuf {
        self.config_dir.join(CONFIG_FILE)
    }
}

pub(super) fn init(arguments: &InitArgs) -> Result<(), Error> {
    match &arguments.kit {
        Some(kit) => unpack(kit, arguments),
        None => found::found(arguments),
    }
}

/// Sets a machine up from a recovery kit. It founds nothing.
fn unpack(
    kit: &Path,
    InitArgs {
        address,
        peer,
        machine,
        ..
    }: &InitArgs,
) -> Result<(), Error> {
    let read = || Bundle::from_kit(&node_config::read_text(kit, LARGEST_KIT)?);
    let mut bundle = read().map_err(|error| format!("cannot use {}: {error}", kit.display()))?;
    let mut member = machine.member(address)?;
    let mut own_disks = Vec::new();
    for backend in ClusterSettings::read(&bundle.cluster.settings)?.backends {
        if let BackendKind::Node { node, path } = backend.kind {
            eprintln!(
                "holdfast: backend {} is expected on {node}, at {}",
                backend.name,
                path.display()
            );
            own_disks.extend((node.as_str() == member.name).then_some(path));
        }
    }
    member.set_disks(&own_disks);
    machine.check_unused([])?;
    machine.prepare(&member)?;
    bundle.cluster.members.extend(peer.iter().cloned());
    bundle
        .cluster
        .members
        .insert(member.name.clone(), member.address.clone());
    machine.install(&member, &bundle, None)?;
    eprintln!(
        "holdfast: wrote {} for {}. Start the service on the other machines that hold a disk, then run `holdfast \
         restore` or `holdfast rebuild` on one machine",
        machine.config_file().display(),
        member.name
    );
    Ok(())
}
