//! Previews, starts and describes a replacement.

use api_admin::proto::{KeyReplacement, ReplaceKeysRequest, ReplacementMember};
use node_cluster::replacement::{caught_up, probe};
use node_common::chain;
use raft_machine::queries;
use raft_types::NodeName;
use raft_types::secrets::{ChangeSecrets, Participant, Phase, Plan, Replacement, ReplacementKind};

use crate::base::error::Error;
use crate::base::service::AdminService;
use crate::handlers::cluster::failed;

impl AdminService {
    pub(super) async fn start_or_resume(
        &self,
        request: &ReplaceKeysRequest,
    ) -> Result<KeyReplacement, Error> {
        let last = self.last_replacement().await?;
        let held = self.held_keys()?;
        let lost = node_names(&request.lost)?;
        let without = node_names(&request.without)?;
        let kind = if request.shut_out {
            ReplacementKind::ShutOut
        } else {
            ReplacementKind::MasterKey
        };
        let was_lost = |name: &NodeName| last.as_ref().is_some_and(|row| row.plan.lost.contains(name));
        if let Some(row) = &last
            && row.phase < Phase::Done
            && row.plan.kind == kind
            && !request.restart
            && lost.iter().all(was_lost)
        {
            if !request.dry_run {
                Box::pin(self.continue_without(&without)).await?;
            }
            return Box::pin(self.key_progress()).await;
        }
        if !request.shut_out {
            self.check_master_rotation(last.as_ref(), &without)?;
        }
        for name in &lost {
            // With a misspelled name, the lost machine would get the new keys.
            if !was_lost(name) {
                self.machine(name)?;
            }
        }
        held.has_master_file().map_err(failed)?;
        let members = Box::pin(self.probe_members(&[lost.clone(), without].concat())).await?;
        self.check_members(&members).await?;
        // An unfinished replacement changes the key files meanwhile, and a shut-out must be able to supersede it.
        if last.as_ref().is_none_or(|row| row.phase >= Phase::Done) {
            Box::pin(self.check_keys(&members)).await?;
        }
        let mut preview = KeyReplacement {
            shut_out: request.shut_out,
            members: self.describe_members(&members)?,
            ..KeyReplacement::default()
        };
        if request.dry_run {
            return Ok(preview);
        }
        if request.shut_out && request.confirmed != preview.members {
            return Err(failed("the nodes have changed since the preview; repeat it"));
        }
        let plan = raft_time::spawn_blocking(move || {
            let id = held.generate(kind, &members).map_err(failed)?;
            Ok::<_, Error>(Plan {
                id,
                kind,
                members,
                lost,
            })
        });
        let plan = plan.await.map_err(failed)??;
        preview.id = plan.id.to_string();
        self.change_replacement(ChangeSecrets::Begin(plan)).await?;
        Ok(preview)
    }

    fn check_master_rotation(&self, last: Option<&Replacement>, without: &[NodeName]) -> Result<(), Error> {
        if last.is_some_and(|row| row.phase < Phase::Done) || self.keys.awaits_marks().map_err(failed)? {
            return Err(failed("another key replacement is unfinished; see `status`"));
        }
        for name in without {
            self.machine(name)?;
        }
        if let Some(row) = last.filter(|row| row.plan.kind == ReplacementKind::MasterKey)
            && row.phase == Phase::Done
            && let Some(name) = without
                .iter()
                .filter(|name| !includes(&row.plan.members, name.as_str()))
                .find(|name| !self.is_marked(caught_up(row.plan.id, name)))
        {
            let why = format!("{name} has missed the last rotation too; start or retire it first");
            return Err(failed(why));
        }
        Ok(())
    }

    async fn probe_members(&self, absent: &[NodeName]) -> Result<Vec<Participant>, Error> {
        let mut nodes = queries::nodes(&self.metadata.local())?;
        nodes.retain(|(_, node)| !node.leaving && !absent.contains(&node.name));
        let mut members = Vec::new();
        for (_, node) in nodes {
            let name = node.name;
            members.push(Box::pin(probe(&self.access, &name)).await.map_err(|error| {
                let why = chain(&*error);
                failed(format!("{name}: {why}; if it stays down, pass --without {name}"))
            })?);
        }
        Ok(members)
    }

