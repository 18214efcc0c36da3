//! The documents, ACL and Object Lock configuration of buckets.

use std::collections::HashMap;
use std::sync::Arc;

use api_s3::documents::{BucketDocuments, Permission, PublicAccessBlock, acl_document, tags_document};
use api_s3::documents::{Policy, PolicyChange};
use api_s3::port::{BucketChange, BucketName, BucketSettings, Caller, Error, Resource, Versioning};
use api_s3::s3::ErrorCode;
use node_common::audit;
use parking_lot::RwLock;
use raft_machine::{ReadTables, queries};
use raft_types::commands::Edit;
use raft_types::commands::{BucketTarget, ConfigureBucket};
use raft_types::records::{
    self, AclGrant, AclPermission, BucketDocument, BucketDocumentKind, BucketRecord, Grantee, MetadataPair,
};
use raft_types::{BucketId, Command, Digest, Feature, Outcome};

use crate::metadata::RequestView;
use crate::objects::errors::{execute_failed, rejected, state_fault, unexpected};
use crate::objects::gateway::Gateway;
use crate::objects::permissions::authorize::Guarded;
use crate::objects::permissions::decision::{Decision, has_admin_role, is_admin};
use crate::objects::translate;
use crate::tables::bucket_lookup::{bucket_part, by_name_or_id};

/// Bytes of document text that are cached. Beyond them the cache starts afresh.
const CACHED_BYTES: usize = 8 << 20;

type ByRevision = HashMap<(BucketId, u64), Arc<BucketDocuments>>;

/// Parsed documents by bucket and revision, and the bytes of their text.
#[derive(Debug, Default)]
pub(crate) struct DocumentCache {
    none: Arc<BucketDocuments>,
    parsed: RwLock<(ByRevision, usize)>,
}

impl DocumentCache {
    pub(crate) fn get(
        &self,
        tables: &impl ReadTables,
        id: BucketId,
        record: &BucketRecord,
    ) -> Result<Arc<BucketDocuments>, Error> {
        let key = (id, record.documents_revision);
        if record.documents_revision == 0 {
            return Ok(Arc::clone(&self.none));
        }
        if let Some(documents) = self.parsed.read().0.get(&key) {
            return Ok(Arc::clone(documents));
        }
        let stored = queries::bucket_documents(tables, id).map_err(state_fault)?;
        let size: usize = stored.iter().map(|document| document.text.len()).sum();
        let documents = Arc::new(
            BucketDocuments::parse(record.name.as_str(), stored).map_err(|error| {
                tracing::error!(bucket = %record.name, %error, "a stored document of the bucket is invalid");
                Error::Internal
            })?,
        );
        let mut parsed = self.parsed.write();
        if parsed.1 > CACHED_BYTES {
            *parsed = Default::default();
        }
        parsed.1 += size;
        parsed.0.insert(key, Arc::clone(&documents));
        Ok(documents)
    }
}

pub(crate) fn require_level(tables: &impl ReadTables) -> Result<(), Error> {
    if queries::has_feature(tables, Feature::BucketConfiguration).map_err(state_fault)? {
        return Ok(());
    }
    Err(not_finalized())
}

pub(crate) async fn has_feature(view: &RequestView, feature: Feature) -> Result<bool, Error> {
    let enabled = view.query(feature, |view, feature| {
        queries::has_feature(view.tables(), *feature).map_err(state_fault)
    });
    Ok(enabled.await?.1)
}

/// Explains the refusal of a change to what the settings declare. The state machine enforces it.
pub(crate) async fn unless_declared(view: &RequestView, command: Command) -> Result<Command, Error> {
    let checked = view.query(command, |view, command| {
        queries::conflicts_with_declaration(view.tables(), command).map_err(state_fault)
    });
    let (command, overrides) = checked.await?;
    if overrides {
        return Err(Error::refused(
            ErrorCode::AccessDenied,
            "This setting is declared in the server's configuration. An operator can change it there, under `buckets`.",
        ));
    }
    Ok(command)
}

/// Makes a change conditional on the revision that its author saw, if one is given.
pub(crate) async fn unless_changed(
    view: &RequestView,
    seen: Option<Digest>,
    command: Command,
) -> Result<Command, Error> {
    let edit = match (seen, command) {
        (Some(seen), Command::ConfigureBucket(command)) => (seen, Edit::Bucket(command)),
        (Some(seen), Command::ChangeObject(command)) => (seen, Edit::Object(command)),
        (_, command) => return Ok(command),
    };
    let checked = view.query(edit, |view, (seen, edit)| {
        queries::if_unchanged(view.tables(), *seen, edit.clone()).map_err(state_fault)
    });
    checked.await?.1.ok_or(Error::OperationAborted)
}

