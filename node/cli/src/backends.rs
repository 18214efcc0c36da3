//! `holdfast admin backends`.

use std::collections::BTreeSet;
use std::time::Duration;

use api_admin::proto::cluster_client::ClusterClient;
use api_admin::proto::transfers_client::TransfersClient;
use api_admin::proto::{
    BackendAction, ChangeBackendRequest, Drain, ListLossesRequest, ListTransfersRequest, Loss,
    ProbeBackendRequest, RedundancyChange, VersionLock, VersionLocks,
};
use api_admin::{AdminConnection, CallError, Error};
use clap::{Args, Subcommand};

use crate::kept_replicas::{Sweep, announce};
use crate::show::UNKNOWN;
use crate::table::{bytes, span, table, text};
use crate::{AdminError, OutputFormat, consent, follow, placement, probe, show};

#[derive(Subcommand)]
pub(crate) enum BackendsCommand {
    /// List backends with their usage and the nodes that can use them.
    List,
    /// Reattach a configured backend after its removal, or rewrite its missing or damaged identity object. New
    /// backends are attached automatically.
    Attach {
        /// Backend name.
        name: String,
    },
    /// Detect the capabilities of a backend's provider (about 15 requests). Only the node that runs the probe uses the
    /// result.
    Probe {
        /// Backend name.
        name: String,
    },
    /// Stop placing replicas on a backend, move its replicas elsewhere, and show progress. The drain continues if this
    /// command is interrupted.
    Drain {
        #[command(flatten)]
        backend: Leaving,
        /// Remove the backend once it is empty.
        #[arg(long)]
        remove: bool,
    },
    /// Stop placing new replicas on a backend, without moving those it has.
    Cordon {
        /// Backend name.
        name: String,
    },
    /// Let a cordoned backend take new replicas again.
    Uncordon {
        /// Backend name.
        name: String,
    },
    /// Show the progress of each drain, its estimated time left, and what it is waiting for.
    Progress,
    /// Cancel a drain so that the backend accepts new objects again. Replicas already moved are not moved back.
    Cancel {
        /// Backend name.
        name: String,
    },
    /// Remove a backend that holds no replicas, after deleting its garbage and running a final sweep.
    Remove {
        #[command(flatten)]
        backend: Leaving,
        /// Remove a failed backend even though it holds data. Lists the objects that will be lost and asks for
        /// confirmation.
        #[arg(long)]
        accept_loss: bool,
        /// Skip the confirmation prompt.
        #[arg(long, requires = "accept_loss")]
        yes: bool,
    },
    /// List objects and uploads that have no healthy replica, because a backend was removed or the replicas are missing
    /// or damaged.
    Lost {
        /// Also list the objects and uploads that would be lost if this backend were removed.
        #[arg(long, value_name = "NAME")]
        without: Option<String>,
    },
}

#[derive(Args)]
pub(crate) struct Leaving {
    /// Backend name.
    name: String,
    /// Return once the operation has started. By default the command waits for completion, ignoring --timeout.
    #[arg(long)]
    detach: bool,
}

impl BackendsCommand {
    pub(crate) async fn at(
        self,
        node: &AdminConnection,
        timeout: Duration,
        form: OutputFormat,
    ) -> Result<(), AdminError> {
        match self {
            Self::List => {}
            Self::Attach { name } => {
                change(node, &name, BackendAction::Attach).await?;
                follow::attachment(node, &name, timeout).await?;
            }
            Self::Drain {
                backend,
                remove: false,
            } => backend.begin(node, BackendAction::Drain).await?,
            Self::Drain {
                backend,
                remove: true,
            } => backend.begin(node, BackendAction::DrainAndRemove).await?,
            Self::Probe { name } => {
                let request = ProbeBackendRequest { backend: name };
                let probe = node.admin().probe_backend(request).await?;
                return form.write(probe.get_ref(), probe::show);
            }
            Self::Cordon { name } => return placement::cordon(node, name, true, form).await,
            Self::Uncordon { name } => return placement::cordon(node, name, false, form).await,
            Self::Progress => return form.write(&follow::drains(node).await?, |drains| show_drains(drains)),
            Self::Cancel { name } => change(node, &name, BackendAction::Cancel).await?,
            Self::Remove {
                backend,
                accept_loss: false,
                ..
            } => backend.begin(node, BackendAction::Remove).await?,
            Self::Remove { backend, yes, .. } => {
                if yes {
                    change(node, &backend.name, BackendAction::Fence).await?;
                    backend.report_losses(node, form).await?;
                } else {
                    backend.fence_with_consent(node, form).await?;
                }
                return Ok(backend.begin(node, BackendAction::Abandon).await?);
            }
            Self::Lost { without } => {
                let is_preview = without.is_some();
                let losses = all_losses(node, without).await?;
                form.write(&losses, |losses| show_losses(losses))?;
                if !is_preview {
                    point_out_failing_backends(node).await?;
                }
                point_out_running_imports(node).await?;
                return point_out_locks(node, &losses).await;
            }
        }
        form.write(&follow::backends(node).await?, |backends| {
            show::backends(backends)
        })
    }
}

