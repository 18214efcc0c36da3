//! The `Disks` service of `api/proto/disks.proto`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api_admin::proto::disks_server::Disks;
use api_admin::proto::{AddDiskRequest, AddedDisk, RemoveDiskRequest, Retirement};
use api_admin::{AdminCaller, authenticated_caller};
use node_cluster::enrollment::check_path;
use node_cluster::enrollment::disks::{DiskPlan, forget};
use node_common::audit;
use node_config::{BackendKind, ClusterSettings};
use raft_machine::queries;
use raft_types::{BackendName, NodeName};
use tonic::{Request, Response, Status};

use super::failed;
use crate::base::census::blobs_depending_on;
use crate::base::error::Error;
use crate::handlers::settings::refused;
use crate::{AdminService, Administrator};

/// A disk that does not show its identity within this time is not cleaned up.
const IDENTITY_LIMIT: Duration = Duration::from_secs(5);

#[tonic::async_trait]
impl Disks for Administrator {
    async fn add_disk(&self, request: Request<AddDiskRequest>) -> Result<Response<AddedDisk>, Status> {
        let admin = authenticated_caller(&request)?;
        Ok(Response::new(
            Box::pin(self.service()?.add_disk(&admin, request.into_inner())).await?,
        ))
    }

    async fn remove_disk(&self, request: Request<RemoveDiskRequest>) -> Result<Response<Retirement>, Status> {
        let admin = authenticated_caller(&request)?;
        Ok(Response::new(
            Box::pin(self.service()?.remove_disk(&admin, request.get_ref())).await?,
        ))
    }
}

fn disk_named<'a>(
    settings: &'a ClusterSettings,
    name: &str,
) -> Result<(&'a BackendName, &'a NodeName, &'a Path), Error> {
    let found = settings.backends.iter().find_map(|backend| match &backend.kind {
        BackendKind::Node { node, path } if backend.name.as_str() == name => {
            Some((&backend.name, node, path.as_path()))
        }
        _ => None,
    });
    found.ok_or_else(|| {
        Error::NotFound(format!(
            "there is no node disk {name}; see `holdfast admin backends list`"
        ))
    })
}

impl AdminService {
    /// Every name that a backend has or had.
    pub(super) fn backend_names(&self, settings: &ClusterSettings) -> Result<BTreeSet<String>, Error> {
        let rows = queries::backends(&self.metadata.local())?;
        let names = rows
            .iter()
            .map(|(_, row)| &row.name)
            .chain(settings.backends.iter().map(|backend| &backend.name));
        Ok(names.map(ToString::to_string).collect())
    }

    fn check_managed(&self) -> Result<(), Error> {
        if self.config.lock().cluster.file.is_managed() {
            return Ok(());
        }
        Err(failed(
            "this node keeps the cluster settings in its config file; edit `backends` there, or set cluster.settings_file",
        ))
    }

    async fn is_readable(&self, name: &BackendName) -> Result<bool, Error> {
        let Some(attached) = self.backend_row(name)?.and_then(|(id, _)| self.backends.get(id)) else {
            return Ok(false);
        };
        Ok(matches!(
            tokio::time::timeout(IDENTITY_LIMIT, attached.confirm_identity()).await,
            Ok(Ok(()))
        ))
    }

    /// An empty directory in a disk's place may only mean that the disk is not mounted.
    async fn check_dispensable(&self, name: &BackendName) -> Result<(), Error> {
        let Some((id, _)) = self.backend_row(name)? else {
            return Ok(());
        };
        match blobs_depending_on(&self.metadata, id).await? {
            0 => Ok(()),
            blobs => Err(failed(format!(
                "{name} has the only replica of {blobs} blobs; mount it again, or name another path for the new disk. If it \
             is lost, see `holdfast admin backends lost --without {name}`"
            ))),
        }
    }

