//! Creates a bucket with the configuration of a remote's bucket.

use api_admin::proto::{CopiedBucket, CopyBucketRequest};
use api_s3::documents::BucketDocuments;
use node_config::{EncryptionMode, OPERATOR};
use node_identity::grants::names;
use node_storage::lock_text::locks_of_copies;
use node_storage::objects::{MAX_BUCKETS, copied_lock};
use raft::View;
use raft_machine::{ReadTables, queries};
use raft_types::commands::{BucketTarget, ConfigureBucket, CreateBucket, Edit, SetVersioning};
use raft_types::records::{BucketDocument, BucketDocumentKind, BucketLock, Versioning};
use raft_types::{BucketId, BucketName, Command, Outcome, PrincipalName, Rejection};

use super::bucket_policy::{BucketPolicy, PolicyReview};
use super::source::SourceBucket;
use crate::base::error::Error;
use crate::base::service::AdminService;
use crate::handlers::tenants::name_refused;

const DIFFERS: &str = "the bucket has another one here, which is kept";

/// The bucket before the change.
struct Target {
    /// `None` if it does not exist.
    id: Option<BucketId>,
    versioning: Versioning,
    lock: Option<BucketLock>,
    has_copied_lock: bool,
    documents: BucketDocuments,
    /// Whether the cluster's settings block public access.
    is_cluster_blocked: bool,
}

/// The settings to write.
#[derive(Default)]
struct Plan {
    versioning: Option<Versioning>,
    lock: Option<BucketLock>,
    documents: Vec<BucketDocument>,
    report: CopiedBucket,
}

impl AdminService {
    pub(crate) fn check_bucket_name(&self, name: &str, remedy: &str) -> Result<(), Error> {
        api_s3::port::BucketName::new(name).map_err(|error| Error::Invalid(format!("{error}; {remedy}")))?;
        let config = self.config.lock();
        let passed = config
            .node
            .pass_through
            .iter()
            .flat_map(|passed| passed.buckets.iter().flatten());
        if self
            .agreement
            .rules
            .reserved_buckets
            .iter()
            .chain(passed)
            .any(|taken| taken == name)
        {
            return Err(Error::Refused(format!(
                "the name {name} is reserved or passed through; {remedy}"
            )));
        }
        Ok(())
    }

    pub(crate) async fn copy_bucket(
        &self,
        request: &CopyBucketRequest,
        source: SourceBucket,
    ) -> Result<CopiedBucket, Error> {
        let name =
            BucketName::new(request.bucket.as_str()).map_err(|error| Error::Invalid(error.to_string()))?;
        let found = {
            let agreement = self.agreement.clone();
            let name = name.clone();
            let remote = request.remote.clone();
            self.query(move |tables| {
                let (_, settings) = agreement
                    .settings_in(tables)
                    .map_err(|error| Error::Internal(error.to_string()))?;
                let mut target = Target::read(tables, &name, &remote)?;
                if target.id.is_none() {
                    names::check_copied_bucket(tables, &agreement.secret, &settings, &name)
                        .map_err(name_refused)?;
                }
                target.is_cluster_blocked = settings.blocks_public_access;
                Ok((target, settings.encryption.mode, tables.clone()))
            })
        };
        let (target, encryption, seen) = found.await?;
        let loses_encryption = source.is_encrypted && encryption == EncryptionMode::Off;
        let review = self.policy_review().await?;
        let mut plan = Plan::new(request, &target, source, &review)?;
        if loses_encryption {
            plan.record(
                "encryption",
                Err(
                    "the source encrypts this bucket, and this cluster does not; set `encryption.enabled`"
                        .to_owned(),
                ),
            );
        }
        if request.dry_run {
            return Ok(plan.report);
        }
        let bucket = match target.id {
            Some(bucket) => bucket,
            None => self.create_operator_bucket(name).await?,
        };
        if let Some(versioning) = plan.versioning {
            self.change_bucket(Command::SetVersioning(SetVersioning { bucket, versioning }))
                .await?;
        }
        if let Some(lock) = plan.lock {
            self.change_bucket(copied_lock::record(&seen, bucket, lock)?)
                .await?;
            self.configure_bucket(&seen, bucket, None, plan.lock).await?;
        }
        for document in plan.documents {
            self.configure_bucket(&seen, bucket, Some(document), None).await?;
        }
        Ok(plan.report)
    }

