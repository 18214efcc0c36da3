//! Publishes a bucket as a website: its configuration, and one statement of its policy.

use api_s3::documents::website::Website;
use api_s3::documents::{BucketDocuments, MAX_POLICY_BYTES, Permission};
use api_s3::port::{BucketChange, BucketName, Caller, Error, ObjectGateway, Resource};
use api_s3::s3::ErrorCode;
use raft_machine::{Fault, ReadTables, queries};
use raft_types::records::{BucketDocument, BucketDocumentKind, DocumentKind};
use raft_types::{BucketId, Digest, Feature};
use serde_json::{Value, json};

use super::configuration::blocked;
use crate::metadata::RequestView;
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;

const SID: &str = "PublishWebsite";
const WEBSITE: DocumentKind = DocumentKind::Website;

/// The warning for a website that was dropped below feature level 8.
pub const UNRECORDED_WEBSITE_ADVICE: &str = "turn a website on again with `aws s3 website s3://BUCKET \
    --index-document index.html`, which changes no access; the feature level is below 8, so `holdfast admin buckets \
    website publish` may take it for a new site and open every object";

/// What happens to the website's statement.
#[derive(Clone, Copy, PartialEq)]
enum Edit {
    /// Keeps a statement that the owner has narrowed.
    AddIfAbsent,
    Replace,
    Remove,
}

/// The edited policy; `None` if it stays.
fn edited_policy(stored: &str, bucket: &BucketName, edit: Edit) -> Option<String> {
    let mut policy: Value = serde_json::from_str(stored).unwrap_or_else(|_| json!({"Version": "2012-10-17"}));
    let mut statements = match policy.get_mut("Statement").map(Value::take) {
        Some(Value::Array(list)) => list,
        single => Vec::from_iter(single),
    };
    let is_ours = |statement: &Value| statement["Sid"] == SID && statement["Effect"] == "Allow";
    let exists = statements.iter().any(is_ours);
    if matches!((edit, exists), (Edit::AddIfAbsent, true) | (Edit::Remove, false)) {
        return None;
    }
    statements.retain(|statement| !is_ours(statement));
    if edit != Edit::Remove {
        statements.push(json!({
            "Sid": SID, "Effect": "Allow", "Principal": "*",
            "Action": "s3:GetObject", "Resource": format!("arn:aws:s3:::{bucket}/*"),
        }));
    } else if statements.is_empty() {
        return Some(String::new());
    }
    policy
        .as_object_mut()?
        .insert("Statement".to_owned(), statements.into());
    Some(policy.to_string())
}

/// Makes the caller's change fail unless the document is still `text`.
fn having_seen(caller: &Caller, text: &str) -> Caller {
    let mut context = caller.context().clone();
    context.seen = Some(queries::revision_of(text));
    caller.clone().with_context(context)
}

/// The revision of what publishing replaces: the website's configuration and the bucket's policy.
pub fn website_revision(website: &str, documents: &BucketDocuments) -> Digest {
    let policy = documents.text(BucketDocumentKind::Policy).unwrap_or_default();
    queries::revision_of([website, policy].concat())
}

fn check_revision(caller: &Caller, website: &str, documents: &BucketDocuments) -> Result<(), Error> {
    match caller.context().seen {
        Some(seen) if seen != website_revision(website, documents) => Err(Error::OperationAborted),
        _ => Ok(()),
    }
}

/// Whether a deletion or recovery may have dropped the bucket's website, so that publishing must keep its access.
///
/// Below feature level 8 nothing records that, and the only sign is a policy that allows anonymous reads.
pub fn may_have_lost_website(
    tables: &impl ReadTables,
    bucket: BucketId,
    documents: &BucketDocuments,
) -> Result<bool, Fault> {
    if queries::has_feature(tables, Feature::DroppedDocuments)? {
        return Ok(queries::dropped_documents(tables, bucket)?.may_include(WEBSITE));
    }
    let policy = documents.policy.as_ref();
    Ok(policy.is_some_and(|policy| policy.may_allow_everyone(Permission::GetObject)))
}

