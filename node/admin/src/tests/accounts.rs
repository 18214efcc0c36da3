//! Copying the buckets and users of another server. The documents are as MinIO returns them.

use api_admin::proto::{CopiedBucket, CopyBucketRequest, ImportUserRequest, ImportedKey, ImportedUser};
use api_s3::documents::{BucketDocuments, Ownership, PublicAccessBlock};
use bytes::Bytes;
use node_backend::plain::{BucketDocument as Document, Head, ListQuery, Page, PlainStore};
use node_backend::{ByteRange, ErrorKind, Operation, ReadBody, Reply};
use node_storage::objects::{Access, ReadGranted};
use node_storage::testing::{Options, World};
use raft_machine::queries;
use raft_types::commands::CreateBucket;
use raft_types::records::{BucketDocumentKind, BucketRecord, Versioning};
use raft_types::{BackendName, BucketName, Command, PrincipalName};

use super::{admin_service, file};
use crate::AdminService;
use crate::base::error::Error;
use crate::handlers::accounts::source::SourceBucket;

const SETTINGS: &str = "
backends: [{name: memory-1, type: memory}]
users: [{name: ann, access_key: ann-key, secret_key: secret-of-ann, allowed_buckets: ['*']}]
";
const DOCUMENTS: [(Document, &str); 5] = [
    (
        Document::Versioning,
        "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
    ),
    (
        Document::ObjectLock,
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
         <Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>",
    ),
    (
        Document::Lifecycle,
        "<LifecycleConfiguration><Rule><ID>a</ID><Status>Enabled</Status><Filter><Prefix></Prefix></Filter>\
         <Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>",
    ),
    (
        Document::Tagging,
        "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>",
    ),
    (
        Document::Policy,
        r#"{"ID":"downloads","Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":["*"]},
            "Action":["s3:GetObject"],"Resource":["arn:aws:s3:::photos/pub*"]}]}"#,
    ),
];
const UPLOADS: &str =
    r#"{"Statement":[{"Effect":"Allow","Action":["s3:PutObject"],"Resource":["arn:aws:s3:::photos/*"]}]}"#;

struct Fixture {
    world: World,
    service: AdminService,
}

impl Fixture {
    async fn new() -> Self {
        let world = Box::pin(World::empty(Options::default())).await;
        let service = admin_service(&world);
        Box::pin(service.agreement.reach(&file(SETTINGS))).await.unwrap();
        Self { world, service }
    }

    async fn copy(&self, change: impl FnOnce(&mut CopyBucketRequest)) -> Result<CopiedBucket, Error> {
        let mut source = SourceBucket::new("photos");
        for (document, text) in DOCUMENTS {
            source.add(document, text).unwrap();
        }
        let mut request = CopyBucketRequest {
            remote: "old".to_owned(),
            bucket: "photos".to_owned(),
            ..CopyBucketRequest::default()
        };
        change(&mut request);
        Box::pin(self.service.copy_bucket(&request, source)).await
    }

    async fn import(&self, id: &str, secret: &str) -> Result<ImportedUser, Error> {
        let key = ImportedKey {
            id: id.to_owned(),
            secret: secret.to_owned(),
            ..ImportedKey::default()
        };
        let request = ImportUserRequest {
            name: "bob".to_owned(),
            keys: vec![key],
            policies: vec![UPLOADS.to_owned()],
            ..ImportUserRequest::default()
        };
        Box::pin(self.service.import_user(&request)).await
    }

    async fn bucket(&self) -> Option<(BucketRecord, BucketDocuments)> {
        let view = self.world.view().await;
        let name = BucketName::new("photos").unwrap();
        let (id, record) = queries::bucket_by_name(view.tables(), &name).unwrap()?;
        let stored = queries::bucket_documents(view.tables(), id).unwrap();
        Some((record, BucketDocuments::parse("photos", stored).unwrap()))
    }
}

#[tokio::test]
async fn bucket_is_copied_but_stays_private() {
    let node = Fixture::new().await;
    let planned = node.copy(|request| request.dry_run = true).await.unwrap();
    assert!(planned.needs_confirmation);
    assert!(node.bucket().await.is_none());

    assert_eq!(node.copy(|_| ()).await.unwrap(), planned);
    let (record, documents) = node.bucket().await.unwrap();
    assert_eq!(record.versioning, Versioning::Enabled);
    assert_eq!(record.lock.unwrap().default.unwrap().days, 1);
    assert_eq!(documents.tags.len(), 1);
    assert!(documents.lifecycle.is_some() && documents.policy.is_none());
}

