//! `holdfast init` and `holdfast join`: write the configuration, keys and certificates of a new cluster.
//!
//! `init` waits until every other machine has run `join`. All then get the same list of founding nodes and disks, so
//! their files do not drift and any of them can start first.

mod enroll;
mod files;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use clap::Args;
use raft_types::NodeName;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;

use crate::config::{is_host_name, parse_duration};
use crate::lifecycle::AssembleError as Error;
use crate::peers::AdminName;
use crate::pki::{Authority, Subject, Validity};
use crate::renewal::DAYS;
use enroll::{Enrollment, Token};

/// Where the package keeps the configuration, and where `holdfast admin` looks for it.
pub(super) const CONFIG_DIR: &str = "/etc/holdfast";
pub(super) const CONFIG_FILE: &str = "config.yaml";
const AUTHORITY_DAYS: u32 = 3653;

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
    #[command(flatten)]
    machine: Machine,
}

#[derive(Args)]
pub(super) struct JoinArgs {
    /// The address that `init` has printed.
    #[arg(value_name = "HOST:PORT")]
    first: String,
    /// The token that `init` has printed.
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
    /// Directory for objects instead, such as a mounted disk.
    #[arg(long, value_name = "DIR")]
    disk: Option<PathBuf>,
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
}

/// A founding node, as the others know it.
#[derive(Clone, Serialize, Deserialize)]
struct Member {
    name: String,
    /// `host:port` of its peer port.
    address: String,
    disk: PathBuf,
    /// In DER. The private key stays on its machine.
    public_key: Vec<u8>,
}

/// What every node gets.
#[derive(Clone, Serialize, Deserialize)]
struct Founding {
    members: Vec<Member>,
    authority: String,
    /// Of the node that this is sent to.
    certificate: String,
    cluster_secret: String,
    master_key: String,
    access_key: String,
    secret_key: String,
}

fn host(text: &str) -> Result<String, &'static str> {
    match text.parse() {
        Ok(IpAddr::V6(address)) => Ok(format!("[{address}]")),
        Ok(IpAddr::V4(_)) => Ok(text.to_owned()),
        Err(_) if is_host_name(text) => Ok(text.to_owned()),
        Err(_) => Err("not a host name or an IP address; ports have their own options"),
    }
}

fn random<const N: usize>() -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| error.to_string())?;
    Ok(bytes)
}

fn peer(name: &str) -> Result<Subject, Error> {
    Ok(Subject::Peer {
        name: name.parse()?,
        hosts: Vec::new(),
        addresses: Vec::new(),
    })
}

fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

impl Machine {
    fn member(&self, host: &str, public_key: Vec<u8>) -> Result<Member, Error> {
        let hostname = rustix::system::uname()
            .nodename()
            .to_string_lossy()
            .to_lowercase();
        let short = hostname.split('.').next().unwrap_or_default();
        let name = self
            .name
            .clone()
            .or(short.parse().ok())
            .ok_or("the host name is not a valid node name; pass --name")?;
        Ok(Member {
            name: name.to_string(),
            address: format!("{host}:{}", self.peer_port),
            disk: self.disk()?,
            public_key,
        })
    }
}

pub(super) fn init(
    InitArgs {
        address,
        nodes,
        wait,
        machine,
    }: InitArgs,
) -> Result<(), Error> {
    machine.check()?;
    let now = OffsetDateTime::now_utc();
    let (authority, root) = Authority::create("holdfast", Validity::days(now, AUTHORITY_DAYS)?)?;
    let (validity, (key, public_key)) = (Validity::days(now, DAYS)?, Authority::new_key()?);
    let own = machine.member(&address, public_key)?;
    let certify = |member: &Member| {
        Ok::<_, Error>(authority.certify(&peer(&member.name)?, &member.public_key, validity)?)
    };
    let mut founding = Founding {
        certificate: certify(&own)?,
        members: vec![own.clone()],
        authority: root.certificate.clone(),
        cluster_secret: BASE64_STANDARD.encode(random::<32>()?),
        master_key: BASE64_STANDARD.encode(random::<32>()?),
        access_key: hex::encode_upper(random::<10>()?),
        secret_key: hex::encode(random::<20>()?),
    };
    let admin = authority.issue(&Subject::Admin(AdminName::default()), validity)?;
    let extra = [
        ("ca.key", &*root.key),
        ("admin.key", &*admin.key),
        ("admin.crt", &admin.certificate),
    ];
    runtime()?.block_on(async {
        let mut joined = Vec::new();
        if nodes > 1 {
            let enrollment = Enrollment::listen(SocketAddr::new(machine.listen, machine.peer_port), &founding, &key).await?;
            let tokens = (1..nodes).map(|_| enrollment.token()).collect::<Result<Vec<_>, _>>()?;
            eprintln!("holdfast: within {} minutes, run one of these lines on each other machine:", wait.as_secs().div_ceil(60));
            for token in &tokens {
                super::write_line(&format!("holdfast join {} {token}", own.address))?;
            }
            let all = tokio::time::timeout(wait, enrollment.gather(tokens, &own, &certify)).await;
            joined = all.map_err(|_| "not all machines have joined in time; nothing was written, run `holdfast init` again")??;
        }
        founding.members.extend(joined.iter().map(|joiner| joiner.member.clone()));
        machine.write(&own.name, &founding, &key, &extra)?;
        for joiner in joined {
            let name = joiner.member.name.clone();
            let sent = Founding { certificate: certify(&joiner.member)?, ..founding.clone() };
            let why = |error| format!("{name} is not set up: {error}; delete config.yaml and keys/ on every machine, and start again");
            joiner.finish(&sent).await.map_err(why)?;
        }
        Ok::<_, Error>(())
    })?;
    let (keys, config) = (
        machine.config_dir.join("keys"),
        machine.config_dir.join(CONFIG_FILE),
    );
    eprintln!(
        "holdfast: wrote {}. Run `systemctl start holdfast` on every machine, then `holdfast admin status`\n\
         holdfast: copy these files from {} to a safe place: master.key (decrypts objects), cluster.secret (decrypts \
         backups) and ca.key (renews certificates)",
        config.display(),
        keys.display()
    );
    Ok(super::write_line(&format!(
        "AWS_ENDPOINT_URL=http://{address}:{}\nAWS_ACCESS_KEY_ID={}\nAWS_SECRET_ACCESS_KEY={}",
        machine.s3_port, founding.access_key, founding.secret_key
    ))?)
}

pub(super) fn join(
    JoinArgs {
        first,
        token,
        address,
        machine,
    }: JoinArgs,
) -> Result<(), Error> {
    let token: Token = token.parse()?;
    machine.check()?;
    let (key, public_key) = Authority::new_key()?;
    runtime()?.block_on(async {
        let (mut channel, local) = enroll::connect(&first, &token).await?;
        let own = machine.member(&address.map_or_else(|| host(&local.to_string()), Ok)?, public_key)?;
        let founding = channel.enroll(&token, &own).await?;
        machine.write(&own.name, &founding, &key, &[])?;
        channel.confirm().await
    })?;
    eprintln!(
        "holdfast: wrote {}. Run `systemctl start holdfast` on every machine",
        machine.config_dir.join(CONFIG_FILE).display()
    );
    Ok(())
}
