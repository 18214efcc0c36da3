//! `holdfast admin cluster nodes invite` and `retire`, `recovery-kit` and `renew-certificate`.

use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use api_admin::proto::cluster_client::ClusterClient;
use api_admin::proto::{AdminCertificate, GetRecoveryKitRequest, InviteMachineRequest, RetireMachineRequest};
use api_admin::{AdminConnection, CallError};
use clap::Args;
use node_cluster::enrollment::bundle::Bundle;
use node_common::human::span;
use node_config::parse_duration;
use node_server::pki::{Existing, write_file};

use crate::kept_replicas::{Sweep, announce};
use crate::{AdminError, OutputFormat};

#[derive(Args)]
pub(crate) struct InviteArgs {
    /// The machine takes the place of this stopped or lost node. It may be that node's own machine, which keeps the
    /// objects on its disk.
    #[arg(long, value_name = "OLD")]
    replace: Option<String>,
    /// How long the invitation is valid, at most 168h.
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_duration)]
    ttl: Duration,
}

#[derive(Args)]
pub(crate) struct RetireArgs {
    /// Name of the node.
    name: String,
    /// Finish as soon as the data has moved, and leave the old copies on the machine. Otherwise they are kept for
    /// garbage.min_age and then deleted.
    #[arg(long)]
    now: bool,
}

#[derive(Args)]
pub(crate) struct KitArgs {
    /// The file to write, or `-` for standard output. An existing file is replaced only if it is a kit with the same
    /// keys.
    file: PathBuf,
}

impl InviteArgs {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let lifetime_ms = u64::try_from(self.ttl.as_millis()).unwrap_or(u64::MAX);
        let mut request = InviteMachineRequest::default();
        request.replace.clone_from(&self.replace);
        request.lifetime_ms = lifetime_ms;
        let invitation = ClusterClient::new(node.channel()).invite_machine(request).await?;
        eprintln!(
            "holdfast: within {}, run this line as root on the machine, then start its service. Keep the line \
             secret: it fetches the cluster's keys",
            span(lifetime_ms)
        );
        if self.replace.is_some() {
            eprintln!(
                "holdfast: the old machine has the CA key and all other keys. Unless it is in your hands or was \
                 shut out already, also run `holdfast admin keys shut-out`"
            );
        }
        form.write(invitation.get_ref(), |invitation| invitation.command.clone())
    }
}

impl RetireArgs {
    pub(crate) async fn at(self, node: &AdminConnection) -> Result<(), AdminError> {
        let mut client = ClusterClient::new(node.channel());
        let request = RetireMachineRequest {
            node: self.name,
            now: self.now,
        };
        if !self.now {
            eprintln!(
                "holdfast: after the move, this waits until the old copies can be deleted; --now skips that"
            );
        }
        announce(node, Sweep::OfNode(&request.node)).await;
        crate::follow::retirement(async || {
            client
                .retire_machine(request.clone())
                .await
                .map_err(CallError::from)
        })
        .await?;
        eprintln!(
            "holdfast: {} is retired, and its service stops by itself. It still has the cluster's keys, so erase its \
             disks before you give it away, or replace them and the CA with `holdfast admin keys shut-out`",
            request.node
        );
        Ok(())
    }
}

impl KitArgs {
    pub(crate) async fn at(self, node: &AdminConnection) -> Result<(), AdminError> {
        let mut client = ClusterClient::new(node.channel());
        let kit = client
            .get_recovery_kit(GetRecoveryKitRequest::default())
            .await?
            .into_inner();
        if self.file == Path::new("-") {
            // A closed pipe is an error here, or a kit that was never stored would count as current.
            std::io::Write::write_all(&mut std::io::stdout(), kit.content.as_bytes())
                .map_err(AdminError::Output)?;
        } else {
            self.check_replaceable(&kit.content)?;
            write_file(&self.file, &kit.content, 0o600, Existing::Replace).map_err(AdminError::other)?;
        }
        let mut receipt = kit.receipt.unwrap_or_default();
        // Only a kit that was read back lets a key replacement continue.
        receipt.replacement.clear();
        client.confirm_recovery_kit(receipt).await?;
        eprintln!(
            "holdfast: wrote the recovery kit. It holds the master key unencrypted; keep it safe, and off the nodes"
        );
        for note in &kit.notes {
            eprintln!("holdfast: {note}");
        }
        Ok(())
    }

    /// An earlier kit may hold the only copy of a key.
    fn check_replaceable(&self, new: &str) -> Result<(), AdminError> {
        if self.file.symlink_metadata().is_err() {
            return Ok(());
        }
        let keys = |kit: &str| Bundle::from_kit(kit).ok().map(|bundle| bundle.data_keys());
        let old = self
            .file
            .is_file()
            .then(|| std::fs::read_to_string(&self.file).ok())
            .flatten();
        if old
            .and_then(|old| keys(&old))
            .is_some_and(|old| Some(old) == keys(new))
        {
            return Ok(());
        }
        Err(AdminError::other(format!(
            "{} exists and is not a kit with the same keys; keep it, and choose another name",
            self.file.display()
        )))
    }
}

pub(crate) async fn renew_certificate(node: &AdminConnection, file: &Path) -> Result<(), AdminError> {
    let failed = |error| AdminError::other(format!("{}: {error}", file.display()));
    let before = file.metadata().map_err(failed)?;
    let old = AdminCertificate {
        pem: std::fs::read_to_string(file).map_err(failed)?,
    };
    if old.pem.contains("PRIVATE KEY") {
        return Err(AdminError::other(format!(
            "{} holds a private key; name a file with only the certificate",
            file.display()
        )));
    }
    let new = ClusterClient::new(node.channel())
        .renew_admin_certificate(old)
        .await?;
    write_file(file, &new.get_ref().pem, before.mode() & 0o777, Existing::Replace)
        .map_err(AdminError::other)?;
    chown(file, Some(before.uid()), Some(before.gid())).map_err(failed)?;
    eprintln!(
        "holdfast: renewed {}; its private key stays the same",
        file.display()
    );
    Ok(())
}
