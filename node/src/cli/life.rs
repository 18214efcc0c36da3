//! `holdfast recover` and `holdfast restore`: a new life of a cluster, begun by one stopped node.

use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use raft::{CopyAbout, NewLife, Survey};
use raft_types::NodeName;

use super::{CommandError, say};
use crate::assembly::{LifeSign, NewLifeError, Others, Recovery, Restore};
use crate::config::{Config, Loader, NodeConfig, Problems};
use crate::rebuild::RebuildError;

/// Why no new life began.
#[derive(Debug, thiserror::Error)]
pub(super) enum LifeError {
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
    /// The configuration file of the stopped node.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Begins the new life. Without this the command only shows what the node knows.
    #[arg(long)]
    yes: bool,
    /// A node that is lost for ever, although it cannot be asked whether it lives. May be given several times.
    #[arg(long, value_name = "NAME")]
    dead: Vec<NodeName>,
}

#[derive(Args)]
pub(super) struct RestoreArgs {
    /// The configuration file of the node, whose data directory is empty.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// The backup, as `holdfast admin backup` has written it.
    #[arg(value_name = "BACKUP")]
    backup: PathBuf,
    /// A node that is lost for ever, although it cannot be asked whether it lives. May be given several times.
    #[arg(long, value_name = "NAME")]
    dead: Vec<NodeName>,
}

pub(super) fn load(config: &Path) -> Result<Config, LifeError> {
    Ok(Loader::new().file(config).load()?.config)
}

pub(super) fn runtime() -> Result<tokio::runtime::Runtime, LifeError> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    runtime.map_err(LifeError::Runtime)
}

/// Shows what a survivor knows, and lets it go on alone if it is told to.
pub(super) fn recover(arguments: &RecoverArgs) -> Result<(), CommandError> {
    let config = load(&arguments.config)?;
    let local = &config.node;
    let recovery = runtime()?
        .block_on(Recovery::prepare(&config, &arguments.dead))
        .map_err(LifeError::from)?;
    say(&known(local, &recovery.survey, &recovery.others))?;
    recovery.check_others().map_err(LifeError::from)?;
    if !arguments.yes {
        eprintln!(
            "holdfast: nothing was changed. With --yes a new life of the cluster begins, with {} as its only member: \
             entries after {} come true even if no client was told that they did, and what only the lost nodes knew \
             is lost. Of several survivors take the one with the highest term, and of these the one with the \
             highest last entry",
            local.name, recovery.survey.committed
        );
        return Ok(());
    }
    let begun = recovery.begin().map_err(LifeError::from)?;
    tell(local, &begun);
    Ok(())
}

/// Begins a new life from a backup.
pub(super) fn restore(arguments: &RestoreArgs) -> Result<(), CommandError> {
    let config = load(&arguments.config)?;
    let backup = Restore::check(&config.node, &arguments.backup).map_err(LifeError::from)?;
    say(&held(&backup.about))?;
    let begun = runtime()?
        .block_on(backup.begin(&config, &arguments.dead))
        .map_err(LifeError::from)?;
    tell(&config.node, &begun);
    Ok(())
}

pub(super) fn tell(local: &NodeConfig, begun: &NewLife) {
    eprintln!(
        "holdfast: the cluster begins its life {} with {} alone; `holdfast serve` goes on from here. Other nodes join \
         again with empty data directories, and with `cluster.join` and a new token in the place of `cluster.peers`",
        begun.incarnation.counter, local.name
    );
}

fn held(about: &CopyAbout) -> String {
    format!(
        "cluster       {}\nlife          {}\nlast entry    {} in term {}\nsize          {} bytes",
        about.cluster, about.incarnation.counter, about.index, about.term, about.bytes
    )
}

fn known(local: &NodeConfig, survey: &Survey, others: &Others) -> String {
    let uncertain = survey.last_index.saturating_sub(survey.committed);
    let mut lines = vec![
        format!("cluster       {}", survey.cluster),
        format!("life          {}", survey.incarnation.counter),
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
            LifeSign::Member(cluster, life) => format!("lives in cluster {cluster}, life {}", life.counter),
            LifeSign::Free => "answers and belongs to no cluster".to_owned(),
            LifeSign::Unclear { address, why } => {
                format!("may live: somebody listens at {address} and cannot be asked: {why}")
            }
            LifeSign::Gone(why) => format!("does not answer: {why}"),
            LifeSign::Unasked => "cannot be asked without a `cluster` section".to_owned(),
        };
        format!("{:<13} {said}", other.name)
    }));
    lines.join("\n")
}
