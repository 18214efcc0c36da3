//! `holdfast restore`: starts a new cluster incarnation from a backup, or reports what that would return.

use std::path::{Path, PathBuf};

use clap::Args;
use node_cluster::backup::fetch::{Fetched, fetch, temporary_folder};
use node_common::human::printable;
use node_config::Config;
use node_recovery::destination::{Destination, read_folder};
use node_recovery::incarnation::open_folder;
use node_recovery::rebuild::RebuildError;
use node_recovery::restore::{Report, Staged, Totals};
use node_recovery::revocations::{LaterStates, carry_marks};
use raft_types::{MillisUtc, NodeName};
use tempfile::NamedTempFile;

use super::recover::{IncarnationError, automatic_backup, finish, load, print_time, runtime, warn};
use super::{CommandError, print_line};
use crate::assembly::Restore;

const STALE: &str = "this may not be the newest state, so nothing was changed; remove the cause of the warnings, or \
    pass --accept-stale. While the cluster runs, `holdfast admin jobs run backup` replaces damaged backups";

#[derive(Args)]
pub(super) struct RestoreArgs {
    /// Configuration file of the node.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Backup file written by `holdfast admin backups create`, or the folder of metadata that was moved aside. Without it, the
    /// automatic backups on the backends are used. $TMPDIR needs three times the size of the metadata.
    #[arg(value_name = "BACKUP")]
    backup: Option<PathBuf>,
    /// Leave out the changes after this time, such as 2027-01-31T14:00:00Z.
    #[arg(long, value_name = "TIME", conflicts_with = "backup")]
    until: Option<jiff::Timestamp>,
    /// Only report what a restore on an empty machine would return, and exit with 1 if it would be refused. The
    /// cluster may be running.
    #[arg(long)]
    dry_run: bool,
    /// Restore although the versions and uploads that the report lists are lost.
    #[arg(long)]
    accept_loss: bool,
    /// Restore although a backend or a file of the automatic backups cannot be read, and may hold later changes.
    #[arg(long, conflicts_with = "backup")]
    accept_stale: bool,
    /// Declare a node permanently lost even though its state cannot be checked. Can be repeated.
    #[arg(long, value_name = "NAME")]
    dead: Vec<NodeName>,
}

struct Source {
    backup: Restore,
    may_be_stale: bool,
    _file: Option<NamedTempFile>,
}

pub(super) fn restore(arguments: &RestoreArgs) -> Result<(), CommandError> {
    let config = load(&arguments.config)?;
    let local = &config.node;
    let runtime = runtime()?;
    let source = read_source(arguments, &config)?;
    let about = &source.backup.about;
    print_line(&format!(
        "cluster       {}\nincarnation   {}\nlast entry    {} in term {}\nsize          {} bytes",
        about.cluster, about.incarnation.counter, about.index, about.term, about.bytes
    ))?;

    let scratch = arguments.dry_run.then(temporary_folder).transpose()?;
    let (mut destination, store) = match &scratch {
        Some(folder) => (
            Destination::default(),
            runtime
                .block_on(open_folder(local, folder.path()))
                .map_err(IncarnationError::from)?,
        ),
        None => runtime.block_on(Destination::open(local, &warn))?,
    };
    if let Some(begun) = store.completed_life().map_err(RebuildError::from)? {
        return finish(destination, local, &begun);
    }
    if !arguments.dry_run {
        destination.check_cluster(about.cluster)?;
        let members = destination.members(&arguments.dead);
        runtime
            .block_on(members.check_gone(&store, local, Some(about), about.cluster))
            .map_err(IncarnationError::from)?;
    }

    // If the output is broken, the totals fail to print too.
    let report = Report {
        warn: &warn,
        lost: &|loss| drop(print_line(&printable(&format!("lost          {loss}")))),
    };
    let mut staged = runtime.block_on(Staged::new(&config, store, &source.backup, &report))?;

    let mut later = LaterStates {
        own: destination.old.take(),
        ..LaterStates::default()
    };
    let is_earlier = arguments.until.is_some() || arguments.backup.is_some();
    // A drill of the newest state takes nothing back.
    let goes_back = !arguments.dry_run || is_earlier;
    if goes_back {
        runtime.block_on(later.add_replaced(&config));
    }
    if is_earlier {
        runtime.block_on(later.add_backups(&config, about.incarnation.counter, &drop));
    }
    compare_with_later(&mut staged, &source, &later, arguments.until, &report)?;
    print_totals(&staged)?;
    if goes_back {
        super::recover::print_access(&later.carry_revocations(
            &config,
            &mut staged.draft,
            source.backup.position(),
            Some(&source.backup.secret),
        )?);
    }
    carry_marks(&config.node, &mut staged.draft, &warn)?;
    staged.compare_settings(&config, &source.backup, &report)?;
    if arguments.dry_run && arguments.backup.is_none() {
        let (copies, unusable) = runtime.block_on(node_cluster::backup::fetch::verify_all(&config, &warn))?;
        print_line(&format!(
            "backup files  {copies} copies read, {unusable} unusable"
        ))?;
        if unusable > 0 {
            warn(
                "`holdfast admin jobs run backup` rewrites damaged copies and takes a new snapshot"
                    .to_owned(),
            );
        }
    }

    let stale = (source.may_be_stale && !arguments.accept_stale).then(|| STALE.to_owned());
    let loss = describe_loss(staged.totals).filter(|_| !arguments.accept_loss);
    if let Some(refusal) = stale
        .into_iter()
        .chain(loss)
        .reduce(|first, second| format!("{first}\n{second}"))
    {
        return Err(CommandError::Other(refusal.into()));
    }
    if arguments.dry_run {
        eprintln!(
            "holdfast: this was a dry run; nothing was changed. A real restore also checks that the other members are \
             stopped, and compares the backup with any metadata that this node has in use"
        );
        return Ok(());
    }
    super::recover::print_purge_reminder();
    finish(destination, local, &staged.commit()?)
}

