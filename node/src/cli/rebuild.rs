//! `holdfast rebuild`: a new life of a cluster of which only the backends and the master key are left.

use std::path::PathBuf;

use clap::Args;
use indicatif::{HumanBytes, ProgressBar};
use raft_types::records::FindingKind;
use raft_types::{BackendName, BlobId, BucketName, InvalidName, NodeName, PrincipalName};

use super::life::{LifeError, load, runtime, tell};
use super::{CommandError, say};
use crate::assembly;
use crate::rebuild::{Choices, Progress, Summary, Unencrypted};

#[derive(Args)]
pub(super) struct RebuildArgs {
    /// The configuration file of the node, whose data directory is empty. It names all backends.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// The newest backup, as `holdfast admin backup` has written it. Only what it does not know is read.
    #[arg(long, value_name = "FILE")]
    backup: Option<PathBuf>,
    /// Takes buckets and keys from the keyring of this life in quarantine instead of the newest, to read buckets that
    /// a restore has given up. What only later keys open is left out.
    #[arg(long, value_name = "LIFE")]
    keyring_of: Option<u32>,
    /// The owner of a bucket that no backup knows. Without one nobody can delete the bucket, and only keys that the
    /// configuration grants it to can use it. May be given several times.
    #[arg(long, value_name = "BUCKET=USER", value_parser = parse_owner)]
    owner: Vec<(BucketName, PrincipalName)>,
    /// A backend of the configuration that is not read, since it is lost or new. May be given several times.
    #[arg(long, value_name = "BACKEND")]
    without: Vec<BackendName>,
    /// A write that is left out, as `holdfast admin rebuild list` names it. May be given several times.
    #[arg(long, value_name = "WRITE")]
    skip: Vec<BlobId>,
    /// What becomes of blobs in clear where encrypted ones are expected. Anybody who can write to a backend can
    /// forge them.
    #[arg(long, value_name = "WHAT")]
    unencrypted: Option<Unencrypted>,
    /// Goes on although blobs have more copies than the file asks for. Those are deleted once the rebuild is accepted.
    #[arg(long)]
    drop_surplus: bool,
    /// A node that is lost for ever, although it cannot be asked whether it lives. May be given several times.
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

/// Rebuilds, and says what was found and what comes next.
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
    let spinner = ProgressBar::new_spinner();
    let show =
        |done: Progress| spinner.set_message(format!("{} copies, {}", done.copies, HumanBytes(done.bytes)));
    let backup = arguments.backup.as_deref();
    let rebuilt = runtime()?.block_on(assembly::rebuild(
        &config,
        backup,
        &arguments.dead,
        &choices,
        &show,
    ));
    spinner.finish_and_clear();
    let rebuilt = rebuilt.map_err(|error| LifeError::Rebuild(Box::new(error)))?;
    if let Some(summary) = &rebuilt.summary {
        say(&format!(
            "cluster       {}\n{}",
            rebuilt.life.cluster,
            found(summary)
        ))?;
    }
    tell(&config.node, &rebuilt.life);
    eprintln!(
        "holdfast: it is read-only and deletes nothing until `holdfast admin rebuild accept`; `holdfast admin rebuild` \
         shows what to look at first"
    );
    Ok(())
}

fn found(summary: &Summary) -> String {
    let settings = if summary.keeps_settings {
        "of the backup"
    } else {
        "of this node's file"
    };
    let mut lines = vec![format!("settings      {settings}")];
    let count = |kind: &FindingKind| format!("{:<13} {}", kind.name(), summary.record.count(*kind));
    lines.extend(FindingKind::ALL.iter().map(count));
    if summary.surplus > 0 {
        lines.push(format!(
            "warning: {} blobs have more copies than replication.factor {} {settings}; raise it with `holdfast admin \
             settings apply`, or those copies are deleted once the rebuild is accepted",
            summary.surplus, summary.factor
        ));
    }
    lines.join("\n")
}
