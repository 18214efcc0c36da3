//! The `NamedKeys` service of `api/proto/named_keys.proto`.

mod backups;
mod report;

use std::time::Duration;

use api_admin::authenticated_caller;
use api_admin::proto::named_keys_server::NamedKeys;
use api_admin::proto::{
    CreateNamedKeyRequest, DestroyNamedKeyRequest, GrantNamedKeyRequest, ListNamedKeysRequest, NamedKey,
    NamedKeyList, NamedKeyReport, NamedKeyRequest,
};
use node_common::{audit, chain};
use node_storage::keys::named::NamedKeyError;
use raft::View;
use raft_machine::named_keys;
use raft_types::Feature;
use raft_types::named_key::{DEFAULT_KEY, Grantee, KeyName, NamedKeyRecord, NamedKeyState};
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::{AdminService, require};

type Changed = Result<Response<NamedKey>, Status>;

#[tonic::async_trait]
impl NamedKeys for Administrator {
    async fn list_named_keys(
        &self,
        _: Request<ListNamedKeysRequest>,
    ) -> Result<Response<NamedKeyList>, Status> {
        let list = self.service()?.query(|tables| {
            let mut list = NamedKeyList::default();
            for (name, record) in named_keys::all(tables)? {
                list.keys.push(report::summary(tables, &name, &record)?);
            }
            Ok(list)
        });
        Ok(Response::new(list.await?))
    }

    async fn describe_named_key(
        &self,
        request: Request<NamedKeyRequest>,
    ) -> Result<Response<NamedKeyReport>, Status> {
        let service = self.service()?;
        let name = prepare(service, &request.get_ref().name).await?;
        let view = service.metadata.local();
        let record = find(&view, &name)?;
        let backups = match name.as_str() {
            DEFAULT_KEY => Vec::new(),
            _ => backups::describe(service, &record).await?,
        };
        let agreed = service.metadata.agreed_time();
        // The scan can outlast the time limit of a query.
        let scan = raft_time::spawn_blocking(move || {
            report::full(&view.for_scan(), &name, &record, agreed).map_err(Error::from)
        });
        let mut report = scan.await.map_err(|error| Error::Internal(error.to_string()))??;
        report.recovery.extend(backups);
        Ok(Response::new(report))
    }

    async fn create_named_key(&self, request: Request<CreateNamedKeyRequest>) -> Changed {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let request = request.into_inner();
        let name = prepare(service, &request.name).await?;
        let transit_key = request.transit_key.as_deref();
        service
            .keys
            .create_named(&name, transit_key)
            .await
            .map_err(failed)?;
        audit!(INFO, "admin.named_key.create", %admin, key = %name, transit_key, "admin created a named key");
        changed(service, name).await
    }

    async fn grant_named_key(&self, request: Request<GrantNamedKeyRequest>) -> Changed {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let request = request.into_inner();
        let name = prepare(service, &request.name).await?;
        for grantee in grantees(service, name.clone(), request.clone()).await? {
            let granted = service.keys.grant_named(&name, grantee, !request.revoke);
            granted.await.map_err(failed)?;
        }
        audit!(INFO, "admin.named_key.grant", %admin, key = %name, user = request.user.as_deref(), bucket = request.bucket.as_deref(), revoked = request.revoke, "admin changed the grants of a named key");
        changed(service, name).await
    }

    async fn rotate_named_key(&self, request: Request<NamedKeyRequest>) -> Changed {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let name = prepare(service, &request.get_ref().name).await?;
        service.keys.rotate_named(&name).await.map_err(failed)?;
        audit!(INFO, "admin.named_key.rotate", %admin, key = %name, "admin rotated a named key");
        changed(service, name).await
    }

    async fn disable_named_key(&self, request: Request<NamedKeyRequest>) -> Changed {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let name = prepare(service, &request.get_ref().name).await?;
        service.keys.enable_named(&name, false).await.map_err(failed)?;
        audit!(WARN, "admin.named_key.disable", %admin, key = %name, "admin disabled a named key");
        changed(service, name).await
    }

    async fn enable_named_key(&self, request: Request<NamedKeyRequest>) -> Changed {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let name = prepare(service, &request.get_ref().name).await?;
        service.keys.enable_named(&name, true).await.map_err(failed)?;
        audit!(INFO, "admin.named_key.enable", %admin, key = %name, "admin enabled a named key");
        changed(service, name).await
    }

