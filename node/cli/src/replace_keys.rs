//! `holdfast admin keys rotate-master`, `shut-out` and `drop`.

use std::path::{Path, PathBuf};

use api_admin::AdminConnection;
use api_admin::proto::cluster_client::ClusterClient;
use api_admin::proto::replacements_client::ReplacementsClient;
use api_admin::proto::{
    DroppedMasterKey, GetKeyReplacementRequest, GetRecoveryKitRequest, KeyReplacement, ReplaceKeysRequest,
};
use clap::{Args, Subcommand};
use node_cluster::enrollment::bundle::Bundle;
use node_server::pki::{Existing, write_file};

use crate::follow::{Follower, retried};
use crate::table::{table, text};
use crate::{AdminError, OutputFormat, consent};

#[derive(Subcommand)]
pub(crate) enum ReplaceCommand {
    /// Give all nodes a new master key, and keep the old one. Repeat the command to resume.
    RotateMaster {
        #[command(flatten)]
        options: Options,
        /// Abandon a rotation whose kit is not written yet.
        #[arg(long, conflicts_with_all = ["kit", "dry_run"])]
        cancel: bool,
    },
    /// Shut out lost machines and anyone who had a kit: replace the CA, the cluster secret and all encryption keys.
    /// Run it on a node. Repeat the command to resume.
    ShutOut {
        /// The lost nodes, unless they were replaced or retired already.
        nodes: Vec<String>,
        #[command(flatten)]
        options: Options,
        /// Start over with new keys.
        #[arg(long)]
        restart: bool,
        /// Confirm that S3 clients trust the new CA, and stop serving the old certificate.
        #[arg(long, conflicts_with_all = ["kit", "dry_run", "nodes"])]
        finish: bool,
    },
    /// Delete an earlier master key from every node, if nothing in the cluster needs it.
    Drop {
        /// Its version in `keys list`.
        #[arg(value_name = "VERSION")]
        number: u32,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Args)]
pub(crate) struct Options {
    /// A new file for the recovery kit, which is written before the new keys are used.
    #[arg(long, value_name = "FILE")]
    kit: Option<PathBuf>,
    /// Do not wait for this node, which is down but not lost. Can be repeated.
    #[arg(long, value_name = "NODE")]
    without: Vec<String>,
    /// Only show the nodes that would get the new keys.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

impl ReplaceCommand {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = ReplacementsClient::new(node.channel());
        let mut request = ReplaceKeysRequest::default();
        let empty = GetKeyReplacementRequest::default();
        let end = match self {
            Self::RotateMaster { cancel: true, .. } => {
                client.cancel_key_replacement(empty).await?.into_inner()
            }
            Self::RotateMaster { options, .. } => Box::pin(options.run(node, request)).await?,
            Self::ShutOut { finish: true, .. } => client.finish_shut_out(empty).await?.into_inner(),
            Self::ShutOut {
                nodes,
                options,
                restart,
                ..
            } => {
                request.shut_out = true;
                request.lost = nodes;
                request.restart = restart;
                Box::pin(options.run(node, request)).await?
            }
            Self::Drop { number, yes } => {
                eprintln!(
                    "holdfast: backups from before this key was retired need it; keep a kit that has it"
                );
                if !yes {
                    consent::obtain("delete the key from every node").await?;
                }
                let key = DroppedMasterKey { version: number };
                let key = client.drop_master_key(key).await?.into_inner();
                return form.write(&key, |_| {
                    format!("dropped master key {number}; also remove it from any previous_keys")
                });
            }
        };
        form.write(&end, show)
    }
}

