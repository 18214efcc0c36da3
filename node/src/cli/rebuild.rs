//! `holdfast rebuild`: starts a new cluster incarnation when only the backends and the master key are left.

use std::path::{Path, PathBuf};

use clap::Args;
use indicatif::{HumanBytes, ProgressBar};
use node_cluster::backup::fetch::Fetched;
use node_cluster::backup::lineage::Lineage;
use node_config::{Config, NodeConfig};
use node_recovery::destination::{Destination, replaced_folders};
use node_recovery::incarnation::Restore;
use node_recovery::rebuild::draft::Draft;
use node_recovery::rebuild::{
    Choices, Forks, Progress, RebuildError, Rebuilt, Summary, Unencrypted, later_writes, offline,
};
use node_recovery::revocations::{LaterStates, carry_marks, lost_without_backup};
use node_storage::replicas::KeptReplicas;
use raft_machine::{Fault, queries};
use raft_types::named_key::KeyName;
use raft_types::records::FindingKind;
use raft_types::{BackendName, BlobId, BucketName, Feature, InvalidName, NodeName, PrincipalName};

use super::recover::{
    IncarnationError, automatic_backup, finish, lineage_of, load, print_time, runtime, warn,
};
use super::{CommandError, print_line};

/// Below feature level 11, an unset `backup.enabled` means off, so the backups may be of any age.
const LEFTOVER_BACKUPS: &str = "the automatic backups are not used: they are from below feature level 11, where this \
    file turns backups off. To use them, set `backup.enabled: true`";

const OTHER_HISTORY: &str = "the backends hold writes from before a rollback, or from a copy, and the later PUT of \
    each key has won. `holdfast admin backups rebuild list superseded` and `list skipped` name the PUTs that are left \
    out. That history's deletes, copies and multipart completions are not recovered, and cannot be listed";