    async fn cancel_key_destruction(&self, request: Request<NamedKeyRequest>) -> Changed {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let name = prepare(service, &request.get_ref().name).await?;
        service.keys.cancel_destruction(&name).await.map_err(failed)?;
        audit!(WARN, "admin.named_key.cancel", %admin, key = %name, "admin cancelled the destruction of a named key");
        changed(service, name).await
    }

    async fn destroy_named_key(&self, request: Request<DestroyNamedKeyRequest>) -> Changed {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let request = request.into_inner();
        let name = prepare(service, &request.name).await?;
        if request.confirm != request.name {
            return Err(Error::Invalid(format!("to confirm the destruction, repeat the name {name}")).into());
        }
        let wait = Duration::from_millis(request.wait_ms);
        if request.dry_run {
            service
                .keys
                .check_destruction(&name, wait)
                .await
                .map_err(failed)?;
            return changed(service, name).await;
        }
        service
            .keys
            .schedule_destruction(&name, wait)
            .await
            .map_err(failed)?;
        audit!(WARN, "admin.named_key.destroy", %admin, key = %name, wait_ms = request.wait_ms, "admin scheduled the destruction of a named key");
        changed(service, name).await
    }
}

/// Parses the name, and brings the local state up to date for a change.
async fn prepare(service: &AdminService, name: &str) -> Result<KeyName, Error> {
    service
        .query(|tables| require(tables, Feature::NamedKeys))
        .await?;
    KeyName::new(name).map_err(|error| Error::Invalid(error.to_string()))
}

async fn changed(service: &AdminService, name: KeyName) -> Changed {
    let key = service.query(move |tables| Ok(report::summary(tables, &name, &find(tables, &name)?)?));
    Ok(Response::new(key.await?))
}

fn find(tables: &View, name: &KeyName) -> Result<NamedKeyRecord, Error> {
    let found = named_keys::get(tables, name)?;
    found.ok_or_else(|| failed(NamedKeyError::NotFound(name.clone())))
}

/// A grant needs a user or bucket that exists. A revocation also reaches deleted ones.
async fn grantees(
    service: &AdminService,
    name: KeyName,
    request: GrantNamedKeyRequest,
) -> Result<Vec<Grantee>, Error> {
    let user = match (&request.user, &request.bucket) {
        (Some(user), None) => match service.tenant(user).await? {
            (user, _) if request.revoke => Some(user),
            (user, true) => return Ok(vec![Grantee::User(user)]),
            (user, false) => return Err(Error::NotFound(format!("there is no user {user}"))),
        },
        (None, Some(_)) if request.revoke => None,
        (None, Some(bucket)) => {
            let (_, id, _) = service.tenants_bucket(bucket).await?;
            return Ok(vec![Grantee::Bucket(id)]);
        }
        _ => return Err(Error::Invalid("name either a user or a bucket".to_owned())),
    };
    let revoked = service.query(move |tables| {
        let key = find(tables, &name)?;
        let mut held = Vec::from_iter(user.filter(|user| key.users.contains(user)).map(Grantee::User));
        for &id in &key.buckets {
            if request.bucket == Some(report::bucket_label(tables, id)?) {
                held.push(Grantee::Bucket(id));
            }
        }
        if held.is_empty() {
            return Err(Error::NotFound(format!(
                "key {name} has no such grant; see `holdfast admin keys named list`"
            )));
        }
        Ok(held)
    });
    revoked.await
}

fn failed(error: NamedKeyError) -> Error {
    let message = chain(&error);
    match error {
        NamedKeyError::Fault(cause) => cause.into(),
        NamedKeyError::InvalidName | NamedKeyError::Invalid(_) => Error::Invalid(message),
        NamedKeyError::NotFound(_) => Error::NotFound(message),
        NamedKeyError::Unavailable(_) | NamedKeyError::Keys(_) => Error::Unavailable(message),
        NamedKeyError::State(name, NamedKeyState::Scheduled) => Error::Refused(format!(
            "{message}; `holdfast admin keys named cancel {name}` stops the destruction"
        )),
        _ => Error::Refused(message),
    }
}