impl Leaving {
    async fn report_losses(
        &self,
        node: &AdminConnection,
        form: OutputFormat,
    ) -> Result<Vec<Loss>, AdminError> {
        let losses = all_losses(node, Some(self.name.clone())).await?;
        form.write(&losses, |losses| show_losses(losses))?;
        eprintln!(
            "holdfast: without backend {}, {} objects and uploads have no healthy replica, and are permanently lost \
             unless repair can salvage them",
            self.name,
            losses.len()
        );
        point_out_locks(node, &losses).await?;
        let change = RedundancyChange {
            without: Some(self.name.clone()),
            ..RedundancyChange::default()
        };
        crate::classes::print_effect(node, change, &mut Vec::new()).await?;
        Ok(losses)
    }

    /// Declining must change nothing, so losses are listed before fencing and checked again afterwards.
    async fn fence_with_consent(&self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let name = &self.name;
        let listed = self.report_losses(node, form).await?;
        consent::obtain("abandon the backend").await?;
        change(node, name, BackendAction::Fence).await?;
        let more = count_unlisted(&listed, &all_losses(node, Some(name.clone())).await?);
        if more == 0 {
            return Ok(());
        }
        let why = format!(
            "{more} objects and uploads would be lost beyond what was listed. Backend {name} is draining and was \
             not abandoned: run the command again, or run `backends cancel {name}`"
        );
        Err(CallError::Said(Error::Changed(why)).into())
    }

    async fn begin(&self, node: &AdminConnection, action: BackendAction) -> Result<(), CallError> {
        if matches!(action, BackendAction::Remove | BackendAction::DrainAndRemove) {
            announce(node, Sweep::OfBackend(&self.name)).await;
        }
        change(node, &self.name, action).await?;
        if self.detach {
            return Ok(());
        }
        follow::note_on_interrupt(format!(
            "the drain of backend {} continues; `holdfast admin backends progress` shows it",
            self.name
        ));
        follow::drain(node, &self.name).await
    }
}

async fn change(node: &AdminConnection, name: &str, action: BackendAction) -> Result<(), CallError> {
    let request = ChangeBackendRequest {
        backend: name.to_owned(),
        action: action.into(),
    };
    node.admin().change_backend(request).await?;
    Ok(())
}

/// How many of `now` are not among `listed`.
fn count_unlisted(listed: &[Loss], now: &[Loss]) -> usize {
    let listed: BTreeSet<_> = listed.iter().collect();
    now.iter().filter(|loss| !listed.contains(loss)).count()
}

async fn all_losses(node: &AdminConnection, without: Option<String>) -> Result<Vec<Loss>, CallError> {
    let mut losses = Vec::new();
    let mut next = Some(String::new());
    while let Some(from) = next {
        let request = ListLossesRequest {
            without: without.clone(),
            from,
        };
        let page = node.admin().list_losses(request).await?.into_inner();
        losses.extend(page.losses);
        next = page.next;
    }
    Ok(losses)
}

/// Only a preview leaves out the replicas that cannot be read now, because their backend may come back.
async fn point_out_failing_backends(node: &AdminConnection) -> Result<(), CallError> {
    let drains = follow::drains(node).await?;
    for backend in follow::backends(node).await? {
        let is_abandoned = drains
            .iter()
            .any(|drain| drain.abandons && drain.backend == backend.name);
        if backend.stored_bytes > 0 && !backend.unusable_from.is_empty() && !is_abandoned {
            eprintln!(
                "holdfast: warning: backend {name} cannot be used from {nodes}, but this list counts on its replicas; \
                 `holdfast admin backends lost --without {name}` lists what depends on them",
                name = backend.name,
                nodes = backend.unusable_from.join(", ")
            );
        }
    }
    Ok(())
}

