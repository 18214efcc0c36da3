//! `holdfast heal`: the way back for a node that alone has acknowledged changes.

mod changes;
mod export;

use std::path::PathBuf;

use clap::Args;
use node_cli::output::write_line;
use node_common::human::printable;
use node_recovery::incarnation::require_roots_own;
use node_server::lifecycle::AssembleError as Error;
use raft::{Divergence, Fatal, OpenOptions};

use super::recover::{load, runtime, warn};

const NEXT_STEPS: &str = "\
holdfast: nothing was changed. The cluster lacks these changes; the list also has those that were refused. To get them back:
holdfast:   1. Repeat the revocations, deletes and other changes on the cluster. Until then, revoked access works again.
holdfast:   2. Run this with `--export DIR`, and upload the files that clients have not replaced since.
holdfast:   3. Run this with `--discard`. The node rejoins, and the replicas of the listed objects are deleted.
holdfast: to keep this node's history and lose the cluster's instead, stop all nodes and run `holdfast recover` here";

#[derive(Args)]
pub(super) struct HealArgs {
    /// Configuration file of the node.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Write the objects that only this node has into this new directory, unencrypted, as BUCKET/KEY.
    #[arg(long, value_name = "DIR")]
    export: Option<PathBuf>,
    /// Discard the changes, and let the node fetch the cluster's metadata. With --export, only if that is complete.
    #[arg(long)]
    discard: bool,
}

pub(super) fn heal(arguments: &HealArgs) -> Result<(), Error> {
    let config = load(&arguments.config)?;
    let local = &config.node;
    require_roots_own(&local.data_dir)?;
    let options = OpenOptions {
        path: local.data_dir.clone(),
        node_name: local.name.clone(),
        fatal: Fatal::abort(),
    };
    let divergence = Divergence::open(options)?.ok_or_else(|| {
        format!(
            "{} is not known to have changes that its cluster lacks; see `holdfast admin status`",
            local.name
        )
    })?;
    list(&divergence)?;
    if let Some(folder) = &arguments.export {
        runtime()?.block_on(Box::pin(export::export(&config, &divergence, folder)))?;
    }
    if arguments.discard {
        divergence.discard()?;
        eprintln!(
            "holdfast: once it is running, {} moves its metadata aside and fetches the cluster's",
            local.name
        );
    } else {
        eprintln!("{NEXT_STEPS}");
    }
    Ok(())
}

fn list(divergence: &Divergence) -> Result<(), Error> {
    let view = divergence.view();
    let mut failure = None;
    divergence.visit_proposals(|time, proposal| {
        let time = jiff::Timestamp::from_millisecond(time.0.cast_signed()).unwrap_or_default();
        for change in changes::describe(&view, proposal) {
            failure = failure
                .take()
                .or(write_line(&printable(&format!("{time:.0}  {change}"))).err());
        }
    })?;
    if !divergence.is_log_complete() {
        warn(
            "the log no longer has the first of the changes; --export therefore writes every object"
                .to_owned(),
        );
    }
    failure.map_or(Ok(()), |error| Err(error.into()))
}
