//! The `Backends` service of `api/proto/backends.proto`.

mod document;
mod initial_factor;
mod report;
mod selection;

use std::collections::BTreeSet;
use std::time::Duration;

use api_admin::proto::backends_server::Backends;
use api_admin::proto::{ApplyMode, BackendEdit, BackendSelection, EditedBackend, SelectedBackends};
use api_admin::{AdminCaller, authenticated_caller};
use node_cluster::attachment::open::enter_backend;
use node_cluster::attachment::standalone_disk::check_disk;
use node_cluster::warnings;
use node_common::{audit, chain};
use node_config::{BackendSettings, ClusterSettings};
use node_storage::replicas::was_removed;
use raft_machine::queries;
use raft_types::BackendName;
use raft_types::records::BackendState;
use serde_json::Value as Json;
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::{AdminService, Seen, invalid};
use crate::handlers::backend_trial::check_credentials;
use crate::handlers::settings::refused;

/// How long a change waits for every reachable node to apply it.
const ADOPTION_WAIT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EditKind {
    Add,
    Update,
}

#[tonic::async_trait]
impl Backends for Administrator {
    async fn add_backend(&self, request: Request<BackendEdit>) -> Result<Response<EditedBackend>, Status> {
        Box::pin(edit(self, request, EditKind::Add)).await
    }

    async fn update_backend(&self, request: Request<BackendEdit>) -> Result<Response<EditedBackend>, Status> {
        Box::pin(edit(self, request, EditKind::Update)).await
    }

    async fn use_backends(
        &self,
        request: Request<BackendSelection>,
    ) -> Result<Response<SelectedBackends>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let selected = Box::pin(service.use_backends(&admin, request.get_ref())).await?;
        Ok(Response::new(selected))
    }
}

async fn edit(
    administrator: &Administrator,
    request: Request<BackendEdit>,
    kind: EditKind,
) -> Result<Response<EditedBackend>, Status> {
    let admin = authenticated_caller(&request)?;
    let seen = Seen::of(&request);
    let service = administrator.service()?;
    let edited = Box::pin(service.edit_backend(&admin, seen, request.get_ref(), kind)).await?;
    Ok(Response::new(edited))
}

fn listed<'a>(settings: &'a ClusterSettings, name: &BackendName) -> Result<&'a BackendSettings, Error> {
    let found = settings.backends.iter().find(|backend| backend.name == *name);
    found.ok_or_else(|| {
        Error::NotFound(format!(
            "there is no backend {name}; see `holdfast admin backends list`"
        ))
    })
}

/// A backend's entry in the settings as they are shown, or null. A form that edits the backend names its revision.
///
/// # Errors
/// `shown` is not YAML.
pub fn shown_entry(shown: &str, name: &str) -> Result<Json, Error> {
    let settings: Json = yaml_serde::from_str(shown).map_err(|error| Error::Internal(error.to_string()))?;
    let mut entries = settings["backends"].as_array().into_iter().flatten();
    Ok(entries
        .find(|entry| entry["name"] == name)
        .cloned()
        .unwrap_or_default())
}

