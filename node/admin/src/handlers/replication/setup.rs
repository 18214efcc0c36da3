//! Sets up and removes one side. Both can be repeated after a failure.
//!
//! The sides of a pair share the key that the standby generates, so one exchange serves both directions.

use api_admin::AdminCaller;
use api_admin::proto::{
    AddTargetRequest, ReplicatedBucket, ReplicationSetup, ReplicationSetupResult, TargetGrant,
};
use api_s3::documents::replication::ReplicationRules;
use futures_util::FutureExt;
use node_identity::grants::names;
use raft::View;
use raft_machine::{queries, replication};
use raft_types::commands::SetVersioning;
use raft_types::document::PutDocument;
use raft_types::records::{BucketLock, BucketRecord, DocumentKind, Versioning};
use raft_types::replication::{ReplicationChange, Role};
use raft_types::{BucketId, BucketName, Command, Feature, PrincipalName};

use super::{change, demote, inspect, record, refuse_covered};
use crate::base::error::Error;
use crate::base::service::{AdminService, invalid, require};
use crate::handlers::settings::refused;
use crate::handlers::targets::{Change, entry};
use crate::handlers::tenants::name_refused;

/// Names both the target and the user. With the id, a recreated bucket inherits neither.
fn link_name(bucket: &str, id: BucketId) -> Result<PrincipalName, Error> {
    let name = format!("site-{bucket:.24}-{id}");
    PrincipalName::new(name.replace('.', "-").to_lowercase()).map_err(invalid)
}

pub(super) fn rules(view: &View, id: BucketId) -> Result<Option<ReplicationRules>, Error> {
    let document = queries::document(view, id, DocumentKind::Replication)?;
    let rules = document.map(|document| ReplicationRules::parse(&document.text));
    rules.transpose().map_err(invalid)
}

pub(super) async fn run(
    service: &AdminService,
    admin: &AdminCaller,
    mut request: ReplicationSetup,
) -> Result<ReplicationSetupResult, Error> {
    let has_endpoint = request.endpoint.is_some();
    match (request.standby, &request.key, &request.target) {
        (true, None, None) => {}
        (false, Some(_), None) if has_endpoint => {}
        (false, None, Some(_)) if !has_endpoint => {}
        _ => {
            return Err(invalid(
                "give either --standby, --target, or --endpoint and a key",
            ));
        }
    }
    service.query(|view| require(view, Feature::Targets)).await?;
    if request.standby {
        create_standby(service, &request).boxed().await?;
    }
    let (view, id, bucket) = service.tenants_bucket(&request.bucket).await?;
    refuse_covered(service, id)?;
    let name = link_name(&request.bucket, id)?;
    let rule = new_rule(service, &request, &bucket, &name, rules(&view, id)?)?;
    record(admin, &request.bucket, "setup");
    let mut result = ReplicationSetupResult::default();
    if request.standby {
        enable_versioning(service, id).await?;
        if request.object_lock && bucket.lock.is_none() {
            let lock = Some(BucketLock::default());
            service.configure_bucket(&view, id, None, lock).await?;
        }
        let key = service.put_site_user(&name, &request.bucket, None).await;
        request.key = Some(key?);
        result.key.clone_from(&request.key);
        demote(service, id, name.clone()).await?;
    }
    if has_endpoint {
        let new = Change::Replace(entry(&target(&request, &name)));
        service.change_target(admin, name.as_str(), new).boxed().await?;
    }
    if let Some(rule) = rule {
        enable_versioning(service, id).await?;
        put_rule(service, id, rule.to_xml()).await?;
        change(service, id, ReplicationChange::Recompare).await?;
    }
    if !request.standby {
        let paired = pair(service, &request, name).boxed().await;
        paired.map_err(|why| {
            Error::Refused(format!(
                "{why}. The rule is stored; run `setup` again, or `remove`"
            ))
        })?;
        result.detail = Some(inspect::describe(service, id, false).boxed().await?);
    }
    Ok(result)
}

async fn create_standby(service: &AdminService, request: &ReplicationSetup) -> Result<(), Error> {
    let name = BucketName::new(request.bucket.as_str()).map_err(invalid)?;
    let view = service.metadata.local();
    if let Some((id, bucket)) = queries::bucket_by_name(&view, &name)? {
        if request.force || replication::is_standby(&view, id)? {
            return Ok(());
        }
        return Err(Error::Refused(format!(
            "bucket {name} exists and belongs to {}. As a standby it would refuse writes, and its users could read \
             all that it receives; add --force, or choose another name",
            bucket.owner
        )));
    }
    service.check_bucket_name(&request.bucket, "choose another name")?;
    let (_, settings) = service.agreement.present().map_err(refused)?;
    names::check_copied_bucket(&view, &service.agreement.secret, &settings, &name).map_err(name_refused)?;
    service.create_operator_bucket(name).await.map(drop)
}

