//! `holdfast restore`: starts a new cluster incarnation from a backup, or reports what that would return.

use std::path::{Path, PathBuf};

use clap::Args;
use node_cluster::backup::fetch::{Fetched, fetch, temporary_folder};
use node_cluster::backup::lineage::Lineage;
use node_common::human::{moment, printable, span};
use node_config::Config;
use node_recovery::destination::{Destination, read_folder};
use node_recovery::incarnation::Restore;
use node_recovery::incarnation::open_folder;
use node_recovery::rebuild::RebuildError;
use node_recovery::restore::{Report, Staged, Totals, list_unshared};
use node_recovery::revocations::{LaterStates, carry_marks};
use raft_types::records::ObjectRecord;
use raft_types::{BackendName, MillisUtc, NodeName};
use tempfile::NamedTempFile;

use super::recover::{
    IncarnationError, automatic_backup, finish, lineage_of, load, print_time, runtime, time_of, warn,
};
use super::{CommandError, print_line};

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
    /// Restore although the versions, uploads and writes that the report lists are lost.
    #[arg(long)]
    accept_loss: bool,
    /// Restore although a backend or a file of the automatic backups cannot be read, and may hold later changes.
    #[arg(long, conflicts_with = "backup")]
    accept_stale: bool,
    /// Declare a node permanently lost even though its state cannot be checked. Can be repeated.
    #[arg(long, value_name = "NAME")]
    dead: Vec<NodeName>,
}

/// The states that the arguments select.
enum Candidates {
    File(Restore),
    /// The last state of each history, newest first.
    States(Vec<Fetched>),
}

/// The state to restore.
struct Source {
    backup: Restore,
    lineage: Lineage,
    /// Why a newer state may exist.
    stale: Option<String>,
    has_forked_backups: bool,
    _file: Option<NamedTempFile>,
}

pub(super) fn restore(arguments: &RestoreArgs) -> Result<(), CommandError> {
    let config = load(&arguments.config)?;
    let local = &config.node;
    let runtime = runtime()?;
    let candidates = find(arguments, &config)?;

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
    // A time selects the history by itself.
    let own = destination.old.as_ref().filter(|_| arguments.until.is_none());
    let (source, other_histories) = choose(candidates, own, &config)?;
    if arguments.dry_run && arguments.until.is_none() && !other_histories.is_empty() {
        warn("a real restore takes the other history if this node has reported the conflict, because it then has this one; select a history with --until".to_owned());
    }
    let about = &source.backup.about;
    print_line(&format!(
        "cluster       {}\nincarnation   {}\nlast entry    {} in term {}\nsize          {} bytes",
        about.cluster, about.incarnation.counter, about.index, about.term, about.bytes
    ))?;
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

    let mut later = LaterStates {
        origin: Some(source.lineage.clone()),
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
    } else {
        later.backups = other_histories;
    }
    let mut forks = later.forks().map_err(RebuildError::from)?;
    if source.has_forked_backups {
        forks.add(about.incarnation.counter);
    }

    // If the output is broken, the totals fail to print too.
    let report = Report {
        warn: &warn,
        lost: &|loss| drop(print_line(&printable(&format!("lost          {loss}")))),
        left_out: &|write| drop(print_line(&printable(&format!("left out      {write}")))),
    };
    let mut staged = runtime.block_on(Staged::new(&config, store, &source.backup, forks, &report))?;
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

    let stale = source.stale.clone().filter(|_| !arguments.accept_stale);
    let losses = [describe_loss(staged.totals), describe_left_out(&staged)];
    let loss = losses.into_iter().flatten().filter(|_| !arguments.accept_loss);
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
    let backups = later
        .backups
        .iter()
        .filter(|backup| until.is_some() || backup.has_forked_backups);
    let mut same_history = Vec::new();
    let mut forked = Vec::new();
    for state in later.own.iter().chain(backups) {
        let history = later.compare_history(state).map_err(RebuildError::from)?;
        if history.has_forked {
            forked.push((state, history.shared_through));
        } else {
            same_history.push(state);
        }
    }

    // With a time, leaving out later versions is the purpose. But the backups may end before that time.
    let is_own = |state: &Fetched| later.own.as_ref().is_some_and(|own| std::ptr::eq(own, state));
    let is_at_end = same_history
        .iter()
        .all(|state| is_own(state) || state.position() <= position);
    let is_before_until = |object: &ObjectRecord| {
        until.is_none_or(|until| object.modified.0.cast_signed() <= until.as_millisecond())
    };
    let is_expected = |object: &ObjectRecord| (until.is_none() || is_at_end) && is_before_until(object);
    match same_history.iter().max_by_key(|state| state.position()) {
        Some(newer) if newer.position() > position => staged.compare(&newer.state.view(), &is_expected, report)?,
        _ if until.is_some() && later.own.is_none() => warn(
            "the backups end before that time, so any writes in between are left out; `holdfast rebuild` finds them on the backends".to_owned(),
        ),
        _ => {}
    }

    // The node's metadata comes first, and has everything that its own history's backups have.
    let mut compared = Vec::<Lineage>::new();
    for (state, shared_through) in forked {
        let lineage = state.lineage().map_err(RebuildError::from)?;
        if !compared.iter().any(|known| known.contains(&lineage)) {
            let restored = staged.draft.view();
            staged.totals.lost_versions += list_unshared(
                &state.state.view(),
                &restored,
                shared_through,
                &is_before_until,
                report,
            )?;
            compared.push(lineage);
        }
    }
    Ok(())
}