impl Options {
    async fn run(
        self,
        node: &AdminConnection,
        mut request: ReplaceKeysRequest,
    ) -> Result<KeyReplacement, AdminError> {
        let file = self.kit.filter(|file| file != Path::new("-"));
        let file = file.ok_or(AdminError::Usage("--kit must name a file"))?;
        let mut client = ReplacementsClient::new(node.channel());
        let stored = replacement_in(&file);
        let last = retried(async || {
            client
                .get_key_replacement(GetKeyReplacementRequest::default())
                .await
        })
        .await?;
        let keeps_lost = last.members.iter().any(|node| request.lost.contains(&node.name));
        let is_repeated = stored.as_ref() == Some(&last.id) && last.shut_out == request.shut_out;
        if last.phase == "done" && is_repeated && !keeps_lost && !request.restart {
            eprintln!("holdfast: this kit's keys are in use already; to replace them, name a new file");
            return Ok(last);
        }
        request.without = self.without;
        request.dry_run = true;
        let mut job = retried(async || client.replace_keys(request.clone()).await).await?;
        if file.symlink_metadata().is_ok() && stored.as_ref() != Some(&job.id) {
            let why = format!("{} exists; keep it, and choose another name", file.display());
            return Err(AdminError::other(why));
        }
        check_writable(&file)?;
        if self.dry_run {
            return Ok(job);
        }
        if job.id.is_empty() {
            eprintln!("{}", show(&job));
            if !self.yes {
                consent::obtain("give the new keys to these nodes").await?;
            }
            request.confirmed.clone_from(&job.members);
        }
        if job.id.is_empty() || !request.without.is_empty() {
            request.dry_run = false;
            job = client.replace_keys(request).await?.into_inner();
        }
        Box::pin(follow(node, &job, &file)).await
    }
}

/// Writes a file beside the kit, because a shut-out keeps its fence until the kit is stored.
fn check_writable(kit: &Path) -> Result<(), AdminError> {
    let mut probe = kit.as_os_str().to_owned();
    probe.push(format!(".probe-{}", std::process::id()));
    write_file(Path::new(&probe), "probe", 0o600, Existing::Keep)
        .map_err(|error| AdminError::other(format!("{error}; name another file with --kit")))?;
    std::fs::remove_file(probe).map_err(AdminError::other)
}

async fn follow(
    node: &AdminConnection,
    job: &KeyReplacement,
    file: &Path,
) -> Result<KeyReplacement, AdminError> {
    let mut client = ReplacementsClient::new(node.channel());
    let mut follower = Follower::eager();
    let mut has_kit = file.exists();
    loop {
        let get = async || {
            Ok(client
                .get_key_replacement(GetKeyReplacementRequest::default())
                .await?)
        };
        let now = follower.poll(get).await?.into_inner();
        let mut members = now.members.iter().filter(|node| !node.public_key.is_empty());
        if now.id != job.id || now.phase == "cancelled" || members.any(|node| !job.members.contains(node)) {
            return Err(AdminError::other(
                "someone else has changed or cancelled the replacement; see `status`",
            ));
        }
        if now.phase == "kit" || (now.phase == "done" && !has_kit) {
            store_kit(node, &job.id, file).await?;
            follower.note("wrote the kit. It holds the old and new keys unencrypted; move it off the nodes");
            has_kit = true;
        }
        if now.phase == "done" {
            return Ok(now);
        }
        let line = [vec![format!("phase {}", now.phase)], now.waits_for].concat();
        follower.show(1, 1, line.join("; waiting for "));
    }
}

async fn store_kit(node: &AdminConnection, id: &str, file: &Path) -> Result<(), AdminError> {
    let mut client = ClusterClient::new(node.channel());
    let kit = retried(async || client.get_recovery_kit(GetRecoveryKitRequest::default()).await).await?;
    let is_stored = || replacement_in(file).as_deref() == Some(id);
    let existing = if is_stored() {
        Existing::Replace
    } else {
        Existing::Keep
    };
    write_file(file, &kit.content, 0o600, existing).map_err(AdminError::other)?;
    if !is_stored() {
        return Err(AdminError::other(
            "the kit cannot be read back; name another file",
        ));
    }
    let receipt = kit.receipt.unwrap_or_default();
    retried(async || client.confirm_recovery_kit(receipt.clone()).await).await?;
    Ok(())
}

fn replacement_in(kit: &Path) -> Option<String> {
    let text = kit.is_file().then(|| std::fs::read_to_string(kit).ok())??;
    Bundle::from_kit(&text).ok()?.replacement()
}

fn show(job: &KeyReplacement) -> String {
    if !job.id.is_empty() {
        return [
            vec![format!("key replacement: {}", job.phase)],
            job.next_steps.clone(),
        ]
        .concat()
        .join("\n- ");
    }
    let mut table = table(&["NODE", "ADDRESS", "PUBLIC KEY"]);
    for node in job.members.iter().filter(|node| !node.public_key.is_empty()) {
        table.add_row([&node.name, &node.address, &node.public_key]);
    }
    let effect =
        "\nAll other nodes are removed. Admin certificates and logins, sessions and share links end.";
    text(&table) + if job.shut_out { effect } else { "" }
}