#[derive(Args)]
pub(super) struct RebuildArgs {
    /// Configuration file of the node, listing all backends. Its data directory must hold no sound metadata,
    /// except with --until, of a rebuild that is not accepted, or that was found to lack changes that the
    /// backends have. That is moved aside.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Newest backup written by `holdfast admin backups create`. Only replicas that are not in it are read.
    /// Defaults to the automatic backups on the backends, unless `backup.enabled` is off.
    #[arg(long, value_name = "FILE")]
    backup: Option<PathBuf>,
    /// Bring back the deleted objects and buckets that existed at this time, such as 2027-01-31T14:00:00Z, from the
    /// automatic backups. All other later changes are kept.
    #[arg(long, value_name = "TIME", conflicts_with = "backup")]
    until: Option<jiff::Timestamp>,
    /// Do not use the automatic backups, for example because the cluster secret is lost. If status notes kept replicas,
    /// this starts from the node's metadata and adds their writes, also those that had failed.
    #[arg(long, conflicts_with_all = ["backup", "until"])]
    no_backup: bool,
    /// Recover encrypted buckets that a restore left out, by using the bucket keys of this earlier incarnation instead
    /// of the newest ones. `holdfast admin backups quarantine` shows the number. Data encrypted with later keys is left out.
    #[arg(long, value_name = "INCARNATION")]
    keyring_of: Option<u32>,
    /// Set the owner of a bucket that is not in the backup. A bucket without an owner cannot be deleted, and can be
    /// used only with access keys that the configuration allows for it. Can be repeated.
    #[arg(long, value_name = "BUCKET=USER", value_parser = parse_owner)]
    owner: Vec<(BucketName, PrincipalName)>,
    /// Do not read this configured backend, because it is lost or new. Can be repeated.
    #[arg(long, value_name = "BACKEND")]
    without: Vec<BackendName>,
    /// Continue if this named key cannot be unwrapped. Its writes after the backup are left out, and deleted when the
    /// quarantine ends. Can be repeated.
    #[arg(long, value_name = "KEY")]
    without_key: Vec<KeyName>,
    /// Leave out the write with this id, as shown by `holdfast admin backups rebuild list`. Can be repeated.
    #[arg(long, value_name = "WRITE")]
    skip: Vec<BlobId>,
    /// Adopt or skip unencrypted data found in a bucket that should be encrypted. Without this option, such data aborts
    /// the rebuild. Adopt it only if the cluster once ran without encryption, because anyone with write access to a
    /// backend can forge it.
    #[arg(long, value_name = "ACTION")]
    unencrypted: Option<Unencrypted>,
    /// Continue even if blobs have more replicas than the configured replication factor. The surplus is deleted once
    /// the job `replicate` is resumed.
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
        without_keys: arguments.without_key.into_iter().collect(),
        keyring_of: arguments.keyring_of,
        owners: arguments.owner.into_iter().collect(),
        skip: arguments.skip.into_iter().collect(),
        unencrypted: arguments.unencrypted,
        drop_surplus: arguments.drop_surplus,
    };
    let local = &config.node;
    let runtime = runtime()?;
    let check = |file: &Path| Restore::check_and_warn(local, file, &warn).map_err(IncarnationError::from);
    let named = arguments.backup.as_deref().map(check).transpose()?;
    let (mut destination, store) = runtime.block_on(Destination::open(local, &warn))?;
    if let Some(begun) = store.completed_life().map_err(RebuildError::from)? {
        return finish(destination, local, &begun).map(|()| print_next_step());
    }
    let earlier = arguments.until.map(|time| state_at(&config, time)).transpose()?;
    if let Some(earlier) = &earlier {
        destination.check_cluster(earlier.state.identity().0)?;
    }
    let may_lack_writes = |own: &Fetched| -> Result<bool, RebuildError> {
        Ok(has_kept_replicas(own, arguments.no_backup)?
            || runtime.block_on(lacks_other_history(&config, own))?)
    };
    let mut own = match (destination.old.take(), &earlier) {
        // A rebuild that is not accepted may be repeated with other options.
        (Some(old), Some(earlier)) if is_unaccepted(&old) => runtime.block_on(last_replaced(local, earlier)),
        (Some(old), None) if is_unaccepted(&old) => match runtime.block_on(last_replaced(local, &old)) {
            Some(replaced) if may_lack_writes(&replaced)? => Some(replaced),
            _ => None,
        },
        (old, _) => old,
    };
    if let Some(own) = own.as_ref().filter(|_| earlier.is_none())
        && !may_lack_writes(own)?
    {
        let error = raft::Error::NotEmpty {
            path: local.data_dir.clone(),
        };
        return Err(CommandError::Other(
            format!("{error}; move its metadata aside or, to undo deletions, pass --until").into(),
        ));
    }
    let adopts_kept = match &own {
        Some(own) if own.conflict.is_none() => has_kept_replicas(own, arguments.no_backup)?,
        _ => false,
    };
    let is_split = own.as_ref().is_some_and(Fetched::is_split);
    let mut is_automatic =
        named.is_none() && !is_split && !arguments.no_backup && (local.backup.enabled || earlier.is_some());
    let mut automatic = if is_automatic {
        automatic_backup(&config, None)?
    } else {
        None
    };
    if let Some(backup) = automatic
        .as_ref()
        .filter(|_| earlier.is_none() && local.backup.is_enabled_by_default)
        && !queries::has_feature(&backup.state.view(), Feature::DefaultProtection)
            .map_err(RebuildError::from)?
    {
        warn(LEFTOVER_BACKUPS.to_owned());
        is_automatic = false;
        automatic = None;
    }

    let mut later = LaterStates::default();
    if named.is_some() {
        later.own = own.take();
    }
    let mut backups = automatic.map_or_else(Vec::new, Fetched::into_histories);
    let newest = choose_base(own, &mut backups).map_err(RebuildError::from)?;
    if adopts_kept || newest.as_ref().is_some_and(|newest| newest.conflict.is_some()) {
        // Its time is that of the last start, and says nothing about the changes that it lacks.
        print_line("based on      this node's metadata")?;
    } else if let Some(newest) = &newest {
        print_time(
            if earlier.is_some() {
                "newest state"
            } else {
                "backup of"
            },
            newest,
        )?;
    }
    runtime.block_on(later.add_replaced(&config));
    if let Some(named) = &named {
        later.origin = Some(lineage_of(named)?);
        runtime.block_on(later.add_backups(&config, named.about.incarnation.counter, &drop));
    } else if let Some(newest) = &newest {
        later.origin = Some(newest.lineage().map_err(RebuildError::from)?);
        // The other history's backups can hold revocations.
        if !is_automatic {
            runtime.block_on(later.add_backups(&config, newest.position().0, &drop));
        }
    }
    later.backups.extend(backups);
    let mut forks = later.forks().map_err(RebuildError::from)?;
    if let Some(newest) = newest
        .as_ref()
        .filter(|newest| adopts_kept || newest.has_forked_backups || newest.is_split())
    {
        forks.add(newest.position().0);
    }
    let later_writes = match earlier.as_ref().zip(newest.as_ref()) {
        Some((earlier, newest)) => {
            check_same_history(earlier, newest, &forks)?;
            runtime.block_on(later_writes::find(&config, earlier, &newest.state.view(), &warn))?
        }
        None => Vec::new(),
    };
    let file = newest.map(|newest| newest.into_file(local)).transpose()?;
    let backup = named.or(file.as_ref().map(|file| check(file.path())).transpose()?);

    let spinner = ProgressBar::new_spinner();
    let show =
        |done: Progress| spinner.set_message(format!("{} replicas, {}", done.copies, HumanBytes(done.bytes)));
    let base = offline::StartingStates {
        backup: backup.as_ref(),
        earlier: earlier.as_ref().map(|earlier| earlier.state.view()),
        forks,
        last_change: later.origin.as_ref().and_then(Lineage::last_change_time),
    };
    let members = destination.members(&arguments.dead);
    let amend = |draft: &mut Draft| {
        later_writes::note_missing(draft, &later_writes)?;
        if let Some(backup) = &backup {
            let access = later.carry_revocations(&config, draft, backup.position(), Some(&backup.secret))?;
            spinner.suspend(|| super::recover::print_access(&access));
        } else {
            spinner.suspend(|| warn(lost_without_backup()));
        }
        spinner.suspend(|| carry_marks(&config.node, draft, &warn))
    };
    let hooks = offline::Hooks {
        progress: &show,
        warn: &|message| spinner.suspend(|| warn(message)),
        amend: &amend,
    };
    let rebuilt = runtime.block_on(offline::rebuild(&config, store, base, members, &choices, hooks));
    spinner.finish_and_clear();
    let Rebuilt { incarnation, summary } = rebuilt?;
    print_line(&format!(
        "cluster       {}\n{}",
        incarnation.cluster,
        found(&summary)
    ))?;
    if summary.has_other_history {
        warn(OTHER_HISTORY.to_owned());
    }
    super::recover::print_purge_reminder();
    finish(destination, local, &incarnation).map(|()| print_next_step())
}

