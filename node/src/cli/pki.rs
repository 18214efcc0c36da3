//! `holdfast pki`: creates the cluster CA and issues certificates.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use node_config::is_host_name;
use node_config::tls::identity::AdminName;
use node_server::pki::{Existing, Folder, Order, PkiError, Subject};
use raft_types::NodeName;
use raft_types::records::AdminRole;
use time::OffsetDateTime;

/// Folder of the authority where none is given.
const FOLDER: &str = "pki";

#[derive(Subcommand)]
pub(super) enum PkiCommand {
    /// Create a certificate authority (CA) and a cluster secret.
    Init(InitArgs),
    /// Issue a certificate and private key for a node or an admin.
    Issue(IssueArgs),
}

#[derive(Args)]
pub(super) struct InitArgs {
    /// Directory for ca.crt, ca.key and cluster.secret. Created if missing; existing files are never overwritten.
    #[arg(long, value_name = "DIR", default_value = FOLDER)]
    dir: PathBuf,
    /// Cluster name to put in the certificate; informational only.
    #[arg(long, value_name = "NAME", default_value = "holdfast", value_parser = cluster_name)]
    cluster: String,
}

#[derive(Args)]
pub(super) struct IssueArgs {
    /// Node name as in its configuration, or admin name.
    #[arg(value_name = "NAME", required_unless_present = "admin")]
    name: Option<NodeName>,
    /// Issue an admin certificate instead of a node certificate. NAME defaults to `admin`.
    #[arg(long, conflicts_with_all = ["dns", "ip"])]
    admin: bool,
    /// Role of the admin certificate: viewer, operator or admin (the default).
    #[arg(long, requires = "admin", value_parser = |name: &str| AdminRole::named(name).ok_or("expected viewer, operator or admin"))]
    role: Option<AdminRole>,
    /// CA directory created by `pki init`.
    #[arg(long, value_name = "DIR", default_value = FOLDER)]
    dir: PathBuf,
    /// Output directory for NAME.crt and NAME.key. Defaults to the CA directory.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Additional DNS name for the certificate. Not needed for peer connections.
    #[arg(long, value_name = "HOST", value_parser = host_name)]
    dns: Vec<String>,
    /// Additional IP address for the certificate. Not needed for peer connections.
    #[arg(long, value_name = "ADDR")]
    ip: Vec<IpAddr>,
    /// Validity period in days.
    #[arg(long, value_name = "N", default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3653))]
    days: u32,
    /// Overwrite existing files.
    #[arg(long)]
    force: bool,
}

/// The rules of a cluster's name are those of a node's.
fn cluster_name(text: &str) -> Result<String, &'static str> {
    match NodeName::new(text) {
        Ok(name) => Ok(name.as_str().to_owned()),
        Err(invalid) => Err(invalid.rule),
    }
}

fn host_name(text: &str) -> Result<String, &'static str> {
    if is_host_name(text) {
        Ok(text.to_owned())
    } else {
        Err("not a valid host name")
    }
}

/// Runs a `pki` command and reports the created files on standard error.
pub(super) fn pki(command: PkiCommand) -> Result<(), PkiError> {
    let now = OffsetDateTime::from(raft_time::wall());
    match command {
        PkiCommand::Init(InitArgs { dir, cluster }) => init(&dir, &cluster, now),
        PkiCommand::Issue(arguments) => issue(arguments, now),
    }
}

fn init(dir: &Path, cluster: &str, now: OffsetDateTime) -> Result<(), PkiError> {
    let files = Folder::at(dir).init(cluster, now)?;
    let [certificate, key, secret] = files.each_ref().map(|file| file.display());
    eprintln!("holdfast: created {certificate}, {key} and {secret}");
    eprintln!("holdfast: keep the CA key off the nodes; copy the other two files to every node");
    Ok(())
}

fn issue(arguments: IssueArgs, now: OffsetDateTime) -> Result<(), PkiError> {
    let folder = Folder::at(&arguments.dir);
    let lacks_address = !arguments.admin && arguments.dns.is_empty() && arguments.ip.is_empty();
    let made = folder.issue(&arguments.order(), now)?;
    let certificate = made.certificate.display();
    let key = made.key.display();
    eprintln!(
        "holdfast: created {certificate} and {key}, valid until {}",
        made.until
    );
    if lacks_address {
        eprintln!("holdfast: if the S3 listener serves this certificate too, issue it with --dns or --ip");
    }
    Ok(())
}

impl IssueArgs {
    fn order(self) -> Order {
        Order {
            days: self.days,
            existing: if self.force {
                Existing::Replace
            } else {
                Existing::Keep
            },
            out: self.out.clone().unwrap_or_else(|| self.dir.clone()),
            subject: self.subject(),
        }
    }

    fn subject(self) -> Subject {
        let role = self.role.unwrap_or(AdminRole::Admin);
        let Some(name) = self.name else {
            return Subject::Admin(AdminName::default().with_role(role));
        };
        if self.admin {
            return Subject::Admin(AdminName::from(&name).with_role(role));
        }
        Subject::Peer {
            name,
            hosts: self.dns,
            addresses: self.ip,
        }
    }
}
