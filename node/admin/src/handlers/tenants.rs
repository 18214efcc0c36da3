//! The services of `api/proto/tenants.proto`.

use api_admin::authenticated_caller;
use api_admin::proto::directory_server::Directory;
use api_admin::proto::tenants_server::Tenants;
use api_admin::proto::{BlockedBucket, BucketOwner, ListPeopleRequest, People, Person, ReleasedName};
use api_s3::documents::{PublicAccessBlock, acl_document};
use node_common::{audit, chain};
use node_config::OPERATOR;
use node_identity::grants::names::NameError;
use node_identity::grants::{names, people};
use node_storage::objects::ReadGranted;
use raft::View;
use raft_machine::queries;
use raft_types::commands::{Batch, BucketTarget, ConfigureBucket, Edit, SetBucketOwner};
use raft_types::document::KINDS;
use raft_types::records::{
    BucketDocument, BucketDocumentKind, BucketRecord, FormerNameRecord, Grantee, NameKind,
};
use raft_types::{BucketId, BucketName, Command, Feature, PrincipalName};
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::{AdminService, Seen, require};
use crate::handlers::reach::Changed;

#[tonic::async_trait]
impl Directory for Administrator {
    async fn list_people(&self, _: Request<ListPeopleRequest>) -> Result<Response<People>, Status> {
        let mut list = People::default();
        for (name, record) in self
            .service()?
            .query(|tables| Ok(queries::people(tables)?))
            .await?
        {
            let person = Person {
                user: name.to_string(),
                display_name: record.display_name,
                email: record.email,
                roles: record.roles,
            };
            list.people.push(person);
        }
        list.people
            .sort_by(|one, other| one.display_name.cmp(&other.display_name));
        Ok(Response::new(list))
    }
}

#[tonic::async_trait]
impl Tenants for Administrator {
    async fn set_bucket_owner(&self, request: Request<BucketOwner>) -> Result<Response<BucketOwner>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let shown = Seen::of(&request);
        let request = request.into_inner();
        let (owner, exists) = service.tenant(&request.owner).await?;
        if !exists && request.owner != OPERATOR {
            return Err(Error::NotFound(format!(
                "there is no user {owner}; name a user, or {OPERATOR} for none"
            ))
            .into());
        }
        let (seen, id, bucket) = service.tenants_bucket(&request.bucket).await?;
        shown.check(bucket.owner.as_str())?;
        service.pass_acl_on(&seen, id, &bucket, &owner).await?;
        service
            .edit_bucket(&seen, Edit::Owner(SetBucketOwner::new(id, owner.clone())))
            .await?;
        audit!(WARN, "admin.bucket_owner", %admin, bucket = %bucket.name, previous_owner = %bucket.owner, %owner, "admin changed the owner of a bucket");
        service.warn_of_new_owner(&seen, id, &bucket, &owner)?;
        service
            .warn_of_remaining_access(seen, Changed::user(bucket.owner.as_str()))
            .await;
        Ok(Response::new(request))
    }

    async fn block_public_access(
        &self,
        request: Request<BlockedBucket>,
    ) -> Result<Response<BlockedBucket>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let (_, id, bucket) = service.tenants_bucket(&request.get_ref().bucket).await?;
        let text = if request.get_ref().lift {
            String::new()
        } else {
            PublicAccessBlock::ALL.document() + PublicAccessBlock::BY_ADMIN
        };
        // Unconditional, so that a tenant's concurrent change cannot keep it from taking effect.
        let command = ConfigureBucket {
            bucket: BucketTarget::Existing(id),
            documents: vec![BucketDocument {
                kind: BucketDocumentKind::PublicAccessBlock,
                text,
            }],
            lock: None,
        };
        let mut command = Command::ConfigureBucket(Box::new(command));
        if !request.get_ref().lift && service.local_pair().is_some() {
            // A site admits a batch in every role, and the catalog keeps the narrower rights.
            let commands = vec![command];
            command = Command::Batch(Batch { commands });
        }
        service.change_bucket(command).await?;
        audit!(INFO, "admin.bucket_configure", %admin, bucket = %bucket.name, owner = %bucket.owner, action = "s3:PutBucketPublicAccessBlock", lifted = request.get_ref().lift, "admin changed the configuration of a bucket");
        Ok(Response::new(request.into_inner()))
    }

    async fn release_user_name(
        &self,
        request: Request<ReleasedName>,
    ) -> Result<Response<ReleasedName>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let (name, exists) = service.tenant(&request.get_ref().name).await?;
        if exists {
            return Err(Error::Refused(format!(
                "user {name} exists; remove it first, then release its name"
            ))
            .into());
        }
        let row = FormerNameRecord {
            is_released: true,
            ..FormerNameRecord::default()
        };
        names::record(&service.metadata, NameKind::User, name.as_str(), row)
            .await
            .map_err(name_refused)?;
        audit!(WARN, "admin.user_release", %admin, user = %name, "admin released the name of a former user");
        Ok(Response::new(request.into_inner()))
    }
}