/// The rule to store, if any. Filters that a user has written are never replaced.
fn new_rule(
    service: &AdminService,
    request: &ReplicationSetup,
    bucket: &BucketRecord,
    name: &PrincipalName,
    old: Option<ReplicationRules>,
) -> Result<Option<ReplicationRules>, Error> {
    let new = if let Some(target) = &request.target {
        let granted = service.gateway.targets.destinations(bucket);
        let missing = || invalid("the bucket is granted no such s3 target; see `settings targets list`");
        let destination = granted.iter().find(|to| to.target == *target);
        ReplicationRules::whole_bucket(target, &destination.ok_or_else(missing)?.bucket)
    } else if request.endpoint.is_some() {
        let destination = request.destination.as_ref().unwrap_or(&request.bucket);
        ReplicationRules::whole_bucket(name.as_str(), destination)
    } else {
        return Ok(None);
    };
    ReplicationRules::parse(&new.to_xml()).map_err(invalid)?;
    match old {
        Some(old) if old.role_name() != new.role_name() || old.destination() != new.destination() => {
            let why = "the bucket has a rule for another target or destination; run `remove` first";
            Err(Error::Refused(why.to_owned()))
        }
        old => Ok(old.or(Some(new))),
    }
}

fn target(request: &ReplicationSetup, name: &PrincipalName) -> AddTargetRequest {
    let mut grant = TargetGrant {
        bucket: Some(request.bucket.clone()),
        ..TargetGrant::default()
    };
    grant.destination.clone_from(&request.destination);
    let mut target = AddTargetRequest {
        name: name.to_string(),
        r#type: "s3".to_owned(),
        ..AddTargetRequest::default()
    };
    target.endpoint.clone_from(&request.endpoint);
    target.region.clone_from(&request.region);
    target.access_key_id = request.key.as_ref().map(|key| key.access_key_id.clone());
    target.secret = request.key.as_ref().map(|key| key.secret_access_key.clone());
    target.grants.push(grant);
    target
}

/// Contacts the destination. If that has a role, accepts the shared key here too.
async fn pair(service: &AdminService, request: &ReplicationSetup, user: PrincipalName) -> Result<(), Error> {
    let (view, id, bucket) = service.tenants_bucket(&request.bucket).await?;
    let link = inspect::open(service, id).await?;
    let verdict = link.accepts_versions().map(drop).map_err(invalid);
    let Some(peer) = link.peer.filter(|peer| peer.is_granted) else {
        return verdict;
    };
    if bucket.lock.is_some() && !peer.has_lock {
        return Err(invalid(
            "the standby lacks Object Lock; set it up with --object-lock",
        ));
    }
    if request.key.is_some() {
        service
            .put_site_user(&user, &request.bucket, request.key.as_ref())
            .await?;
        change(service, id, ReplicationChange::SetUser(user)).await?;
    }
    if peer.role == Some(Role::Standby) && !replication::is_standby(&view, id)? {
        change(service, id, ReplicationChange::Promote).await?;
    }
    verdict
}

async fn enable_versioning(service: &AdminService, bucket: BucketId) -> Result<(), Error> {
    let versioning = Versioning::Enabled;
    let command = Command::SetVersioning(SetVersioning { bucket, versioning });
    service.change_bucket(command).await.map(drop)
}

async fn put_rule(service: &AdminService, bucket: BucketId, text: String) -> Result<(), Error> {
    let command = Command::PutDocument(Box::new(PutDocument {
        bucket,
        kind: DocumentKind::Replication,
        text,
        seen: None,
    }));
    service.change_bucket(command).await.map(drop)
}

pub(super) async fn remove(
    service: &AdminService,
    admin: &AdminCaller,
    bucket: &str,
) -> Result<ReplicatedBucket, Error> {
    let (view, id, _) = service.tenants_bucket(bucket).await?;
    refuse_covered(service, id)?;
    let before = inspect::summary(&service.gateway, &view, id)?;
    // The rule goes first: without a role, it could treat the other side as a plain S3 bucket.
    put_rule(service, id, String::new()).await?;
    change(service, id, ReplicationChange::Unpair).await?;
    record(admin, bucket, "remove");
    let name = link_name(bucket, id)?;
    service.delete_site_user(&name).await?;
    let removal = service.change_target(admin, name.as_str(), Change::Remove);
    match removal.boxed().await {
        Ok(_) | Err(Error::NotFound(_)) => Ok(before),
        Err(error) => Err(error),
    }
}