    async fn add_disk(&self, admin: &AdminCaller, request: AddDiskRequest) -> Result<AddedDisk, Error> {
        self.check_managed()?;
        let (present, _) = self.present().await?;
        let settings = self.agreement.open(&present).map_err(refused)?;
        let old = request
            .replaces
            .as_deref()
            .map(|name| disk_named(&settings, name))
            .transpose()?;
        let node = match old {
            Some((name, ..))
                if settings.replaced.contains_key(name)
                    || self
                        .backend_row(name)?
                        .is_some_and(|(_, row)| row.is_to_be_removed()) =>
            {
                return Err(failed(format!(
                    "{name} is already being replaced; follow that with `holdfast admin backends disks remove {name}`"
                )));
            }
            Some((_, node, _)) => node.clone(),
            None => NodeName::new(request.node).map_err(|error| Error::Invalid(error.to_string()))?,
        };
        self.machine(&node)?;
        let path = request
            .path
            .map(PathBuf::from)
            .or(old.map(|(_, _, path)| path.to_owned()))
            .unwrap_or_default();
        check_path(&path).map_err(|error| Error::Invalid(format!("{error}, and absolute")))?;

        let directory = self.try_directory(&node, &path).await?;
        let directory = directory.ok_or_else(|| {
            failed(format!(
                "{node} cannot try the path, because it is unreachable or runs an earlier release"
            ))
        })?;
        if directory.label.is_some() {
            return Err(failed(format!(
                "{} on {node} already holds a backend; name an empty directory. To finish an interrupted replacement, run \
                 `holdfast admin backends disks remove` on the old disk",
                path.display()
            )));
        }
        let others = settings
            .backends
            .iter()
            .filter(|other| old.is_none_or(|(name, ..)| *name != other.name));
        if !request.same_filesystem
            && let Some(why) = self.shared_filesystem(&node, &directory, others.collect()).await
        {
            return Err(failed(format!(
                "{why}; mount the new disk first, or pass --same-filesystem"
            )));
        }

        if directory.is_on_root && !request.same_filesystem {
            return Err(failed(format!(
                "{} is on the root file system of {node}; mount the new disk first, or pass --same-filesystem",
                path.display()
            )));
        }
        let mut plan = DiskPlan {
            node: node.to_string(),
            ..DiskPlan::default()
        };
        plan.add(&path, &mut self.backend_names(&settings)?);
        match old {
            Some((name, _, old_path)) if old_path == path => {
                self.check_dispensable(name).await?;
                plan.lost.push(name.to_string());
            }
            // Whatever can still be read of it stays readable.
            Some((name, ..)) => plan.leaving = Some(name.to_string()),
            None => {}
        }
        let new = settings.edited(|json| plan.apply(json)).map_err(failed)?;
        self.agreement.validate(&new).map_err(refused)?;
        self.commit_settings(&present, &new).await?;
        let added = AddedDisk {
            backend: plan.added.pop().unwrap_or_default().0,
        };
        // The nodes would create the record within seconds, but the caller follows it at once.
        if let Some(backend) = new.backends.last() {
            node_cluster::attachment::open::enter_backend(&self.metadata, backend)
                .await
                .map_err(failed)?;
        }
        audit!(WARN, "admin.disk.add", %admin, backend = added.backend, %node, "admin added a disk");
        Ok(added)
    }

    async fn remove_disk(
        &self,
        admin: &AdminCaller,
        request: &RemoveDiskRequest,
    ) -> Result<Retirement, Error> {
        self.check_managed()?;
        self.present().await?;
        let settings = self.current_settings()?;
        let mut progress = Retirement::default();
        let is_listed = settings
            .backends
            .iter()
            .any(|backend| backend.name.as_str() == request.backend);
        if !is_listed && self.backend_names(&settings)?.contains(&request.backend) {
            progress.done = true;
            return Ok(progress);
        }
        let (name, ..) = disk_named(&settings, &request.backend)?;
        // The leader removes a lost disk by itself.
        let is_lost = settings.replaced.contains_key(name);
        match self.backend_row(name)? {
            Some((id, row)) => {
                if !is_lost {
                    self.retire_disk(admin, &row, request.now || !self.is_readable(name).await?)
                        .await?;
                }
                self.add_progress(id, &row, &mut progress).await?;
            }
            None if is_lost => {}
            None => {
                self.agreement
                    .edit(|json| forget(name.as_str(), json))
                    .await
                    .map_err(refused)?;
                progress.done = true;
            }
        }
        Ok(progress)
    }
}