impl AdminService {
    /// Warns of what a bucket's new owner can read, and of the rules that the change has removed since `seen`.
    fn warn_of_new_owner(
        &self,
        seen: &View,
        id: BucketId,
        bucket: &BucketRecord,
        owner: &PrincipalName,
    ) -> Result<(), Error> {
        let history = raft_machine::history::record(seen, id)?;
        let has_past = history.versions > 0 || history.newest_snapshot.is_some();
        if has_past && *owner != bucket.owner && owner.as_str() != OPERATOR {
            node_cluster::warnings::add([format!(
                "{owner} can also read the bucket's deleted and overwritten objects and its snapshots; to erase a \
                 key from them, use `holdfast admin buckets history purge`"
            )]);
        }
        for &(kind, _) in KINDS {
            let before = queries::document(seen, id, kind)?;
            let after = queries::document(&self.metadata.local(), id, kind)?;
            if before.is_some() && after.is_none() {
                let warning =
                    format!("the bucket's {kind:?} rules were removed; to keep sending, store them again");
                node_cluster::warnings::add([warning.to_lowercase()]);
            }
        }
        Ok(())
    }

    /// A user's name, and whether that user exists. Fails below level 6.
    pub(crate) async fn tenant(&self, name: &str) -> Result<(PrincipalName, bool), Error> {
        let name = PrincipalName::new(name).map_err(|error| Error::Invalid(error.to_string()))?;
        let agreement = self.agreement.clone();
        self.query(move |tables| {
            crate::base::service::require(tables, Feature::Tenants)?;
            let granted = agreement
                .read(tables)
                .map_err(|error| Error::Internal(error.to_string()))?;
            let resolved = people::resolve(tables, &*granted.policy, name.as_str())?;
            let name = PrincipalName::new(resolved).unwrap_or(name);
            let exists = granted.policy.has_user(name.as_str());
            Ok((name, exists))
        })
        .await
    }

    pub(crate) async fn tenants_bucket(&self, name: &str) -> Result<(View, BucketId, BucketRecord), Error> {
        let name = BucketName::new(name).map_err(|error| Error::Invalid(error.to_string()))?;
        self.query(move |tables| {
            require(tables, Feature::BucketConfiguration)?;
            let found = queries::bucket_by_name(tables, &name)?;
            let (id, record) = found.ok_or_else(|| Error::NotFound(format!("there is no bucket {name}")))?;
            Ok((tables.clone(), id, record))
        })
        .await
    }

    /// A stored ACL names the owner like any other grantee.
    async fn pass_acl_on(
        &self,
        seen: &View,
        id: BucketId,
        bucket: &BucketRecord,
        owner: &PrincipalName,
    ) -> Result<(), Error> {
        let mut grants = names::access_documents(seen, id, bucket)?.grants;
        if grants.is_empty() {
            return Ok(());
        }
        let previous = Grantee::User(bucket.owner.to_string());
        for grant in grants.iter_mut().filter(|grant| grant.grantee == previous) {
            grant.grantee = Grantee::Owner;
        }
        let document = BucketDocument {
            kind: BucketDocumentKind::Acl,
            text: acl_document(owner.as_str(), &grants),
        };
        self.configure_bucket(seen, id, Some(document), None).await
    }
}

pub(crate) fn name_refused(error: NameError) -> Error {
    match error {
        NameError::Taken(why) => Error::Refused(why),
        NameError::Execute(error) => error.into(),
        other => Error::Internal(chain(&other)),
    }
}