impl AdminService {
    async fn edit_backend(
        &self,
        admin: &AdminCaller,
        seen: Seen,
        edit: &BackendEdit,
        kind: EditKind,
    ) -> Result<EditedBackend, Error> {
        let name = BackendName::new(edit.name.as_str()).map_err(invalid)?;
        let (present, _) = self.present().await?;
        let old = self.agreement.open(&present).map_err(refused)?;
        self.check_backend_name(&old, &name, kind)?;
        if kind == EditKind::Update {
            let shown = old
                .shown()
                .map_err(|problems| Error::Internal(problems.to_string()))?;
            seen.check(shown_entry(&shown, name.as_str())?.to_string())?;
        }
        let requested = document::edited(&old, edit, kind)?;
        let is_managed = self.config.lock().cluster.file.is_managed();
        let mut raised = None;
        if kind == EditKind::Add && is_managed && !edit.keep_factor {
            let added = listed(&requested, &name)?;
            raised = Box::pin(self.raise_initial_factor(&old, &requested, added)).await?;
        }
        let bytes_to_copy = raised.as_ref().map(|raised| raised.bytes_to_copy);
        let new = raised.map_or_else(|| requested.clone(), |raised| raised.settings);
        let backend = listed(&new, &name)?;
        let changes = old
            .changes_to(&new)
            .map_err(|problems| Error::Internal(problems.to_string()))?;
        let mut retired = self.retired_backends()?;
        if kind == EditKind::Add {
            retired.remove(&name);
        }
        let mut edited = report::describe(&new, backend, &changes, &retired);
        edited.second_replica_bytes = bytes_to_copy;
        edited.resets_usage = kind == EditKind::Update && self.resets_usage(&old, &new, &name);
        if !is_managed {
            // The files would no longer match the cluster's settings, and only they can hold credentials.
            edited.yaml = report::yaml(&new, &name, &changes)?;
            return Ok(edited);
        }
        if edited.resets_usage && !edit.accept_usage_reset && !edit.dry_run {
            return Ok(edited);
        }

        check_disk(&self.config.lock(), &new).map_err(Error::Refused)?;
        self.agreement.validate(&new).map_err(refused)?;
        let mode = if edit.dry_run {
            ApplyMode::Preview
        } else {
            ApplyMode::Replace
        };
        match kind {
            // Also if the entry equals that of a removed backend.
            EditKind::Add => {
                check_credentials(&old, &new)?;
                Box::pin(self.try_backend(backend, &new, mode)).await?;
            }
            EditKind::Update => Box::pin(self.try_backends(&old, &new, &changes, mode)).await?,
        }
        // The preview knows only attached backends, so it would find no place for the replicas of a raised factor.
        self.warn_of_effect(&old, &requested, None).await?;
        if edit.dry_run {
            self.agreement.check_names(&new).await.map_err(refused)?;
            return Ok(edited);
        }

        let revision = self.commit_settings(&present, &new).await?;
        let keys = Vec::from_iter(changes.iter().map(|change| change.key.as_str())).join(", ");
        audit!(INFO, "admin.backend_edit", %admin, backend = name.as_str(), ?kind, keys, "admin edited a backend");
        self.await_adoption(revision).await?;
        // Only now, or a node could attach the new backend at the location of a removed one with its name.
        if kind == EditKind::Add {
            enter_backend(&self.metadata, backend).await.map_err(|error| {
                Error::Unavailable(format!(
                    "backend {name} is in the settings, but is not attached; run `holdfast admin backends attach \
                     {name}`: {}",
                    chain(&error)
                ))
            })?;
        }
        edited.applied = true;
        Ok(edited)
    }

    /// The backends that are draining or removed. The settings may still list them, but they get no new objects.
    fn retired_backends(&self) -> Result<BTreeSet<BackendName>, Error> {
        let mut retired = BTreeSet::new();
        // A name can be used again, and its last record counts.
        for (_, row) in queries::backends(&self.metadata.local())? {
            match row.state {
                BackendState::Draining | BackendState::Removed => retired.insert(row.name),
                BackendState::Attaching | BackendState::Active => retired.remove(&row.name),
            };
        }
        Ok(retired)
    }

    /// The entry of a removed backend can be replaced, but not changed.
    fn check_backend_name(
        &self,
        old: &ClusterSettings,
        name: &BackendName,
        kind: EditKind,
    ) -> Result<(), Error> {
        let is_removed = was_removed(&self.metadata, name)?;
        match (kind, listed(old, name)) {
            (EditKind::Add, Ok(_)) if !is_removed => Err(Error::Refused(format!(
                "backend {name} exists; choose another name, or change it with `holdfast admin backends set {name}`"
            ))),
            (EditKind::Add, _) => Ok(()),
            (EditKind::Update, Ok(_)) if is_removed => Err(Error::Refused(format!(
                "backend {name} was removed; add it again with `holdfast admin backends add {name}`"
            ))),
            (EditKind::Update, found) => found.map(drop),
        }
    }

    /// Usage is counted by billing month, so it starts again if today falls into another one.
    fn resets_usage(&self, old: &ClusterSettings, new: &ClusterSettings, name: &BackendName) -> bool {
        let now = self.metadata.agreed_now().0;
        let month = |settings: &ClusterSettings| Some(settings.budgets.get(name)?.billing.month_at(now));
        month(old) != month(new)
    }

    async fn await_adoption(&self, revision: u64) -> Result<(), Error> {
        let waiting_for = self.until_adopted(revision, ADOPTION_WAIT).await?.join(", ");
        if !waiting_for.is_empty() {
            warnings::add([format!("not yet in effect on these nodes: {waiting_for}")]);
        }
        Ok(())
    }
}
