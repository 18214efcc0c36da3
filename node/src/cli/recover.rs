//! `holdfast recover` and `holdfast restore`: start a new cluster incarnation from one stopped node.

use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use raft::{CopyAbout, NewLife, Survey};
use raft_types::{MillisUtc, NodeName};

use super::{CommandError, print_line};
use crate::assembly::{LifeSign, Others, Recovery, Restore};
use crate::backup::fetch::{Fetched, fetch};
use crate::config::{Config, Loader, NodeConfig, PeerConfig, Problems};
use crate::rebuild::RebuildError;
use crate::recovery::incarnation::NewLifeError;

/// Failure to start a new incarnation.
#[derive(Debug, thiserror::Error)]
pub(super) enum IncarnationError {
    #[error(transparent)]
    Config(#[from] Problems),
    #[error("cannot start threads: {0}")]
    Runtime(io::Error),
    #[error(transparent)]
    NewLife(#[from] NewLifeError),
    #[error(transparent)]
    Rebuild(Box<RebuildError>),
}

#[derive(Args)]
pub(super) struct RecoverArgs {
    /// Configuration file of the stopped node.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Start the new incarnation. Without this flag the command only shows the node's state.
    #[arg(long)]
    yes: bool,
    /// Declare a node permanently lost even though its state cannot be checked. Can be repeated.
    #[arg(long, value_name = "NAME")]
    dead: Vec<NodeName>,
}

#[derive(Args)]
pub(super) struct RestoreArgs {
    /// Configuration file of the node. Its data directory must be empty.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Backup file written by `holdfast admin backup`. Without it, the automatic backups on the backends are used; they
    /// are unpacked in $TMPDIR, which needs three times the size of the metadata.
    #[arg(value_name = "BACKUP")]
    backup: Option<PathBuf>,
    /// Leave out the changes after this time, such as 2027-01-31T14:00:00Z.
    #[arg(long, value_name = "TIME", conflicts_with = "backup")]
    until: Option<jiff::Timestamp>,
    /// Restore although a backend or a file of the automatic backups cannot be read, and may hold later changes.
    #[arg(long, conflicts_with = "backup")]
    accept_stale: bool,
    /// Declare a node permanently lost even though its state cannot be checked. Can be repeated.
    #[arg(long, value_name = "NAME")]
    dead: Vec<NodeName>,
}

pub(super) fn load(config: &Path) -> Result<Config, IncarnationError> {
    let mut config = Loader::new().file(config).load()?.config;
    // Every known member must be checked before a new incarnation starts, also without a backup that lists them.
    if let Some(cluster) = &mut config.node.cluster {
        for (name, addr) in &config.cluster.file.saved.members {
            if let Ok(name) = name.parse()
                && cluster.peers.iter().all(|peer| peer.name != name)
            {
                cluster.peers.push(PeerConfig {
                    name,
                    addr: addr.clone(),
                });
            }
        }
    }
    Ok(config)
}

pub(super) fn runtime() -> Result<tokio::runtime::Runtime, IncarnationError> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    runtime.map_err(IncarnationError::Runtime)
}

/// Shows the state of a surviving node and, with `--yes`, makes it the only member.
pub(super) fn recover(arguments: &RecoverArgs) -> Result<(), CommandError> {
    let config = load(&arguments.config)?;
    let local = &config.node;
    let recovery = runtime()?
        .block_on(Recovery::prepare(&config, &arguments.dead))
        .map_err(IncarnationError::from)?;
    print_line(&known(local, &recovery.survey, &recovery.others))?;
    recovery.check_others().map_err(IncarnationError::from)?;
    if !arguments.yes {
        eprintln!(
            "holdfast: nothing was changed. --yes starts a new incarnation of the cluster with {} as its only \
             member: log entries after {} are committed even if they were never acknowledged to a client, and \
             entries that only the lost nodes had are lost. If several nodes survived, choose the one with the \
             highest term, then the highest last entry",
            local.name, recovery.survey.committed
        );
        return Ok(());
    }
    let begun = recovery.begin().map_err(IncarnationError::from)?;
    report(local, &begun);
    Ok(())
}

/// Starts a new incarnation from a backup.
pub(super) fn restore(arguments: &RestoreArgs) -> Result<(), CommandError> {
    let config = load(&arguments.config)?;
    let fetched = if arguments.backup.is_none() {
        automatic_backup(&config, arguments.until)?
    } else {
        None
    };
    if fetched.as_ref().is_some_and(|fetched| fetched.may_be_stale) && !arguments.accept_stale {
        let why = "this may not be the newest state, so nothing was changed; make all backends reachable (a node serves its disks while `holdfast serve` runs), or pass --accept-stale";
        return Err(CommandError::Other(why.into()));
    }
    let none = || {
        CommandError::Other(
            "the backends hold no automatic backup; name a backup file, or run `holdfast rebuild`".into(),
        )
    };
    let file = arguments
        .backup
        .as_ref()
        .or(fetched.as_ref().map(|fetched| &fetched.file))
        .ok_or_else(none)?;
    let backup = Restore::check(&config.node, file).map_err(IncarnationError::from)?;
    print_line(&held(&backup.about))?;
    let begun = runtime()?
        .block_on(backup.begin(&config, &arguments.dead))
        .map_err(IncarnationError::from)?;
    report(&config.node, &begun);
    Ok(())
}

/// Turns the automatic backups on the backends into one file, if there are any.
pub(super) fn automatic_backup(
    config: &Config,
    until: Option<jiff::Timestamp>,
) -> Result<Option<Fetched>, CommandError> {
    let until = MillisUtc(until.map_or(u64::MAX, |until| until.as_millisecond().max(0).unsigned_abs()));
    let fetched = runtime()?.block_on(fetch(config, until, &|warning| {
        eprintln!("holdfast: warning: {}", super::printable(&warning));
    }))?;
    if let Some(Ok(time)) = fetched
        .as_ref()
        .map(|fetched| jiff::Timestamp::from_millisecond(fetched.time.0.cast_signed()))
    {
        print_line(&format!("backup of     {time}"))?;
    }
    Ok(fetched)
}

pub(super) fn report(local: &NodeConfig, begun: &NewLife) {
    eprintln!(
        "holdfast: started incarnation {} with {} as its only member; run `holdfast serve` next. Other nodes must \
         rejoin: with the line from `holdfast admin nodes invite --replace NAME` or, without cluster.settings_file, \
         with empty data directories, using `cluster.discovery`, or `cluster.join` and a new token",
        begun.incarnation.counter, local.name
    );
}

fn held(about: &CopyAbout) -> String {
    format!(
        "cluster       {}\nincarnation   {}\nlast entry    {} in term {}\nsize          {} bytes",
        about.cluster, about.incarnation.counter, about.index, about.term, about.bytes
    )
}

fn known(local: &NodeConfig, survey: &Survey, others: &Others) -> String {
    let uncertain = survey.last_index.saturating_sub(survey.committed);
    let mut lines = vec![
        format!("cluster       {}", survey.cluster),
        format!("incarnation   {}", survey.incarnation.counter),
        format!("node          {}", local.name),
        format!("members       {}", survey.voters.join(", ")),
        format!("last entry    {} in term {}", survey.last_index, survey.last_term),
        format!(
            "committed     {}, as far as this node knows; {uncertain} entries follow",
            survey.committed
        ),
        format!("applied       {}", survey.applied),
    ];
    lines.extend(others.nodes.iter().map(|other| {
        let said = match &other.sign {
            LifeSign::Member(cluster, incarnation) => {
                format!(
                    "is running in cluster {cluster}, incarnation {}",
                    incarnation.counter
                )
            }
            LifeSign::Free => "is running but belongs to no cluster".to_owned(),
            LifeSign::Unclear { address, why } => {
                format!("may be running: {address} accepts connections but cannot be queried: {why}")
            }
            LifeSign::Gone(why) => format!("is unreachable: {why}"),
            LifeSign::Unasked => "cannot be queried without a `cluster` section".to_owned(),
        };
        format!("{:<13} {said}", other.name)
    }));
    lines.join("\n")
}