/// Gives a policy the text of the declared one if both are the same JSON, because the state machine compares texts.
async fn match_declared_policy(
    view: &RequestView,
    bucket: BucketId,
    old: &BucketDocuments,
    new: &mut BucketDocument,
) -> Result<(), Error> {
    let (BucketDocumentKind::Policy, Some(stored)) = (new.kind, old.text(new.kind)) else {
        return Ok(());
    };
    let declaration = view.query(bucket, |view, bucket| {
        queries::declaration(view.tables(), *bucket).map_err(state_fault)
    });
    let is_declared = declaration.await?.1.kinds.contains(&new.kind);
    let parse = |text: &str| serde_json::from_str::<serde_json::Value>(text).ok();
    if is_declared && parse(&new.text).is_some_and(|json| Some(json) == parse(stored)) {
        stored.clone_into(&mut new.text);
    }
    Ok(())
}

/// An ACL without grants arrives both as a document and as the private ACL. Keeps the document if the bucket can store it.
async fn choose_empty_acl(
    view: &RequestView,
    old: &BucketDocuments,
    change: &mut BucketChange,
) -> Result<(), Error> {
    let kind = change.document.as_ref().map(|document| document.kind);
    if kind != Some(BucketDocumentKind::Acl) || change.grants.is_none() {
        return Ok(());
    }
    if old.uses_acls() && has_feature(view, Feature::Safeguards).await? {
        change.grants = None;
    } else {
        change.document = None;
    }
    Ok(())
}

pub(crate) fn not_finalized() -> Error {
    Error::refused(
        ErrorCode::NotImplemented,
        "This feature is available once the operator runs `holdfast admin cluster upgrade finalize`.",
    )
}

async fn accepts_level_9(view: &RequestView) -> Result<bool, Error> {
    let accepted = view.query((), |view, ()| {
        raft_machine::pair::accepts_level_9(view.tables()).map_err(state_fault)
    });
    Ok(accepted.await?.1)
}

pub(crate) fn blocked() -> Error {
    Error::refused(
        ErrorCode::AccessDenied,
        "Public access is blocked for this bucket or for the whole cluster.",
    )
}

/// A tenant could remove an admin's block by deleting the bucket and creating it again.
pub(crate) fn check_deletable(
    users: &dyn crate::objects::AccessPolicy,
    caller: &Caller,
    documents: &BucketDocuments,
) -> Result<(), Error> {
    if has_admin_block(documents) && !is_admin(users, caller) {
        return Err(blocked_by_admin());
    }
    Ok(())
}

pub(crate) fn has_admin_block(documents: &BucketDocuments) -> bool {
    documents
        .text(BucketDocumentKind::PublicAccessBlock)
        .is_some_and(PublicAccessBlock::is_by_admin)
}

fn blocked_by_admin() -> Error {
    Error::refused(
        ErrorCode::AccessDenied,
        "An admin has blocked public access to this bucket, and can lift that with `holdfast admin buckets block-public-access --lift`.",
    )
}

impl Guarded {
    pub(crate) fn settings(&self) -> BucketSettings {
        let record = &self.bucket.record;
        BucketSettings {
            owner: translate::owner(&record.owner),
            versioning: match record.versioning {
                records::Versioning::Off => None,
                records::Versioning::Enabled => Some(Versioning::Enabled),
                records::Versioning::Suspended => Some(Versioning::Suspended),
            },
            lock: record.lock,
            documents: Arc::clone(&self.documents),
        }
    }
}

impl Gateway {
    pub(crate) async fn do_bucket_documents(
        &self,
        view: &RequestView,
        bucket: &BucketName,
    ) -> Result<Arc<BucketDocuments>, Error> {
        let documents = view.query(
            (Arc::clone(&self.documents), bucket.clone()),
            |view, (cache, name)| {
                let found = by_name_or_id(view.tables(), bucket_part(name)).map_err(state_fault)?;
                found.map_or(Ok(Arc::clone(&cache.none)), |(id, record)| {
                    cache.get(view.tables(), id, &record)
                })
            },
        );
        Ok(documents.await?.1)
    }

