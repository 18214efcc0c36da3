//! `holdfast rebuild`: starts a new cluster incarnation when only the backends and the master key are left.

use std::path::PathBuf;

use clap::Args;
use indicatif::{HumanBytes, ProgressBar};
use raft_types::records::FindingKind;
use raft_types::{BackendName, BlobId, BucketName, InvalidName, NodeName, PrincipalName};

use super::recover::{IncarnationError, load, report, runtime};
use super::{CommandError, print_line};
use crate::rebuild::{Choices, Progress, Summary, Unencrypted};

#[derive(Args)]
pub(super) struct RebuildArgs {
    /// Configuration file of the node, listing all backends. Its data directory must be empty.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Newest backup written by `holdfast admin backup`. Only replicas that are not in it are read. With
    /// `backup.enabled`, defaults to the automatic backups on the backends.
    #[arg(long, value_name = "FILE")]
    backup: Option<PathBuf>,
    /// Start from the automatic backups as of this time, such as 2027-01-31T14:00:00Z. That undoes later deletions;
    /// later writes are still adopted from the backends.
    #[arg(long, value_name = "TIME", conflicts_with = "backup")]
    until: Option<jiff::Timestamp>,
    /// Do not use the automatic backups, for example because the cluster secret is lost.
    #[arg(long, conflicts_with_all = ["backup", "until"])]
    no_backup: bool,
    /// Recover encrypted buckets that a restore left out, by using the bucket keys of this earlier incarnation instead
    /// of the newest ones. `holdfast admin quarantine` shows the number. Data encrypted with later keys is left out.
    #[arg(long, value_name = "INCARNATION")]
    keyring_of: Option<u32>,
    /// Set the owner of a bucket that is not in the backup. A bucket without an owner cannot be deleted, and can be
    /// used only with access keys that the configuration allows for it. Can be repeated.
    #[arg(long, value_name = "BUCKET=USER", value_parser = parse_owner)]
    owner: Vec<(BucketName, PrincipalName)>,
    /// Do not read this configured backend, because it is lost or new. Can be repeated.
    #[arg(long, value_name = "BACKEND")]
    without: Vec<BackendName>,
    /// Leave out the write with this id, as shown by `holdfast admin rebuild list`. Can be repeated.
    #[arg(long, value_name = "WRITE")]
    skip: Vec<BlobId>,
    /// Adopt or skip unencrypted data found in a bucket that should be encrypted. Without this option, such data aborts
    /// the rebuild. Adopt it only if the cluster once ran without encryption, because anyone with write access to a
    /// backend can forge it.
    #[arg(long, value_name = "ACTION")]
    unencrypted: Option<Unencrypted>,
    /// Continue even if blobs have more replicas than the configured replication factor. The surplus is deleted once
    /// the rebuild is accepted.
    #[arg(long)]
    drop_surplus: bool,
    /// Declare a node permanently lost even though its state cannot be checked. Can be repeated.
    #[arg(long, value_name = "NAME")]
    dead: Vec<NodeName>,
}

fn parse_owner(text: &str) -> Result<(BucketName, PrincipalName), String> {
    let (bucket, user) = text.split_once('=').ok_or("expected BUCKET=USER")?;
    let invalid = |error: InvalidName| error.to_string();
    Ok((
        BucketName::new(bucket).map_err(invalid)?,
        PrincipalName::new(user).map_err(invalid)?,
    ))
}

/// Runs the rebuild and prints a summary and the next steps.
pub(super) fn rebuild(arguments: RebuildArgs) -> Result<(), CommandError> {
    let config = load(&arguments.config)?;
    let choices = Choices {
        without: arguments.without.into_iter().collect(),
        keyring_of: arguments.keyring_of,
        owners: arguments.owner.into_iter().collect(),
        skip: arguments.skip.into_iter().collect(),
        unencrypted: arguments.unencrypted,
        drop_surplus: arguments.drop_surplus,
    };
    let is_automatic = arguments.backup.is_none()
        && !arguments.no_backup
        && (config.node.backup.enabled || arguments.until.is_some());
    let fetched = if is_automatic {
        super::recover::automatic_backup(&config, arguments.until)?
    } else {
        None
    };
    if arguments.until.is_some() && fetched.is_none() {
        return Err(CommandError::Other(
            "--until needs automatic backups, and the backends hold none".into(),
        ));
    }
    let spinner = ProgressBar::new_spinner();
    let show =
        |done: Progress| spinner.set_message(format!("{} replicas, {}", done.copies, HumanBytes(done.bytes)));
    let backup = arguments
        .backup
        .as_deref()
        .or(fetched.as_ref().map(|fetched| &*fetched.file));
    let rebuilt = runtime()?.block_on(crate::rebuild::offline::rebuild(
        &config,
        backup,
        &arguments.dead,
        &choices,
        &show,
    ));
    spinner.finish_and_clear();
    let rebuilt = rebuilt.map_err(|error| IncarnationError::Rebuild(Box::new(error)))?;
    if let Some(summary) = &rebuilt.summary {
        print_line(&format!(
            "cluster       {}\n{}",
            rebuilt.incarnation.cluster,
            found(summary)
        ))?;
    }
    report(&config.node, &rebuilt.incarnation);
    eprintln!(
        "holdfast: the cluster is read-only and deletes nothing until `holdfast admin rebuild accept`; review the \
         report with `holdfast admin rebuild` first"
    );
    Ok(())
}

fn found(summary: &Summary) -> String {
    let settings = if summary.keeps_settings {
        "from the backup"
    } else {
        "from this node's configuration file"
    };
    let mut lines = vec![format!("settings      {settings}")];
    let count = |kind: &FindingKind| format!("{:<13} {}", kind.name(), summary.record.count(*kind));
    lines.extend(FindingKind::ALL.iter().map(count));
    if summary.surplus > 0 {
        lines.push(format!(
            "warning: {} blobs have more replicas than replication.factor {} {settings}; raise it with `holdfast \
             admin settings apply`, or the surplus is deleted once the rebuild is accepted",
            summary.surplus, summary.factor
        ));
    }
    lines.join("\n")
}