impl Gateway {
    /// Sets a website's documents and, with `make_public`, lets everyone read its objects. If that is unset, only a
    /// new website is opened, unless the bucket [may have lost one](may_have_lost_website). Returns whether that
    /// exception applied. A policy from the settings is left as it is.
    ///
    /// An empty `index` and an absent `error` keep the stored documents. An empty `error` removes that document.
    pub async fn publish(
        &self,
        view: RequestView,
        caller: &Caller,
        bucket: &BucketName,
        index: &str,
        error: Option<&str>,
        make_public: Option<bool>,
    ) -> Result<bool, Error> {
        let guarded = self
            .authorized(&view, caller, bucket, Permission::PutBucketPolicy, "")
            .await?;
        let block = self.block(&guarded.documents);
        if block.block_public_policy || block.restrict_public_buckets {
            return Err(blocked());
        }
        if error.is_some_and(|key| key.starts_with('/')) {
            let message = "Give the error document's key without a leading slash, such as 404.html.";
            return Err(Error::refused(ErrorCode::InvalidArgument, message));
        }
        let stored = view.query(guarded, |view, guarded| {
            let id = guarded.bucket.id;
            let document = queries::document(view.tables(), id, WEBSITE).map_err(state_fault)?;
            let declaration = queries::declaration(view.tables(), id).map_err(state_fault)?;
            let was_site =
                may_have_lost_website(view.tables(), id, &guarded.documents).map_err(state_fault)?;
            Ok((
                document.map(|old| old.text).unwrap_or_default(),
                declaration,
                was_site,
            ))
        });
        let (guarded, (old, declaration, was_site)) = stored.await?;
        check_revision(caller, &old, &guarded.documents)?;
        let website = Website::parse(&old).unwrap_or_default();
        let index = match index {
            "" => website.index().unwrap_or("index.html"),
            given => given,
        };
        let error = error.or(website.error()).filter(|key| !key.is_empty());
        let website = website.with_documents(index, error)?.to_xml();
        let old_policy = guarded
            .documents
            .text(BucketDocumentKind::Policy)
            .unwrap_or_default();
        let is_declared = declaration.kinds.contains(&BucketDocumentKind::Policy);
        let keeps_access = make_public.is_none() && old.is_empty() && was_site;
        let edit = match make_public {
            Some(true) => Some(Edit::Replace),
            None if old.is_empty() && !keeps_access => Some(Edit::AddIfAbsent),
            _ => None,
        };
        let policy = edit
            .filter(|_| !is_declared)
            .and_then(|edit| edited_policy(old_policy, bucket, edit));
        if edit.is_some() && is_declared && !guarded.documents.is_public() {
            let message = "The bucket's policy is declared in the settings. Allow public reads there first.";
            return Err(Error::refused(ErrorCode::AccessDenied, message));
        }
        if policy.as_ref().map_or(0, String::len) as u64 > MAX_POLICY_BYTES {
            let message = "The bucket's policy would exceed 20 KiB. Shorten it first.";
            return Err(Error::refused(ErrorCode::InvalidRequest, message));
        }
        // The policy comes last, so that a failure makes nothing public.
        let resource = Resource::bucket(bucket.clone(), Permission::PutBucketWebsite);
        let author = having_seen(caller, &old);
        Box::pin(self.put_bucket_rules(view.clone(), author, resource, WEBSITE, website)).await?;
        self.replace_policy(view, having_seen(caller, old_policy), bucket, policy)
            .await?;
        Ok(keeps_access)
    }

    /// Deletes the statement that [`publish`](Self::publish) has added, and then the website configuration.
    pub async fn unpublish(
        &self,
        view: RequestView,
        caller: &Caller,
        bucket: &BucketName,
    ) -> Result<(), Error> {
        let permission = Permission::DeleteBucketWebsite;
        let guarded = self.authorized(&view, caller, bucket, permission, "").await?;
        let stored = view.query(guarded, |view, guarded| {
            queries::document(view.tables(), guarded.bucket.id, WEBSITE).map_err(state_fault)
        });
        let (guarded, document) = stored.await?;
        let website = document.map(|old| old.text).unwrap_or_default();
        check_revision(caller, &website, &guarded.documents)?;
        let old = guarded
            .documents
            .text(BucketDocumentKind::Policy)
            .unwrap_or_default();
        let policy = edited_policy(old, bucket, Edit::Remove);
        self.replace_policy(view.clone(), having_seen(caller, old), bucket, policy)
            .await?;
        let resource = Resource::bucket(bucket.clone(), permission);
        let author = having_seen(caller, &website);
        Box::pin(self.put_bucket_rules(view, author, resource, WEBSITE, String::new())).await
    }

    async fn replace_policy(
        &self,
        view: RequestView,
        caller: Caller,
        bucket: &BucketName,
        text: Option<String>,
    ) -> Result<(), Error> {
        let permission = match text.as_deref() {
            None => return Ok(()),
            Some("") => Permission::DeleteBucketPolicy,
            Some(_) => Permission::PutBucketPolicy,
        };
        let kind = BucketDocumentKind::Policy;
        let change = BucketChange {
            document: text.map(|text| BucketDocument { kind, text }),
            ..BucketChange::default()
        };
        let resource = Resource::bucket(bucket.clone(), permission);
        Box::pin(self.configure_bucket(view, caller, resource, change)).await
    }
}

#[cfg(test)]
mod tests {
    use raft_machine::MemoryTables;

    use super::*;

    #[test]
    fn below_level_8_a_public_policy_counts_as_a_lost_website() {
        // Empty tables have no features.
        let tables = MemoryTables::new();
        let policy = BucketDocument {
            kind: BucketDocumentKind::Policy,
            text: edited_policy("", &BucketName::new("site").unwrap(), Edit::Replace).unwrap(),
        };
        for (stored, expected) in [(Vec::new(), false), (vec![policy], true)] {
            let documents = BucketDocuments::parse("site", stored).unwrap();
            assert_eq!(
                may_have_lost_website(&tables, BucketId(1), &documents).unwrap(),
                expected
            );
        }
    }
}