#[tokio::test]
async fn confirmed_policy_keeps_imported_rights() {
    let node = Fixture::new().await;
    node.copy(|_| ()).await.unwrap();
    node.import("bob", "bob-secret").await.unwrap();
    node.copy(|request| request.allow_public = true).await.unwrap();
    let (_, documents) = node.bucket().await.unwrap();
    assert!(documents.is_public());
    assert!(
        documents
            .text(BucketDocumentKind::Policy)
            .unwrap()
            .contains("imported-user:bob")
    );

    assert!(node.copy(|_| ()).await.unwrap().left_out.is_empty());
    assert_eq!(node.import("bob", "bob-secret").await.unwrap().state, "exists");
}

#[tokio::test]
async fn declared_documents_are_kept() {
    let node = Fixture::new().await;
    let policy = UPLOADS.replace(r#""Allow""#, r#""Allow","Principal":{"AWS":"ann"}"#);
    let bucket = format!("name: photos, policy: '{policy}', lifecycle: [{{abort_upload_days: 1}}]");
    let settings = file(&format!("{SETTINGS}buckets: [{{{bucket}}}]"));
    Box::pin(node.service.agreement.reach(&settings)).await.unwrap();
    let report = node.copy(|request| request.allow_public = true).await.unwrap();
    assert_eq!(report.left_out.len(), 2, "{report:?}");
    let refusal = node.import("bob", "bob-secret").await.unwrap_err();
    assert!(matches!(refusal, Error::Refused(why) if why.contains("declared")));
    let (_, documents) = node.bucket().await.unwrap();
    for declared in &settings.declared_buckets[0].documents {
        assert!(documents.stored.contains(declared));
    }
}

#[tokio::test]
async fn bucket_of_a_user_is_refused() {
    let node = Fixture::new().await;
    let create = Command::CreateBucket(CreateBucket {
        name: BucketName::new("photos").unwrap(),
        owner: PrincipalName::new("ann").unwrap(),
    });
    node.world.metadata.execute(create).await.unwrap();
    assert!(matches!(node.copy(|_| ()).await, Err(Error::Refused(_))));
}

#[tokio::test]
async fn imported_key_is_never_replaced() {
    let node = Fixture::new().await;
    node.import("bob", "bob-secret").await.unwrap();
    assert!(matches!(
        node.import("bob", "other-secret").await,
        Err(Error::Refused(_))
    ));

    let agreement = node.service.agreement.clone();
    let granted = agreement.read(&node.world.metadata.local()).unwrap();
    let access = Access::new(agreement, granted);
    let policy = access.as_of(&node.world.view().await).await.unwrap();
    assert_eq!(policy.credential("bob").unwrap().secret.expose(), "bob-secret");
    assert!(!policy.grants("bob", "photos"));
}

#[tokio::test]
async fn taken_or_invalid_key_is_left_out() {
    let node = Fixture::new().await;
    for (id, secret) in [
        ("ann-key", "bob-secret"),
        ("/console", "bob-secret"),
        ("", "bob-secret"),
        ("bob", ""),
    ] {
        let user = node.import(id, secret).await.unwrap();
        assert!(user.keys.is_empty(), "{id}");
        assert!(user.left_out.iter().any(|line| line.starts_with("access key")));
    }
}

#[tokio::test]
async fn policy_with_an_unknown_user_is_left_out() {
    let node = Fixture::new().await;
    for (user, is_copied) in [("missing", false), ("ann", true)] {
        let policy = UPLOADS.replace(
            r#""Allow""#,
            &format!(r#""Allow","Principal":{{"AWS":"{user}"}}"#),
        );
        let mut source = SourceBucket::new("photos");
        source.add(Document::Policy, &policy).unwrap();
        let request = CopyBucketRequest {
            bucket: "photos".to_owned(),
            ..CopyBucketRequest::default()
        };
        let report = Box::pin(node.service.copy_bucket(&request, source))
            .await
            .unwrap();
        assert_eq!(report.left_out.is_empty(), is_copied, "{report:?}");
        assert_eq!(node.bucket().await.unwrap().1.policy.is_some(), is_copied);
    }
}

#[tokio::test]
async fn new_conditions_need_level_6() {
    let node = Fixture::new().await;
    let policy = r#"{"Statement":{"Effect":"Deny","Principal":"*","Action":"s3:*",
        "Resource":"arn:aws:s3:::photos/*","Condition":{"NumericLessThan":{"s3:TlsVersion":"1.3"}}}}"#;
    let mut review = node.service.policy_review().await.unwrap();
    review.check(policy, "photos").unwrap();
    review.has_level_6 = false;
    assert!(review.check(policy, "photos").unwrap_err().contains("level 6"));
}