/// Each run of an import begins with an empty list of skipped objects, and looks for missing originals last.
async fn point_out_running_imports(node: &AdminConnection) -> Result<(), AdminError> {
    let mut client = TransfersClient::new(node.channel());
    let transfers = client
        .list_transfers(ListTransfersRequest {})
        .await?
        .into_inner()
        .transfers;
    for transfer in transfers {
        let is_running = matches!(transfer.state.as_str(), "listing" | "copying");
        if transfer.kind == "import" && is_running && transfer.left_objects > 0 {
            eprintln!(
                "holdfast: warning: import {} of bucket {} is running; until it has finished, this list may lack \
                 objects whose originals are missing",
                transfer.id, transfer.bucket
            );
        }
    }
    Ok(())
}

async fn point_out_locks(node: &AdminConnection, losses: &[Loss]) -> Result<(), AdminError> {
    for batch in losses.chunks(500) {
        let mut request = VersionLocks::default();
        request.versions.extend(batch.iter().cloned().filter_map(|loss| {
            let named = VersionLock {
                bucket: loss.bucket,
                key: loss.key,
                version: loss.version?,
                ..VersionLock::default()
            };
            Some(named)
        }));
        let locked = ClusterClient::new(node.channel())
            .find_locks(request)
            .await?
            .into_inner();
        for VersionLock {
            bucket,
            key,
            version,
            lock,
            ..
        } in locked.versions
        {
            eprintln!("holdfast: warning: Object Lock: version {version} of {key:?} in {bucket} is {lock}");
        }
    }
    Ok(())
}

fn show_losses(losses: &[Loss]) -> String {
    if losses.is_empty() {
        return "no objects or uploads are lost".to_owned();
    }
    let mut table = table(&["BUCKET", "KEY", "VERSION", ">MISSING"]);
    for loss in losses {
        let version = loss.version.as_deref().unwrap_or("(upload)");
        // Clients choose keys, so escape terminal control sequences.
        let key = loss.key.escape_debug().to_string();
        table.add_row([loss.bucket.clone(), key, version.to_owned(), bytes(loss.bytes)]);
    }
    let mut shown = text(&table);
    let mut versions = losses.iter().filter_map(|loss| loss.version.as_deref());
    if versions.any(|version| version.ends_with(')')) {
        shown.push_str(
            "\nVersions with a note were deleted or overwritten, and are listed until they expire. \
             `holdfast admin buckets history purge BUCKET KEY` clears them now; check what else of the key it erases.",
        );
    }
    shown
}

fn show_drains(drains: &[Drain]) -> String {
    if drains.is_empty() {
        return "no backend is draining".to_owned();
    }
    let mut table = table(&[
        "BACKEND",
        "GOAL",
        ">REPLICAS LEFT",
        ">BYTES LEFT",
        ">TIME LEFT",
        "WAITING FOR",
    ]);
    for drain in drains {
        let goal = match (drain.abandons, drain.removes) {
            (true, _) => "abandon",
            (false, true) => "remove",
            (false, false) => "empty",
        };
        table.add_row([
            drain.backend.clone(),
            goal.to_owned(),
            format!("{} of {}", drain.replicas_left, drain.replicas),
            format!("{} of {}", bytes(drain.bytes_left), bytes(drain.bytes)),
            // The estimate covers moving replicas only; later steps have no measurable rate.
            drain
                .remaining_ms
                .filter(|_| drain.replicas_left > 0)
                .map_or_else(|| UNKNOWN.to_owned(), span),
            drain.waits_for.join("\n"),
        ]);
    }
    text(&table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_consent_covers_fewer_losses_but_no_others() {
        let loss = |key: &str, bytes| Loss {
            key: key.to_owned(),
            bytes,
            ..Loss::default()
        };
        let listed = [loss("a", 1), loss("b", 1)];
        assert_eq!(count_unlisted(&listed, &[loss("b", 1)]), 0);
        assert_eq!(count_unlisted(&listed, &[loss("a", 2), loss("c", 1)]), 2);
    }
}
