//! The welcome message of a demo.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use node_common::human::shell_word;
use node_config::CredentialSettings;

use super::BUCKET;
use super::folder::name;

/// The message printed once the demo is ready.
pub(crate) struct Welcome {
    pub(super) data: PathBuf,
    pub(super) credential: CredentialSettings,
    pub(super) scheme: &'static str,
    /// Whether the demo's own directories stand for providers.
    pub(super) has_providers: bool,
}

/// Where a node serves.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Place {
    /// Its S3 listener.
    pub(crate) address: SocketAddr,
    /// Its process, where it has one of its own.
    pub(crate) pid: Option<u32>,
}

impl Welcome {
    /// Formats the message for the nodes at `places`, which must not be empty.
    pub(crate) fn at(&self, places: &[Place]) -> impl fmt::Display {
        Words {
            welcome: self,
            endpoints: places.iter().map(|place| self.endpoint(place.address)).collect(),
            pids: places.iter().filter_map(|place| place.pid).collect(),
        }
    }

    fn endpoint(&self, mut address: SocketAddr) -> String {
        // What listens on every interface is reached by this one.
        if address.ip().is_unspecified() {
            address.set_ip(IpAddr::V4(Ipv4Addr::LOCALHOST));
        }
        format!("{}://{address}", self.scheme)
    }
}

struct Words<'a> {
    welcome: &'a Welcome,
    endpoints: Vec<String>,
    /// Those of the nodes, in the same order; none where the demo itself is the node.
    pids: Vec<u32>,
}

impl fmt::Display for Words<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Welcome { data, credential, .. } = self.welcome;
        let (Some(first), Some(last)) = (self.endpoints.first(), self.endpoints.last()) else {
            return Ok(());
        };
        if self.pids.is_empty() {
            writeln!(
                f,
                "\nHoldfast serves S3 at {first}, with data in {}\n",
                data.display()
            )?;
        } else {
            writeln!(
                f,
                "\nHoldfast serves S3 on {} nodes, with data in {}\n",
                self.endpoints.len(),
                data.display()
            )?;
            for ((endpoint, pid), number) in self.endpoints.iter().zip(&self.pids).zip(1..) {
                writeln!(f, "  {}      {endpoint}  (pid {pid})", name(number))?;
            }
        }
        let access_key = &credential.access_key_id;
        let secret_key = credential.secret_access_key.expose();
        write!(
            f,
            "  access key  {access_key}\n\
             \x20 secret key  {secret_key}\n\n\
             Open the console at {first}/ui/ and log in as admin, with the secret key as the password.\n\n\
             Try it:\n\n\
             \x20 export AWS_ACCESS_KEY_ID={} AWS_SECRET_ACCESS_KEY={} AWS_DEFAULT_REGION=us-east-1\n\
             \x20 echo hello | aws --endpoint-url {first} s3 cp - s3://{BUCKET}/hello.txt\n\
             \x20 aws --endpoint-url {last} s3 ls s3://{BUCKET}/\n\n",
            shell_word(access_key),
            shell_word(secret_key),
        )?;
        if let Some(pid) = self.pids.first() {
            write!(
                f,
                "Kill a node; the others keep serving and it is restarted:\n\n  kill -9 {pid}\n\n"
            )?;
        }
        if self.welcome.has_providers {
            f.write_str(
                "The demo's backends are folders that stand for providers. Their prices are examples.\n",
            )?;
        }
        if let Ok(program) = std::env::current_exe() {
            let [program, node] =
                [program, data.join(name(1))].map(|path| shell_word(&path.to_string_lossy()));
            write!(
                f,
                "Show the nodes and backends:\n\n  {program} admin --data-dir {node} status\n\n"
            )?;
        }
        f.write_str("Ctrl-C stops the demo. Its data is kept for the next run.\n")
    }
}