fn check_file(config: &Config, file: &Path) -> Result<Restore, IncarnationError> {
    Ok(Restore::check_and_warn(&config.node, file, &warn)?)
}

fn find(arguments: &RestoreArgs, config: &Config) -> Result<Candidates, CommandError> {
    let refusal = |why: &str| CommandError::Other(why.into());
    match &arguments.backup {
        None => {
            let newest = automatic_backup(config, arguments.until)?.ok_or_else(|| {
                refusal(
                    "the backends hold no automatic backup; if a provider was added after this machine's recovery kit \
                     was written, use a newer kit; otherwise name a backup file, or run `holdfast rebuild`",
                )
            })?;
            Ok(Candidates::States(newest.into_histories()))
        }
        Some(file) if !file.is_dir() => Ok(Candidates::File(check_file(config, file)?)),
        Some(folder) if folder.join("IDENTITY").is_file() => Ok(Candidates::States(vec![
            runtime()?.block_on(read_replaced(config, folder))?,
        ])),
        Some(_) => Err(refusal(
            "that folder holds no metadata; name a backup file, or a folder `replaced-N` of the data directory",
        )),
    }
}

/// Takes the newest history and returns the others too. Metadata in a conflict is replaced by a history that it lacks,
/// because `recover` and `rebuild` are the commands that keep its own.
fn choose(
    candidates: Candidates,
    own: Option<&Fetched>,
    config: &Config,
) -> Result<(Source, Vec<Fetched>), CommandError> {
    let mut states = match candidates {
        Candidates::States(states) => states,
        Candidates::File(backup) => {
            let source = Source {
                lineage: lineage_of(&backup)?,
                backup,
                stale: None,
                has_forked_backups: false,
                _file: None,
            };
            return Ok((source, Vec::new()));
        }
    };
    let lineage_of_state = |state: &Fetched| state.lineage().map_err(RebuildError::from);
    let mut chosen = 0;
    if let Some(own) = own.filter(|own| own.conflict.is_some()) {
        let own = lineage_of_state(own)?;
        let lineages = states
            .iter()
            .map(lineage_of_state)
            .collect::<Result<Vec<_>, _>>()?;
        chosen = lineages
            .iter()
            .position(|lineage| !own.contains(lineage))
            .unwrap_or(0);
    }
    let fetched = states.remove(chosen);
    print_time("backup of", &fetched)?;
    for other in &states {
        let end = time_of(other)?;
        warn(format!(
            "the backups also hold another history; to restore that one, pass `--until {end}`"
        ));
    }
    let lineage = lineage_of_state(&fetched)?;
    let stale = describe_staleness(&fetched, config)?;
    let has_forked_backups = fetched.has_forked_backups;
    let file = fetched.into_file(&config.node)?;
    let source = Source {
        backup: check_file(config, file.path())?,
        lineage,
        stale,
        has_forked_backups,
        _file: Some(file),
    };
    Ok((source, states))
}