#[tokio::test]
async fn documents_that_the_source_removed_are_listed() {
    let node = Fixture::new().await;
    node.copy(|request| request.allow_public = true).await.unwrap();
    let request = CopyBucketRequest {
        bucket: "photos".to_owned(),
        ..CopyBucketRequest::default()
    };
    let report = Box::pin(node.service.copy_bucket(&request, SourceBucket::new("photos")))
        .await
        .unwrap();
    let names: Vec<_> = report
        .left_out
        .iter()
        .filter_map(|why| why.split(':').next())
        .collect();
    assert_eq!(names, ["policy", "lifecycle"]);
}

/// A source that blocks all public access, and has disabled ACLs.
#[derive(Debug)]
struct RestrictedSource {
    /// Whether the key may read these settings.
    is_readable: bool,
}

impl RestrictedSource {
    fn text(document: Document) -> Option<String> {
        match document {
            Document::PublicAccessBlock => Some(PublicAccessBlock::ALL.document()),
            Document::OwnershipControls => Some(Ownership::BucketOwnerEnforced.document()),
            _ => None,
        }
    }
}

impl PlainStore for RestrictedSource {
    fn list<'a>(&'a self, _: &'a ListQuery) -> Reply<'a, Page> {
        unreachable!()
    }

    fn head<'a>(&'a self, _: &'a str) -> Reply<'a, Head> {
        unreachable!()
    }

    fn get<'a>(&'a self, _: &'a str, _: &'a str, _: ByteRange) -> Reply<'a, ReadBody> {
        unreachable!()
    }

    fn put<'a>(&'a self, _: &'a str, _: &'a Head, _: ReadBody) -> Reply<'a, ()> {
        unreachable!()
    }

    fn delete<'a>(&'a self, _: &'a str, _: &'a str) -> Reply<'a, ()> {
        unreachable!()
    }

    fn document(&self, document: Document) -> Reply<'_, Option<Bytes>> {
        let result = if self.is_readable {
            Ok(Self::text(document).map(Bytes::from))
        } else {
            let name = std::sync::Arc::new(BackendName::new("old").unwrap());
            Err(node_backend::Error::new(ErrorKind::Denied, Operation::Get, &name))
        };
        Box::pin(async move { result })
    }
}

#[tokio::test]
async fn public_access_block_and_ownership_are_copied() {
    let node = Fixture::new().await;
    let mut request = CopyBucketRequest {
        bucket: "photos".to_owned(),
        ..CopyBucketRequest::default()
    };
    // The second run copies the policy after a confirmation, although the first has copied the block.
    for allow_public in [false, true] {
        let mut source = SourceBucket::new("photos");
        for document in [Document::PublicAccessBlock, Document::OwnershipControls] {
            source
                .add(document, &RestrictedSource::text(document).unwrap())
                .unwrap();
        }
        source.add(Document::Policy, DOCUMENTS[4].1).unwrap();
        request.allow_public = allow_public;
        let report = Box::pin(node.service.copy_bucket(&request, source))
            .await
            .unwrap();
        assert_eq!(report.left_out.is_empty(), allow_public, "{report:?}");
        let (_, documents) = node.bucket().await.unwrap();
        assert_eq!(documents.block, PublicAccessBlock::ALL);
        assert!(!documents.uses_acls());
    }
}

#[tokio::test]
async fn a_single_bucket_gets_the_restrictions_unless_it_is_in_use() {
    for (is_public, is_readable) in [(false, true), (true, true), (false, false), (true, false)] {
        let source = RestrictedSource { is_readable };
        let node = Fixture::new().await;
        node.copy(|request| request.allow_public = is_public)
            .await
            .unwrap();
        let name = BucketName::new("photos").unwrap();
        let found = queries::bucket_by_name(node.world.view().await.tables(), &name);
        let (id, _) = found.unwrap().unwrap();
        let result = Box::pin(node.service.copy_restrictions(&source, id, "photos")).await;
        assert_eq!(result.is_err(), is_public, "{result:?}");
        let (_, documents) = node.bucket().await.unwrap();
        assert_eq!(documents.block == PublicAccessBlock::ALL, !is_public);
        assert_eq!(documents.uses_acls(), is_public);
    }
}