    pub(crate) async fn do_configure_bucket(
        &self,
        view: RequestView,
        caller: Caller,
        resource: Resource,
        mut change: BucketChange,
    ) -> Result<(), Error> {
        let guarded = self
            .authorized(&view, &caller, &resource.bucket, resource.permission, "")
            .await?;
        let is_entrusted = Decision {
            users: &*self.policy(),
            caller: &caller,
            guarded: &guarded,
            permission: resource.permission,
            key: "",
            object: None,
        }
        .is_entrusted();
        let Guarded {
            bucket, documents, ..
        } = guarded;
        choose_empty_acl(&view, &documents, &mut change).await?;
        let mut seen = caller.context().seen;
        if let Some(document) = &mut change.document {
            match_declared_policy(&view, bucket.id, &documents, document).await?;
            if document.kind == BucketDocumentKind::Encryption {
                if !is_entrusted {
                    crate::objects::encryption::kms::keep_default_key(&documents, document)?;
                    // The owner may set a key before this is committed.
                    let stored = documents.text(document.kind).unwrap_or_default();
                    seen.get_or_insert(queries::revision_of(stored));
                }
                Box::pin(self.check_default_key(&view, &caller, bucket.id, document)).await?;
            }
            if document.kind == BucketDocumentKind::PublicAccessBlock {
                self.keep_admin_block(&caller, &bucket.record, &documents, document)?;
                // An admin may block the bucket before this is committed.
                seen.get_or_insert(queries::revision_of(
                    documents.text(document.kind).unwrap_or_default(),
                ));
            }
        }
        let name = resource.bucket.as_str();
        let owner = bucket.record.owner.as_str();
        match self
            .configuring(
                &view,
                BucketTarget::Existing(bucket.id),
                (name, owner),
                &documents,
                change,
                &[],
            )
            .await?
        {
            Some(command) => {
                let command = unless_declared(&view, command).await?;
                self.execute(unless_changed(&view, seen, command).await?).await?;
            }
            None => return Ok(()),
        }
        self.audit_admin_change(&caller, &bucket.record, resource.permission);
        Ok(())
    }

    /// Marks a block that an admin sets on another's bucket, and refuses a tenant who weakens such a block.
    fn keep_admin_block(
        &self,
        caller: &Caller,
        bucket: &BucketRecord,
        old: &BucketDocuments,
        new: &mut BucketDocument,
    ) -> Result<(), Error> {
        let users = self.policy();
        let block = BucketDocuments::parse(bucket.name.as_str(), vec![new.clone()])?.block;
        let mut is_binding = has_admin_block(old);
        if is_admin(&*users, caller) {
            is_binding = users.is_operator(caller.access_key()) || bucket.owner.as_str() != &**caller.user();
        } else if is_binding && !block.includes(old.block) {
            return Err(blocked_by_admin());
        }
        if is_binding && block != PublicAccessBlock::default() {
            new.text.push_str(PublicAccessBlock::BY_ADMIN);
        }
        Ok(())
    }

    /// Logs a change of a bucket's configuration if an admin has made it.
    pub(crate) fn audit_admin_change(&self, caller: &Caller, bucket: &BucketRecord, permission: Permission) {
        let users = self.policy();
        if caller.grant_ids().any(|id| has_admin_role(&*users, id)) {
            audit!(INFO, "admin.bucket_configure", admin = %caller.user(), bucket = %bucket.name, owner = %bucket.owner, action = permission.name(), "admin changed the configuration of a bucket");
        }
    }

    async fn check_new_policy(
        &self,
        view: &RequestView,
        name: &str,
        old: &BucketDocuments,
        new: &BucketDocuments,
    ) -> Result<(), Error> {
        let Some(policy) = &new.policy else { return Ok(()) };
        let [before, after] =
            [old, new].map(|documents| documents.text(BucketDocumentKind::Policy).unwrap_or_default());
        let change = PolicyChange::between(before, after);
        if policy.is_public() && self.block(old).block_public_policy && !change.only_narrows() {
            return Err(blocked());
        }
        let users = self.policy();
        change.review(name, old.policy.as_ref(), policy, |user| users.has_user(user))?;
        if policy.needs_level_9() && !accepts_level_9(view).await? {
            return Err(Error::refused(ErrorCode::MalformedPolicy, Policy::NEEDS_LEVEL_9));
        }
        if policy.needs_level_8() && !has_feature(view, Feature::Teams).await? {
            return Err(not_finalized());
        }
        if policy.needs_level_7() && !has_feature(view, Feature::History).await? {
            return Err(not_finalized());
        }
        if policy.needs_level_6() && !has_feature(view, Feature::Tenants).await? {
            return Err(not_finalized());
        }
        // An S3 response has no place for a warning.
        if let Some(why) = policy.warnings(|user| users.has_user(user)).first() {
            tracing::warn!(bucket = name, %why, "part of a new bucket policy has no effect");
        }
        Ok(())
    }