    pub(crate) async fn create_operator_bucket(&self, name: BucketName) -> Result<BucketId, Error> {
        if self.gateway.is_at_bucket_limit(&self.metadata.local()).await? {
            return Err(Error::Refused(format!(
                "the cluster has reached its limit of {MAX_BUCKETS} buckets; delete one first"
            )));
        }
        let owner = PrincipalName::new(OPERATOR).map_err(|error| Error::Internal(error.to_string()))?;
        match self
            .change_bucket(Command::CreateBucket(CreateBucket { name, owner }))
            .await?
        {
            Outcome::BucketCreated(bucket) => Ok(bucket),
            other => Err(Error::Internal(format!("unexpected outcome {other:?}"))),
        }
    }

    /// The document must be valid. Fails if the setting has changed since `seen`.
    pub(crate) async fn configure_bucket(
        &self,
        seen: &View,
        bucket: BucketId,
        document: Option<BucketDocument>,
        lock: Option<BucketLock>,
    ) -> Result<(), Error> {
        let command = ConfigureBucket {
            bucket: BucketTarget::Existing(bucket),
            documents: Vec::from_iter(document),
            lock,
        };
        self.edit_bucket(seen, Edit::Bucket(Box::new(command))).await
    }

    pub(crate) async fn edit_bucket(&self, seen: &View, edit: Edit) -> Result<(), Error> {
        let revision = queries::replaced_revision(seen, &edit)?;
        let command = queries::if_unchanged(&self.metadata.local(), revision, edit)?;
        let command = command.ok_or_else(|| {
            Error::Changed("the bucket was changed meanwhile; run the command again".to_owned())
        })?;
        self.change_bucket(command).await.map(drop)
    }

    pub(crate) async fn change_bucket(&self, command: Command) -> Result<Outcome, Error> {
        match self.metadata.execute(command).await? {
            Outcome::Rejected(Rejection::RebuildPending) => {
                Err(Error::Refused(crate::handlers::rebuild::PENDING.to_owned()))
            }
            Outcome::Rejected(why) => Err(Error::Changed(format!(
                "the cluster has rejected a change of the bucket ({why:?}); run the command again"
            ))),
            outcome => Ok(outcome),
        }
    }
}

impl Target {
    fn read(tables: &impl ReadTables, name: &BucketName, remote: &str) -> Result<Self, Error> {
        if !queries::has_live_transfers(tables)? {
            return Err(Error::Refused(
                "this requires feature level 6; see `holdfast admin cluster upgrade`".to_owned(),
            ));
        }
        let Some((id, record)) = queries::bucket_by_name(tables, name)? else {
            return Ok(Self {
                id: None,
                versioning: Versioning::Off,
                lock: None,
                has_copied_lock: false,
                documents: BucketDocuments::default(),
                is_cluster_blocked: false,
            });
        };
        let counters = queries::bucket_counters(tables, id)?;
        let is_unused = record.owner.as_str() == OPERATOR && counters.objects == 0 && counters.versions == 0;
        let is_migrated = queries::transfers(tables)?.iter().any(|(key, row)| {
            key.bucket == id
                && !row.spec.is_export
                && row.spec.store.as_str() == remote
                && row.spec.prefix.is_empty()
                && row
                    .spec
                    .source_bucket
                    .as_deref()
                    .is_none_or(|source| source == name.as_str())
        });
        // The source's rules could expire or publish unrelated objects, and the owner could read the source's.
        if !is_unused && !is_migrated {
            return Err(Error::Refused(format!(
                "a bucket of this name holds objects or belongs to a user; to merge the two, run `holdfast admin transfers migrate {remote} --bucket {name} --source-bucket {name}` first"
            )));
        }
        let stored = queries::bucket_documents(tables, id)?;
        Ok(Self {
            id: Some(id),
            versioning: record.versioning,
            lock: record.lock,
            has_copied_lock: copied_lock::is_current(tables, id)?,
            documents: BucketDocuments::parse(name.as_str(), stored)
                .map_err(|error| Error::Internal(error.message))?,
            is_cluster_blocked: false,
        })
    }
}

