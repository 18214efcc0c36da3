//! `holdfast admin keys named`.

use std::slice;
use std::time::Duration;

use api_admin::AdminConnection;
use api_admin::proto::named_keys_client::NamedKeysClient;
use api_admin::proto::{
    CreateNamedKeyRequest, DestroyNamedKeyRequest, GrantNamedKeyRequest, ListNamedKeysRequest, NamedKey,
    NamedKeyReport, NamedKeyRequest,
};
use clap::{ArgGroup, Args, Subcommand};
use node_common::human::{list_or, printable};
use node_config::parse_duration;

use crate::table::{bytes, moment, span, table, text};
use crate::{AdminError, OutputFormat, consent};

#[derive(Subcommand)]
pub(crate) enum NamedKeysCommand {
    /// List the keys with their states and grants.
    List,
    /// Show what a key encrypts, and what can recover it after its destruction.
    Show(Key),
    /// Create a key. Clients can use it once it is granted.
    Create {
        /// Up to 64 letters, digits, `.`, `_` and `-`. A name is never reused.
        name: String,
        /// Protect it with this existing Transit key of `encryption.vault`.
        #[arg(long, value_name = "NAME")]
        transit_key: Option<String>,
    },
    /// Let a user, or all clients of a bucket, read and write under a key.
    Grant(Grant),
    /// Remove a grant.
    Revoke(Grant),
    /// Give a key a new version. No object is read or written.
    Rotate(Key),
    /// Refuse reads and writes under a key.
    Disable(Key),
    /// Allow reads and writes under a disabled key again.
    Enable(Key),
    /// Disable a key now, and destroy it after a waiting period. Its objects become unreadable, in snapshots too.
    Destroy {
        #[command(flatten)]
        key: Key,
        /// The waiting period, from 1d to 365d.
        #[arg(long, value_name = "TIME", default_value = "30d", value_parser = parse_duration)]
        after: Duration,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Cancel a pending destruction. The key stays disabled.
    Cancel(Key),
}

#[derive(Args)]
pub(crate) struct Key {
    /// The name of the key.
    name: String,
}

#[derive(Args)]
#[command(group(ArgGroup::new("grantee").required(true).args(["user", "bucket"])))]
pub(crate) struct Grant {
    /// The name of the key.
    name: String,
    /// A user, in every bucket that it can access.
    #[arg(long)]
    user: Option<String>,
    /// A bucket, for every client that can access it.
    #[arg(long)]
    bucket: Option<String>,
}

impl Key {
    fn request(&self) -> NamedKeyRequest {
        let mut request = NamedKeyRequest::default();
        request.name.clone_from(&self.name);
        request
    }
}

impl Grant {
    fn request(self, revoke: bool) -> GrantNamedKeyRequest {
        GrantNamedKeyRequest {
            name: self.name,
            user: self.user,
            bucket: self.bucket,
            revoke,
        }
    }
}

impl NamedKeysCommand {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = NamedKeysClient::new(node.channel());
        let changed = match self {
            Self::List => {
                let list = client.list_named_keys(ListNamedKeysRequest::default()).await?;
                return form.write(list.get_ref(), |list| show_keys(&list.keys));
            }
            Self::Show(key) => {
                let report = client.describe_named_key(key.request()).await?;
                return form.write(report.get_ref(), show_report);
            }
            Self::Create { name, transit_key } => {
                let request = CreateNamedKeyRequest { name, transit_key };
                client.create_named_key(request).await?
            }
            Self::Grant(grant) => client.grant_named_key(grant.request(false)).await?,
            Self::Revoke(grant) => client.grant_named_key(grant.request(true)).await?,
            Self::Rotate(key) => client.rotate_named_key(key.request()).await?,
            Self::Disable(key) => client.disable_named_key(key.request()).await?,
            Self::Enable(key) => client.enable_named_key(key.request()).await?,
            Self::Cancel(key) => client.cancel_key_destruction(key.request()).await?,
            Self::Destroy { key, after, yes } => {
                let report = client.describe_named_key(key.request()).await?;
                let mut request = DestroyNamedKeyRequest {
                    wait_ms: u64::try_from(after.as_millis()).unwrap_or(u64::MAX),
                    ..DestroyNamedKeyRequest::default()
                };
                request.confirm.clone_from(&key.name);
                request.name = key.name;
                eprintln!("{}\n", printable(&show_report(report.get_ref())));
                let mut check = request.clone();
                check.dry_run = true;
                client.destroy_named_key(check).await?;
                eprintln!(
                    "Everything under this key would become unreadable at once, with {} to cancel that.",
                    span(request.wait_ms)
                );
                if !yes {
                    consent::obtain("destroy the key").await?;
                }
                client.destroy_named_key(request).await?
            }
        };
        form.write(changed.get_ref(), |key| show_keys(slice::from_ref(key)))
    }
}

fn show_keys(keys: &[NamedKey]) -> String {
    if keys.is_empty() {
        return "there are no named keys; create one with `holdfast admin keys named create NAME`".to_owned();
    }
    let mut rows = table(&[
        "KEY",
        "STATE",
        ">VERSIONS",
        "TRANSIT KEY",
        "USERS",
        "BUCKETS",
        "DESTRUCTION",
    ]);
    for key in keys {
        let ungranted = if key.is_default { "(all)" } else { "-" };
        rows.add_row([
            key.name.clone(),
            key.state.clone(),
            key.versions.to_string(),
            key.transit_key.as_deref().unwrap_or("-").to_owned(),
            list_or(&key.users, ungranted),
            list_or(&key.buckets, ungranted),
            key.destruction_ms.map_or_else(|| "-".to_owned(), moment),
        ]);
    }
    text(&rows)
}

fn show_report(report: &NamedKeyReport) -> String {
    let mut rows = table(&[
        "BUCKET",
        ">VERSIONS",
        ">SIZE",
        ">LOCKED",
        ">IN HISTORY",
        ">UPLOADS",
        "SNAPSHOTS",
    ]);
    for usage in &report.usage {
        let note = if usage.is_deleted { " (deleted)" } else { "" };
        rows.add_row([
            format!("{}{note}", usage.bucket),
            usage.versions.to_string(),
            bytes(usage.bytes),
            usage.locked.to_string(),
            usage.removed_versions.to_string(),
            usage.uploads.to_string(),
            list_or(&usage.snapshots, "-"),
        ]);
    }
    let key = show_keys(report.key.as_slice());
    [key, text(&rows), report.recovery.join("\n")].join("\n\n")
}