/// On new machines the disks are blank, so no operator can remove that cause.
fn describe_staleness(fetched: &Fetched, config: &Config) -> Result<Option<String>, RebuildError> {
    if !fetched.may_be_stale {
        return Ok(None);
    }
    let backends = config.cluster.backends.iter();
    let disks: Vec<_> = backends
        .filter(|backend| !backend.kind.is_provider() && !config.cluster.replaced.contains_key(&backend.name))
        .map(|backend| &backend.name)
        .collect();
    if fetched.is_known_stale || disks.is_empty() || disks.iter().any(|disk| !fetched.unread.contains(disk)) {
        return Ok(Some(STALE.to_owned()));
    }
    let others: Vec<_> = fetched
        .unread
        .iter()
        .filter(|name| !disks.contains(name) && !config.cluster.replaced.contains_key(*name))
        .map(BackendName::as_str)
        .collect();
    let also = if others.is_empty() {
        String::new()
    } else {
        format!(", as may {}, which cannot be read", others.join(" and "))
    };
    let time = fetched.state.time()?.0;
    let now = raft_time::timestamp().as_millisecond().unsigned_abs();
    Ok(Some(format!(
        "nothing was changed, because the disks are blank or out of reach, as on new machines. The old disks may hold a \
         newer backup{also}. The providers' backup has the changes until {} ({} ago); if the old disks are lost, pass \
         --accept-stale to restore it",
        moment(time),
        span(now.saturating_sub(time))
    )))
}

/// A follower's metadata can be behind the automatic backups of its incarnation.
async fn read_replaced(config: &Config, folder: &Path) -> Result<Fetched, CommandError> {
    let own = read_folder(&config.node, folder).await?;
    if own.is_split() {
        return Ok(own);
    }
    let newest = fetch(config, MillisUtc(u64::MAX), Some(own.position().0), &warn).await;
    let newest = newest.unwrap_or_else(|error| {
        warn(format!(
            "cannot check whether the folder is behind the automatic backups: {error}"
        ));
        None
    });
    let mut backups = newest.map_or_else(Vec::new, Fetched::into_histories);
    backups.retain(|backup| backup.state.identity() == own.state.identity());
    let Some(mut backup) = own.take_successor(&mut backups).map_err(RebuildError::from)? else {
        return Ok(own);
    };
    warn("the folder is behind the automatic backups of its incarnation, so those are used".to_owned());
    backup.may_be_stale = false;
    Ok(backup)
}

fn print_totals(
    Staged {
        totals,
        moved,
        later,
        left_out_writes,
        ..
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
    if left_out_writes.is_some() {
        warn(
            "the backends hold the writes of two histories, and a restore keeps one. The other's deletes and copies \
             are not restored, and cannot be listed"
                .to_owned(),
        );
    }
    Ok(())
}

/// A file whose footer cannot be read may be an acknowledged write too.
fn describe_left_out(staged: &Staged) -> Option<String> {
    let writes = staged.left_out_writes.filter(|_| staged.later > 0)?;
    Some(format!(
        "{} replicas with {writes} listed writes would be left out, so nothing was changed; run `holdfast rebuild`, \
         which keeps the PUTs of both histories, or pass --accept-loss. A rebuild cannot merge them once the restored \
         cluster has run",
        staged.later
    ))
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