impl Plan {
    fn new(
        request: &CopyBucketRequest,
        target: &Target,
        source: SourceBucket,
        review: &PolicyReview,
    ) -> Result<Self, Error> {
        let mut plan = Self::default();
        plan.report.name.clone_from(&request.bucket);
        plan.report.state = String::from(if target.id.is_some() { "exists" } else { "new" });
        plan.report.left_out = source.left_out;
        plan.report.source_has_versions = source.versioning != Versioning::Off;
        if plan.report.source_has_versions {
            let old = (target.versioning != Versioning::Off).then_some(target.versioning);
            plan.versioning = plan.unless_set("versioning", old, source.versioning);
        }
        plan.report.versioned = plan.versioning.unwrap_or(target.versioning) == Versioning::Enabled;
        if let Some(lock) = source.lock {
            if !plan.report.versioned {
                return Err(Error::Refused(
                    "the source has Object Lock; enable the bucket's versioning".to_owned(),
                ));
            }
            plan.lock = plan.unless_set("object-lock", target.lock, lock);
        }
        let is_copied = plan.lock.is_some() || target.has_copied_lock;
        plan.report.locks = locks_of_copies(target.lock.or(source.lock), is_copied).unwrap_or_default();
        plan.list_surplus(&target.documents, &source.documents);
        // The source's own block did not remove its policy, so the copy of that block does not refuse the policy either.
        let block = target.documents.text(BucketDocumentKind::PublicAccessBlock);
        let has_copied_block = source
            .documents
            .iter()
            .any(|(_, document)| block == Some(document.text.as_str()));
        let refuses_public =
            target.is_cluster_blocked || (target.documents.block.block_public_policy && !has_copied_block);
        for (name, document) in source.documents {
            if document.kind == BucketDocumentKind::Policy {
                let added =
                    plan.add_policy(&document.text, &target.documents, refuses_public, request, review);
                plan.record(name, added);
            } else if is_blocked_already(&request.bucket, &target.documents, &document) {
                plan.record(name, Ok(()));
            } else if plan
                .unless_set(name, target.documents.text(document.kind), document.text.as_str())
                .is_some()
            {
                plan.documents.push(document);
            }
        }
        Ok(plan)
    }

    /// Lists documents that grant access or delete objects here, but not at the source. It may have removed them.
    fn list_surplus(&mut self, here: &BucketDocuments, source: &[(&str, BucketDocument)]) {
        for (name, kind) in [
            ("policy", BucketDocumentKind::Policy),
            ("lifecycle", BucketDocumentKind::Lifecycle),
            ("cors", BucketDocumentKind::Cors),
        ] {
            let is_here = here.text(kind).is_some_and(|text| {
                kind != BucketDocumentKind::Policy || !BucketPolicy::parse(text).own().is_empty()
            });
            let is_listed = self.report.left_out.iter().any(|why| why.starts_with(name));
            if is_here && !is_listed && source.iter().all(|(_, document)| document.kind != kind) {
                self.record(
                    name,
                    Err(
                        "the source has none, but one is in force here; delete it unless you want it"
                            .to_owned(),
                    ),
                );
            }
        }
    }

    /// Returns the source's value if the bucket has none.
    fn unless_set<T: PartialEq>(&mut self, name: &str, old: Option<T>, new: T) -> Option<T> {
        let differs = old.as_ref().is_some_and(|old| *old != new);
        self.record(name, if differs { Err(DIFFERS.to_owned()) } else { Ok(()) });
        old.is_none().then_some(new)
    }

    fn add_policy(
        &mut self,
        text: &str,
        old: &BucketDocuments,
        refuses_public: bool,
        request: &CopyBucketRequest,
        review: &PolicyReview,
    ) -> Result<(), String> {
        let kind = BucketDocumentKind::Policy;
        let source = BucketPolicy::parse(text);
        let mut policy = BucketPolicy::parse(old.text(kind).unwrap_or_default());
        if policy.own() == source.own() {
            return Ok(());
        }
        if !policy.own().is_empty() {
            return Err(DIFFERS.to_owned());
        }
        if source.admits_anonymous() && refuses_public {
            return Err("it admits anonymous clients, and public access is blocked here".to_owned());
        }
        policy.add_own(&source);
        let text = policy.text()?;
        review.check(&text, &request.bucket)?;
        if source.admits_anonymous() && !request.allow_public {
            self.report.needs_confirmation = true;
            return Err("it admits anonymous clients; pass --allow-public to copy it".to_owned());
        }
        self.documents.push(BucketDocument { kind, text });
        Ok(())
    }

    fn record(&mut self, name: &str, result: Result<(), String>) {
        match result {
            Ok(()) => self.report.settings.push(name.to_owned()),
            Err(why) => self.report.left_out.push(format!("{name}: {why}")),
        }
    }
}

/// Whether `document` is a public access block, and the bucket's own blocks at least as much.
fn is_blocked_already(bucket: &str, here: &BucketDocuments, document: &BucketDocument) -> bool {
    document.kind == BucketDocumentKind::PublicAccessBlock
        && BucketDocuments::parse(bucket, vec![document.clone()])
            .is_ok_and(|source| here.block.includes(source.block))
}