/// With `--no-backup`, the replicas that sweeps have kept count as the writes of another history, although nothing
/// proves one.
fn has_kept_replicas(own: &Fetched, no_backup: bool) -> Result<bool, RebuildError> {
    Ok(no_backup && KeptReplicas::in_cluster(&own.state.view())?.replicas > 0)
}

/// Whether the node has found another history on the backends, or the automatic backups show one.
async fn lacks_other_history(config: &Config, own: &Fetched) -> Result<bool, RebuildError> {
    if own.conflict.is_some() {
        return Ok(true);
    }
    let mut later = LaterStates {
        origin: Some(own.lineage()?),
        ..LaterStates::default()
    };
    later.add_backups(config, own.position().0, &drop).await;
    later
        .backups
        .retain(|backup| backup.state.identity() == own.state.identity());
    Ok(later.forks()?.has_any_from(own.position().0))
}

/// The node's metadata, unless one of `backups`, which are newest first, continues it. Removes that one.
fn choose_base(own: Option<Fetched>, backups: &mut Vec<Fetched>) -> Result<Option<Fetched>, Fault> {
    Ok(match own {
        Some(own) => Some(own.take_successor(backups)?.unwrap_or(own)),
        None => (!backups.is_empty()).then(|| backups.remove(0)),
    })
}

/// An undelete takes each difference between its two states for a later change, so they must be of one history.
fn check_same_history(earlier: &Fetched, newest: &Fetched, forks: &Forks) -> Result<(), RebuildError> {
    let incarnation = newest.position().0;
    let may_have_forked = earlier.position().0 == incarnation && forks.has_any_from(incarnation);
    if may_have_forked && !newest.lineage()?.contains(&earlier.lineage()?) {
        return Err(RebuildError::UntilAcrossHistories);
    }
    Ok(())
}

fn is_unaccepted(metadata: &Fetched) -> bool {
    matches!(queries::rebuild_pending(&metadata.state.view()), Ok(true))
}

/// The newest metadata of the same cluster that was in use and has been moved aside.
async fn last_replaced(local: &NodeConfig, related: &Fetched) -> Option<Fetched> {
    let mut folders = replaced_folders(local).await;
    folders.retain(|found| found.state.identity().0 == related.state.identity().0 && !is_unaccepted(found));
    folders.into_iter().max_by_key(Fetched::position)
}

fn state_at(config: &Config, time: jiff::Timestamp) -> Result<Fetched, CommandError> {
    let none = || CommandError::Other("--until needs automatic backups, and the backends hold none".into());
    let state = automatic_backup(config, Some(time))?.ok_or_else(none)?;
    print_time("backup of", &state)?;
    Ok(state)
}

fn print_next_step() {
    eprintln!(
        "holdfast: the cluster is read-only and deletes nothing until `holdfast admin backups rebuild accept`; review the \
         report with `holdfast admin backups rebuild` first"
    );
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
    lines.extend(summary.undeleted.map(|count| format!("undeleted     {count}")));
    lines.extend(
        summary
            .class_warning
            .iter()
            .map(|text| format!("warning: {text}")),
    );
    if summary.surplus > 0 {
        lines.push(format!(
            "warning: {} blobs have more replicas than replication.factor {} {settings}; raise it with `holdfast \
             admin cluster settings apply`, or the surplus is deleted once the job `replicate` is resumed",
            summary.surplus, summary.factor
        ));
    }
    lines.join("\n")
}
