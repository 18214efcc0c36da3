//! `holdfast recover`, and what it shares with `restore` and `rebuild`.

use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use node_cluster::attachment::standalone_disk;
use node_cluster::backup::fetch::{Fetched, fetch};
use node_cluster::backup::lineage::Lineage;
use node_config::{Config, Loader, NodeConfig, PeerConfig, Problems};
use node_recovery::destination::Destination;
use node_recovery::incarnation::other_members::{LifeSign, Others};
use node_recovery::incarnation::{NewLifeError, Recovery, Restore};
use node_recovery::rebuild::RebuildError;
use node_recovery::rebuild::draft::Draft;
use node_recovery::restore::{Loss, Report, list_absent, list_unshared};
use node_recovery::revocations::{AccessReport, LaterStates, carry_marks};
use node_storage::replicas::markers::Conflict;
use raft::{NewLife, Survey};
use raft_machine::feed;
use raft_types::{IncarnationCounter, MillisUtc, NodeName};

use super::{CommandError, print_line};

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
    /// Start the new incarnation. Without this flag the command only shows the node's state and what would be lost.
    #[arg(long)]
    yes: bool,
    /// Recover although the backends or the automatic backups have versions that this node lacks.
    #[arg(long, requires = "yes")]
    accept_loss: bool,
    /// Declare a node permanently lost even though its state cannot be checked. Can be repeated.
    #[arg(long, value_name = "NAME")]
    dead: Vec<NodeName>,
}

pub(super) fn load(config: &Path) -> Result<Config, IncarnationError> {
    let mut config = Loader::new().file(config).load()?.config;
    standalone_disk::resolve_offline(&mut config);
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

pub(super) fn runtime() -> Result<raft_time::host::Runtime, IncarnationError> {
    let runtime = raft_time::host::Runtime::build(tokio::runtime::Builder::new_multi_thread().enable_all());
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
        let committed = recovery.survey.committed;
        // The survey must succeed on every survivor, so that the operator can choose one.
        if let Err(error) = preview(&config, recovery) {
            warn(format!("--yes would fail: {error}"));
        }
        eprintln!(
            "holdfast: nothing was changed. --yes starts a new incarnation of the cluster with {} as its only \
             member: log entries after {} are committed even if they were never acknowledged to a client, and \
             entries that only the lost nodes had are lost. If several nodes survived, choose the one with the \
             highest term, then the highest last entry",
            local.name, committed
        );
        return Ok(());
    }
    let begun = match recovery.completed().map_err(IncarnationError::from)? {
        Some(begun) => begun,
        None => stage(&config, recovery, arguments.accept_loss)
            .inspect_err(|_| discard_stage(local))?
            .commit()?,
    };
    report(local, &begun);
    Ok(())
}

/// Runs the checks of a recovery and prints its report.
fn preview(config: &Config, recovery: Recovery) -> Result<(), CommandError> {
    if recovery.completed().map_err(IncarnationError::from)?.is_none() {
        let checked = stage(config, recovery, false).map(drop);
        discard_stage(&config.node);
        checked?;
    }
    Ok(())
}

/// Opening the data directory removes an uncommitted incarnation, under the directory's lock.
fn discard_stage(local: &NodeConfig) {
    let reopen = || -> Result<(), IncarnationError> {
        drop(runtime()?.block_on(node_recovery::incarnation::open(local))?);
        Ok(())
    };
    if let Err(error) = reopen() {
        warn(format!(
            "a copy of the metadata may stay in the data directory until the node starts: {error}"
        ));
    }
}

/// The automatic backups can be ahead of a survivor that was cut off.
fn stage(config: &Config, recovery: Recovery, accepts_loss: bool) -> Result<Draft, CommandError> {
    let survey = recovery.survey.clone();
    // A survivor without a `cluster` section has no secret. Its settings then count as not compared.
    let secret = node_recovery::incarnation::earlier_secret(&config.node).ok();
    let fingerprints = recovery.log_fingerprints();
    let mut draft = Draft::new(recovery.stage().map_err(IncarnationError::from)?);
    let mut later = LaterStates::default();
    runtime()?.block_on(later.add_backups(config, survey.incarnation.counter, &warn));
    let conflict =
        Conflict::of_incarnation(&draft.view(), survey.incarnation.counter).map_err(RebuildError::from)?;
    let halted_at = conflict.as_ref().and_then(|conflict| conflict.halted_at);
    let position = (survey.incarnation.counter, halted_at.unwrap_or(survey.last_index));
    let lineage = Lineage::new(
        &draft.view(),
        survey.incarnation,
        survey.last_index,
        fingerprints,
        conflict.as_ref(),
    );
    later.origin = Some(lineage.map_err(RebuildError::from)?);
    // If this node went on serving in a conflict, the backups may be a copy's, which must not decide its access.
    let none = LaterStates::default();
    let is_split = conflict.as_ref().is_some_and(Conflict::is_split);
    let trusted = if is_split { &none } else { &later };
    print_access(&trusted.carry_revocations(config, &mut draft, position, secret.as_ref())?);
    carry_marks(&config.node, &mut draft, &warn)?;
    let event_clock = feed::latest_clock(&draft.view()).map_err(RebuildError::from)?;
    if event_clock.is_some() {
        warn(feed::SEQUENCER_WARNING.to_owned());
    }
    let lost = list_missed_versions(&later, &draft, position, is_split)?;
    if lost > 0 && !accepts_loss && conflict.is_none() {
        let has_forked = later
            .forks()
            .map_err(RebuildError::from)?
            .has_any_from(position.0);
        let remedy = if has_forked {
            "run `holdfast rebuild`, which keeps the PUTs of both histories"
        } else {
            "run `holdfast restore` instead"
        };
        let refusal = format!(
            "the automatic backups have the listed versions, which this node lacks, so nothing was changed; {remedy}, \
             or pass --accept-loss"
        );
        return Err(CommandError::Other(refusal.into()));
    }
    if let Some(conflict) = conflict.filter(|_| !accepts_loss) {
        let refusal = format!(
            "the backends have changes that this node lacks ({}), so nothing was changed; pass --accept-loss to \
             quarantine them, or run `holdfast rebuild` to recover the writes",
            conflict.evidence.description
        );
        return Err(CommandError::Other(refusal.into()));
    }
    Ok(draft)
}

