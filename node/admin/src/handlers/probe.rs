//! `backends probe`.

use std::time::Duration;

use api_admin::AdminCaller;
use api_admin::proto::Probe;
use node_backend::capabilities::{CreateSupport, ListOrder};
use node_common::{audit, chain};

use crate::base::error::Error;
use crate::base::service::{AdminService, backend_named, name_of};

/// How long a backend that was just added may take to attach.
const ATTACH_WAIT: Duration = Duration::from_secs(10);

impl AdminService {
    pub(crate) async fn probe_backend(&self, admin: &AdminCaller, name: &str) -> Result<Probe, Error> {
        let node = name_of(&self.metadata.local(), self.agreement.node)?;
        let find = || {
            self.backends
                .all()
                .into_iter()
                .find(|attached| attached.backend.name().as_str() == name)
        };
        let is_listed = self
            .backends
            .policy()
            .backends
            .iter()
            .any(|listed| listed.name.as_str() == name);
        let deadline = raft_time::monotonic() + ATTACH_WAIT;
        while is_listed && find().is_none() && raft_time::monotonic() < deadline {
            tokio::time::sleep(crate::LOOK_EVERY).await;
        }
        let Some(attached) = find() else {
            let exists = is_listed || backend_named(&self.metadata.local(), name).is_ok();
            return Err(Error::NotFound(if exists {
                format!("backend {name} is not attached on node {node}")
            } else {
                format!("there is no backend {name}; see `holdfast admin backends list`")
            }));
        };
        audit!(INFO, "admin.backend.probe", %admin, backend = name, "probing backend");
        let found = attached
            .backend
            .probe()
            .await
            .map_err(|error| Error::Refused(chain(&error)))?;
        let found =
            found.ok_or_else(|| Error::Refused(format!("backend {name} has no provider to probe")))?;
        Ok(Probe {
            node,
            conditions: found.create == CreateSupport::Refused,
            checksums: found.checksums.to_string(),
            etag_is_md5: found.etag_is_md5,
            server_side_copy: found.copies,
            ordered_listing: found.order == ListOrder::ByKey,
            largest_put: found.largest_put,
            versioning: found.versioning.to_string(),
            clock_offset_s: found.clock_offset,
        })
    }
}