/// Counts as lost what a later state has and the backup should have.
fn compare_with_later(
    staged: &mut Staged,
    source: &Source,
    later: &LaterStates,
    until: Option<jiff::Timestamp>,
    report: &Report<'_>,
) -> Result<(), CommandError> {
    let position = source.backup.position();
    // With a time, leaving out later versions is the purpose. But the backups may end before that time.
    let is_at_end = later.backups.iter().all(|backup| backup.position() <= position);
    let is_expected = |object: &raft_types::records::ObjectRecord| {
        until.is_none_or(|until| is_at_end && object.modified.0.cast_signed() <= until.as_millisecond())
    };
    let backups = later.backups.iter().filter(|_| until.is_some());
    match backups.chain(&later.own).max_by_key(|state| (state.is_split(), state.position())) {
        Some(newer) if newer.is_split() || newer.position() > position => {
            staged.compare(&newer.state.view(), &is_expected, report)?;
        }
        _ if until.is_some() && later.own.is_none() => warn(
            "the backups end before that time, so any writes in between are left out; `holdfast rebuild` finds them on the backends".to_owned(),
        ),
        _ => {}
    }
    Ok(())
}

fn read_source(arguments: &RestoreArgs, config: &Config) -> Result<Source, CommandError> {
    let check =
        |file: &Path| Restore::check_and_warn(&config.node, file, &warn).map_err(IncarnationError::from);
    let refusal = |why: &str| CommandError::Other(why.into());
    let fetched = match &arguments.backup {
        None => automatic_backup(config, arguments.until)?.ok_or_else(|| {
            refusal("the backends hold no automatic backup; name a backup file, or run `holdfast rebuild`")
        })?,
        Some(file) if !file.is_dir() => {
            return Ok(Source {
                backup: check(file)?,
                may_be_stale: false,
                _file: None,
            });
        }
        Some(folder) if folder.join("IDENTITY").is_file() => {
            runtime()?.block_on(read_replaced(config, folder))?
        }
        Some(_) => {
            return Err(refusal(
                "that folder holds no metadata; name a backup file, or a folder `replaced-N` of the data directory",
            ));
        }
    };
    print_time("backup of", &fetched)?;
    let may_be_stale = fetched.may_be_stale;
    let file = fetched.into_file(&config.node)?;
    Ok(Source {
        backup: check(file.path())?,
        may_be_stale,
        _file: Some(file),
    })
}

/// A follower's metadata can be behind the automatic backups of its incarnation.
async fn read_replaced(config: &Config, folder: &Path) -> Result<Fetched, CommandError> {
    let own = read_folder(&config.node, folder).await?;
    if own.is_split() {
        return Ok(own);
    }
    match fetch(config, MillisUtc(u64::MAX), Some(own.position().0), &warn).await {
        Ok(Some(mut backup))
            if backup.state.identity() == own.state.identity() && backup.position() > own.position() =>
        {
            warn(
                "the folder is behind the automatic backups of its incarnation, so those are used".to_owned(),
            );
            backup.may_be_stale = false;
            return Ok(backup);
        }
        Ok(_) => {}
        Err(error) => warn(format!(
            "cannot check whether the folder is behind the automatic backups: {error}"
        )),
    }
    Ok(own)
}

fn print_totals(
    Staged {
        totals, moved, later, ..
    }: &Staged,
) -> Result<(), CommandError> {
    print_line(&format!(
        "versions      {} restorable, {} lost",
        totals.restorable, totals.lost_versions
    ))?;
    if *moved > 0 {
        print_line(&format!(
            "moved         {moved} replicas were found in new places"
        ))?;
    }
    if *later > 0 {
        print_line(&format!(
            "left out      {later} replicas of later writes stay on the backends, for a rebuild"
        ))?;
    }
    Ok(())
}

fn describe_loss(
    Totals {
        lost_versions,
        lost_uploads,
        locked_keys,
        ..
    }: Totals,
) -> Option<String> {
    let remedy = match (locked_keys, lost_versions + lost_uploads) {
        (0, 0) => return None,
        (0, _) => "remove the listed causes, choose a later state",
        _ => "the backup needs another master key: use a kit with it, list it in encryption.previous_keys",
    };
    Some(format!(
        "{lost_versions} versions and {lost_uploads} open uploads would be lost, so nothing was changed; {remedy}, or pass --accept-loss"
    ))
}