/// Prints the versions that the newest automatic backups have and the recovered node lacks. Returns their number.
fn list_missed_versions(
    later: &LaterStates,
    draft: &Draft,
    position: (IncarnationCounter, u64),
    is_split: bool,
) -> Result<u64, RebuildError> {
    let print = |loss: Loss| {
        let line = format!("lost          {}", loss.because("this node is behind the backup"));
        let _ = print_line(&node_common::human::printable(&line));
    };
    let report = Report {
        warn: &warn,
        lost: &print,
        left_out: &drop,
    };
    let newest = later.backups.iter().map(|backup| backup.position().0).max();
    let mut lost = 0;
    for backup in later
        .backups
        .iter()
        .filter(|backup| Some(backup.position().0) == newest)
    {
        let view = backup.state.view();
        let history = later.compare_history(backup)?;
        if backup.position().0 == position.0 && (is_split || history.has_forked) {
            lost += list_unshared(&view, &draft.view(), history.shared_through, &|_| true, &report)?;
        } else if backup.position() > position {
            lost += list_absent(&view, &draft.view(), &|_| true, &report)?;
        }
    }
    Ok(lost)
}

/// The history of a backup file.
pub(super) fn lineage_of(backup: &Restore) -> Result<Lineage, CommandError> {
    let state = Fetched::from_copy(&mut backup.copy().map_err(IncarnationError::from)?)?;
    Ok(state.lineage().map_err(RebuildError::from)?)
}

/// Prints what a recovery takes back, which revocations it keeps, and which it may undo.
pub(super) fn print_access(report: &AccessReport) {
    let taken_back = report
        .taken_back
        .iter()
        .map(|what| format!("taken back    {what}"));
    let differences = report
        .differences
        .iter()
        .map(|what| format!("differs       {what}"));
    let revoked = report.revoked.iter().map(|what| format!("stays revoked {what}"));
    let valid = report.valid.iter().map(|what| format!("valid         {what}"));
    for line in taken_back.chain(differences).chain(revoked).chain(valid) {
        // A closed output must not interrupt the recovery.
        let _ = print_line(&node_common::human::printable(&line));
    }
    report.warnings.iter().cloned().for_each(warn);
}

/// Reads the automatic backups on the backends, if there are any.
pub(super) fn automatic_backup(
    config: &Config,
    until: Option<jiff::Timestamp>,
) -> Result<Option<Fetched>, CommandError> {
    let until = MillisUtc(until.map_or(u64::MAX, |until| until.as_millisecond().max(0).unsigned_abs()));
    Ok(runtime()?.block_on(fetch(config, until, None, &warn))?)
}

/// Unconditional, because the metadata keeps no record of a purge.
pub(super) fn print_purge_reminder() {
    eprintln!(
        "holdfast: purged keys can return in a recovery; if the audit log has `admin.history.purge` events, check those \
         keys and repeat `holdfast admin buckets history purge`"
    );
}

pub(super) fn warn(warning: String) {
    eprintln!("holdfast: warning: {}", node_common::human::printable(&warning));
}

pub(super) fn time_of(fetched: &Fetched) -> Result<jiff::Timestamp, RebuildError> {
    Ok(jiff::Timestamp::from_millisecond(fetched.state.time()?.0.cast_signed()).unwrap_or_default())
}

pub(super) fn print_time(label: &str, fetched: &Fetched) -> Result<(), CommandError> {
    print_line(&format!("{label:<13} {}", time_of(fetched)?))
}

/// Puts a new incarnation in place, and prints what to do next.
pub(super) fn finish(
    destination: Destination,
    local: &NodeConfig,
    begun: &NewLife,
) -> Result<(), CommandError> {
    if let Err(error) = super::standalone::restore_secret(local) {
        warn(format!(
            "cannot copy the cluster secret to {}: {error}; copy it there before you run `serve DIR`",
            node_identity::secret::own_place(&local.data_dir).display()
        ));
    }
    if let Some(folder) = destination.finish()? {
        print_line(&format!("old metadata  {}", folder.display()))?;
        eprintln!(
            "holdfast: to undo this, pass the old metadata's folder to `holdfast restore`; otherwise delete it later"
        );
    }
    report(local, begun);
    Ok(())
}

impl From<RebuildError> for CommandError {
    fn from(error: RebuildError) -> Self {
        IncarnationError::Rebuild(Box::new(error)).into()
    }
}

pub(super) fn report(local: &NodeConfig, begun: &NewLife) {
    eprintln!(
        "holdfast: started incarnation {} with {} as its only member; start the node next, with `systemctl start \
         holdfast` or `holdfast serve`. Other nodes must rejoin: with the line from `holdfast admin cluster nodes invite \
         --replace NAME` or, without cluster.settings_file, with their metadata moved aside, using `cluster.discovery`, \
         or `cluster.join` and a new token",
        begun.incarnation.counter, local.name
    );
    eprintln!(
        "holdfast: jobs that delete or overwrite data are held; review and resume them with `holdfast admin jobs held`"
    );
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
