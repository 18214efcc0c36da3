//! `backends add` raises the factor of 1 that `init` chooses for a single disk, once there is a second backend.
//!
//! The settings do not record who chose a factor. So only the step from one backend to two counts: until then, 1 was the
//! only useful factor, and afterwards it is a choice.

use node_backend::space::Reserve;
use node_cluster::warnings;
use node_common::human::bytes;
use node_config::{BackendKind, BackendSettings, ClusterSettings};
use node_storage::replicas::was_removed;
use raft_machine::queries;
use raft_types::records::Resource;

use super::selection::has_initial_factor;
use crate::base::error::Error;
use crate::base::service::{AdminService, invalid};

/// One part in this many of each limit stays free for metadata backups and the next writes, which a full backend
/// would refuse.
const MARGIN: u64 = 10;

const LATER: &str =
    "raise it later by setting replication.factor with `holdfast admin cluster settings edit`";

/// Settings with the factor 2.
pub(super) struct RaisedFactor {
    pub(super) settings: ClusterSettings,
    /// The bytes that repair will copy to the new backend.
    pub(super) bytes_to_copy: u64,
}

impl AdminService {
    /// `None` if the factor stays. `new` is `old` with the backend `added`.
    pub(super) async fn raise_initial_factor(
        &self,
        old: &ClusterSettings,
        new: &ClusterSettings,
        added: &BackendSettings,
    ) -> Result<Option<RaisedFactor>, Error> {
        let Some(disk) = self.initial_disk(old, new, added)? else {
            return Ok(None);
        };
        let bytes_to_copy = self.stored_on(disk)?;
        let limit = self.limit_of(new, added).await;
        if let Some((limit, what)) = limit.filter(|(limit, _)| bytes_to_copy > limit - limit / MARGIN) {
            warnings::add([format!(
                "objects keep one replica, because a second one of their {} does not fit {what} of backend {}, {}, \
                 with a tenth to spare; {LATER}",
                bytes(bytes_to_copy),
                added.name,
                bytes(limit)
            )]);
            return Ok(None);
        }
        let raised = new.edited(|document| document["replication"]["factor"] = 2.into());
        Ok(Some(RaisedFactor {
            settings: raised.map_err(invalid)?,
            bytes_to_copy,
        }))
    }

    /// The only other backend for replicas, if it is the disk of a cluster from `init` that still has its factor.
    fn initial_disk<'a>(
        &self,
        old: &ClusterSettings,
        new: &'a ClusterSettings,
        added: &BackendSettings,
    ) -> Result<Option<&'a BackendSettings>, Error> {
        // `init` writes neither key into a node's file.
        let is_in_file = {
            let config = self.config.lock();
            let keys = &config.cluster.file.cluster_keys;
            !keys["backends"].is_null() || !keys["replication"]["factor"].is_null()
        };
        if is_in_file || !has_initial_factor(old) || new.offsite.as_ref() == Some(&added.name) {
            return Ok(None);
        }
        let mut others = Vec::new();
        for backend in &new.backends {
            let holds_replicas = backend.name != added.name && new.offsite.as_ref() != Some(&backend.name);
            if holds_replicas && !was_removed(&self.metadata, &backend.name)? {
                others.push(backend);
            }
        }
        Ok(match others[..] {
            [disk] if disk.node().is_some() => Some(disk),
            _ => None,
        })
    }

    /// The bytes of a backend's replicas, including those of history.
    fn stored_on(&self, backend: &BackendSettings) -> Result<u64, Error> {
        let view = self.metadata.local();
        let Some((id, _)) = queries::backend_by_name(&view, &backend.name)? else {
            return Ok(0);
        };
        Ok(queries::backend_counters(&view, id)?.stored_bytes)
    }

    /// The lowest known limit on the bytes that can be copied to a backend, and its description.
    async fn limit_of(
        &self,
        settings: &ClusterSettings,
        backend: &BackendSettings,
    ) -> Option<(u64, &'static str)> {
        let mut limits = Vec::from_iter(backend.quota.map(|quota| (quota, "the quota")));
        let budgets = settings.budgets.get(&backend.name);
        for budget in budgets.into_iter().flat_map(|own| &own.budgets) {
            if budget.limit.covers(Resource::Ingress) {
                limits.push((budget.limit.max, "the monthly ingress limit"));
            }
        }
        let free = self.free_space(settings, backend).await;
        limits.extend(free.map(|free| (free, "the free space")));
        limits.into_iter().min()
    }

    /// `None` unless the backend is a directory that this node can measure.
    async fn free_space(&self, settings: &ClusterSettings, backend: &BackendSettings) -> Option<u64> {
        let own = self.config.lock().node.name.clone();
        let path = match &backend.kind {
            BackendKind::Fs { path, .. } => path.clone(),
            BackendKind::Node { node, path } if *node == own => path.clone(),
            _ => return None,
        };
        let reserve = Reserve::default();
        reserve.set(settings.disk_reserve);
        let measure = raft_time::spawn_blocking(move || reserve.measure(&path));
        let measured = tokio::time::timeout(settings.backend_timeout, measure).await;
        Some(measured.ok()?.ok()?.ok()?.usable)
    }
}