    /// The command that makes a change; `None` if the change leaves a bucket without documents as it is.
    pub(crate) async fn configuring(
        &self,
        view: &RequestView,
        bucket: BucketTarget,
        (name, owner): (&str, &str),
        old: &BucketDocuments,
        BucketChange {
            document,
            grants,
            lock,
        }: BucketChange,
        initial_tags: &[MetadataPair],
    ) -> Result<Option<Command>, Error> {
        let mut documents = Vec::from_iter(document);
        let new = BucketDocuments::parse(name, documents.clone())?;
        self.check_new_policy(view, name, old, &new).await?;
        if let Some(lifecycle) = &new.lifecycle
            && lifecycle.target_classes().next().is_some()
        {
            // Earlier releases cannot parse a transition, and would fail every request to the bucket.
            if !has_feature(view, Feature::StorageClasses).await? {
                return Err(not_finalized());
            }
            self.check_transitions(name, lifecycle)?;
        }
        if new.text(BucketDocumentKind::Encryption).is_some()
            && !has_feature(view, Feature::EncryptionRules).await?
        {
            if new.blocks_customer_keys() {
                return Err(not_finalized());
            }
            // The other options have no effect, so they are accepted without being stored.
            return Ok(None);
        }
        if !initial_tags.is_empty() {
            documents.push(BucketDocument {
                kind: BucketDocumentKind::Tagging,
                text: tags_document(initial_tags),
            });
        }
        let grants = grants
            .map(|grants| self.checked_acl(grants, &old.grants, owner, old))
            .transpose()?;
        if !new.uses_acls() && !grants.as_ref().unwrap_or(&old.grants).is_empty() {
            return Err(Error::refused(
                ErrorCode::InvalidBucketAcl,
                ErrorCode::InvalidBucketAcl.message(),
            ));
        }
        let text = |grants: Vec<_>| {
            if grants.is_empty() {
                String::new()
            } else {
                acl_document(owner, &grants)
            }
        };
        documents.extend(grants.map(|grants| BucketDocument {
            kind: BucketDocumentKind::Acl,
            text: text(grants),
        }));
        documents.retain(|document| !document.text.is_empty() || old.text(document.kind).is_some());
        if documents.is_empty() && lock.is_none() {
            return Ok(None);
        }
        view.query((), |view, ()| require_level(view.tables())).await?;
        Ok(Some(Command::ConfigureBucket(Box::new(ConfigureBucket {
            bucket,
            documents,
            lock,
        }))))
    }

    /// The ACL as it is stored, if the bucket allows it. The private ACL is empty. Removing grants from `held` is never refused
    /// for the grants that stay.
    pub(crate) fn checked_acl(
        &self,
        mut grants: Vec<AclGrant>,
        held: &[AclGrant],
        owner: &str,
        documents: &BucketDocuments,
    ) -> Result<Vec<AclGrant>, Error> {
        // A grant to the owner passes to the bucket's next owner.
        for grant in &mut grants {
            if matches!(&grant.grantee, Grantee::User(name) if name == owner) {
                grant.grantee = Grantee::Owner;
            }
        }
        let other_user = |grant: &AclGrant| match &grant.grantee {
            Grantee::User(name) => Some(name.clone()),
            _ => None,
        };
        if grants.iter().all(|grant| {
            grant.permission == AclPermission::FullControl
                && !grant.is_public()
                && other_user(grant).is_none()
        }) {
            Ok(Vec::new())
        } else if !documents.uses_acls() {
            Err(Error::refused(
                ErrorCode::AclNotSupported,
                "The bucket does not allow ACLs, because its ownership is BucketOwnerEnforced.",
            ))
        } else if grants.len() < held.len()
            && grants
                .iter()
                .all(|grant| grant.grantee == Grantee::Owner || held.contains(grant))
        {
            Ok(grants)
        } else if grants.iter().any(AclGrant::is_public) && self.block(documents).block_public_acls {
            Err(blocked())
        } else if let Some(unknown) = grants
            .iter()
            .filter(|grant| !held.contains(grant))
            .filter_map(other_user)
            .find(|name| !self.policy().has_user(name))
        {
            Err(Error::refused(
                ErrorCode::InvalidArgument,
                format!("There is no user named {unknown:.100}."),
            ))
        } else {
            Ok(grants)
        }
    }

    /// Executes a command that has no result.
    pub(crate) async fn execute(&self, command: Command) -> Result<(), Error> {
        let name = command.name();
        match self
            .parts
            .metadata
            .execute(command)
            .await
            .map_err(execute_failed)?
        {
            Outcome::Done => Ok(()),
            Outcome::Rejected(rejection) => Err(rejected(name, rejection, &Default::default())),
            other => Err(unexpected(name, &other)),
        }
    }
}