    /// Finds what would otherwise stop the replacement behind its fence.
    async fn check_keys(&self, members: &[Participant]) -> Result<(), Error> {
        self.bundle().await?;
        let has_file = self.config.lock().node.master_key.is_some();
        let reports = self.latest_reports().await?;
        for (id, node) in queries::nodes(&self.metadata.local())? {
            let Some(about) = reports.get(&id).map(|received| &received.report.about) else {
                continue;
            };
            // With Vault, the primary key is the name of the service. A starting node reports none.
            let differs =
                !about.primary_key.is_empty() && about.master_keys.contains(&about.primary_key) != has_file;
            if differs && id != self.agreement.node && includes(members, node.name.as_str()) {
                return Err(failed(format!(
                    "only one of this node and {} has a master key file; configure `encryption` alike on all nodes",
                    node.name
                )));
            }
        }
        Ok(())
    }

    /// The members must be able to commit on their own.
    async fn check_members(&self, members: &[Participant]) -> Result<(), Error> {
        let overview = self.overview().await?;
        let mut margin = 0;
        for node in &overview.members {
            let stays = includes(members, &node.name);
            if !stays && [overview.leader, self.agreement.node].contains(&node.node) {
                return Err(failed(format!(
                    "{} leads or serves this request, so it cannot be left out; stop it or cut it off first",
                    node.name
                )));
            }
            if node.role.votes() {
                margin += if stays { 1 } else { -1 };
            }
        }
        if margin <= 0 {
            return Err(failed("the other nodes have no majority; leave out fewer"));
        }
        Ok(())
    }

    async fn continue_without(&self, absent: &[NodeName]) -> Result<(), Error> {
        for name in absent {
            if let Some(mut row) = self.last_replacement().await?
                && row.phase <= Phase::Switch
                && includes(&row.plan.members, name.as_str())
            {
                row.plan.members.retain(|member| !absent.contains(&member.name));
                self.check_members(&row.plan.members).await?;
                // First, because the exclusion may end the fence.
                self.remove_outsiders(&row).await?;
                let mut step = self.step_of(&row);
                step.node = name.clone();
                self.change_replacement(ChangeSecrets::Exclude(step)).await?;
            }
        }
        Ok(())
    }

    /// All nodes that stay. Those that take no part have no public key.
    fn describe_members(&self, members: &[Participant]) -> Result<Vec<ReplacementMember>, Error> {
        let nodes = queries::nodes(&self.metadata.local())?;
        let described = nodes
            .into_iter()
            .filter(|(_, node)| !node.leaving)
            .map(|(_, node)| {
                let found = members.iter().find(|member| member.name == node.name);
                ReplacementMember {
                    name: node.name.to_string(),
                    address: node.address,
                    public_key: found.map(|it| it.public_key.to_string()).unwrap_or_default(),
                }
            });
        Ok(described.collect())
    }

    pub(super) async fn key_progress(&self) -> Result<KeyReplacement, Error> {
        let mut progress = KeyReplacement::default();
        let Some(mut row) = self.last_replacement().await? else {
            return Ok(progress);
        };
        progress.waits_for = row.awaited().map(ToString::to_string).collect();
        if row.phase == Phase::Kit && row.is_fenced() {
            // The kit must have the marks, and must not list the removed nodes.
            self.mark_secrets(self.all_credentials()?).await?;
            progress.waits_for = self.remove_outsiders(&row).await?;
            if !progress.waits_for.is_empty() {
                row.phase = Phase::Distribute;
            }
        } else if row.phase == Phase::Rewrap {
            progress.waits_for.extend(self.rewrap_obstacle().await?);
        } else if row.phase == Phase::Done {
            let exposed = self.exposed_secrets()?.into_iter();
            progress.next_steps = exposed.filter_map(|entry| entry.problem).collect();
            // With Vault, the token is replaced after the kit is written.
            if let Ok(Some(changed)) = Box::pin(self.changed_since_kit()).await
                && !changed.is_empty()
            {
                progress.next_steps.push(format!(
                    "the kit predates a change of {}; write a new one with `holdfast admin backups recovery-kit FILE`",
                    changed.join(", ")
                ));
            }
        }
        progress.id = row.plan.id.to_string();
        progress.shut_out = row.plan.kind == ReplacementKind::ShutOut;
        progress.phase = match row.phase {
            Phase::RotateKeys => "rotate-keys".to_owned(),
            phase => format!("{phase:?}").to_lowercase(),
        };
        progress.members = self.describe_members(&row.plan.members)?;
        Ok(progress)
    }
}

pub(super) fn includes(members: &[Participant], name: &str) -> bool {
    members.iter().any(|member| member.name.as_str() == name)
}

fn node_names(names: &[String]) -> Result<Vec<NodeName>, Error> {
    let parsed: Result<_, _> = names.iter().map(|name| NodeName::new(name.as_str())).collect();
    parsed.map_err(|error| Error::Invalid(error.to_string()))
}
