//! Carries over bucket documents, such as policies and ACLs, by the `DocumentOnRestore` rule of each kind.

use api_s3::documents::{BucketDocuments, Policy, PublicAccessBlock};
use node_identity::narrowing::merge_bucket_policies;
use node_storage::objects::{UNRECORDED_WEBSITE_ADVICE, default_key_name};
use raft::View;
use raft_machine::apply::Revocation;
use raft_machine::{Fault, history, queries};
use raft_types::keys::Table;
use raft_types::records::{BucketDocument, BucketRecord, DocumentKind};
use raft_types::rules::dropped_with_owner;
use raft_types::rules::recovery::DocumentOnRestore;
use raft_types::{BucketId, Feature};

use super::comparison::StateComparison;
use crate::rebuild::RebuildError;

/// The text of a document, from the table that holds its kind.
pub(crate) fn text(view: &View, bucket: BucketId, kind: DocumentKind) -> Result<Option<String>, Fault> {
    let Some(shared) = kind.in_bucket_documents() else {
        return Ok(queries::document(view, bucket, kind)?.map(|row| row.text));
    };
    let documents = queries::bucket_documents(view, bucket)?;
    let found = documents.into_iter().find(|document| document.kind == shared);
    Ok(found.map(|document| document.text))
}

/// Parses only the document of this kind.
fn parsed(view: &View, bucket: BucketId, kind: DocumentKind) -> Result<BucketDocuments, Fault> {
    let mut documents = queries::bucket_documents(view, bucket)?;
    documents.retain(|document| DocumentKind::from(document.kind) == kind);
    Ok(BucketDocuments::parse("", documents).unwrap_or_default())
}

fn public_access_block(view: &View, bucket: BucketId) -> Result<PublicAccessBlock, Fault> {
    Ok(parsed(view, bucket, DocumentKind::PublicAccessBlock)?.block)
}

impl StateComparison<'_> {
    pub(super) fn carry_documents(&mut self) -> Result<(), RebuildError> {
        for (bucket, record) in queries::live_and_deleted_buckets(&self.draft.view())? {
            let later = self.later_bucket(bucket, &record)?;
            for &kind in DocumentKind::ALL {
                let later = match &later {
                    Some(later) if later.name == record.name || self.outlasts_renaming(bucket, kind)? => {
                        Some(later)
                    }
                    _ => None,
                };
                match (kind.on_restore(), later) {
                    (DocumentOnRestore::RolledBack, _) => {}
                    (DocumentOnRestore::LaterKept, Some(later)) => {
                        self.keep_later(bucket, &record, later, kind)?;
                    }
                    (DocumentOnRestore::LaterKept, None) => self.report_unchecked(bucket, &record, kind)?,
                    (DocumentOnRestore::Dropped, _) => {
                        self.drop_changed(bucket, &record, later, kind)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Whether the later document applies although the bucket was renamed. Only a public access block that is at least
    /// as strict as ours does.
    ///
    /// A renamed bucket returns with its earlier policy, which a weaker block could make public for the first time.
    fn outlasts_renaming(&self, bucket: BucketId, kind: DocumentKind) -> Result<bool, Fault> {
        if kind != DocumentKind::PublicAccessBlock {
            return Ok(false);
        }
        let earlier = public_access_block(&self.draft.view(), bucket)?;
        Ok(public_access_block(&self.later, bucket)?.includes(earlier))
    }

    /// Combines two differing documents of which either may be the newer one.
    fn stricter_document(&self, bucket: BucketId, kind: DocumentKind) -> Result<Option<String>, Fault> {
        let view = self.draft.view();
        let ours = text(&view, bucket, kind)?;
        let theirs = text(&self.later, bucket, kind)?;
        Ok(match kind {
            DocumentKind::Policy => merge_bucket_policies(ours.as_deref(), theirs.as_deref()),
            DocumentKind::Acl => None,
            DocumentKind::PublicAccessBlock => {
                let mut block = public_access_block(&view, bucket)?;
                let later = public_access_block(&self.later, bucket)?;
                block.block_public_acls |= later.block_public_acls;
                block.ignore_public_acls |= later.ignore_public_acls;
                block.block_public_policy |= later.block_public_policy;
                block.restrict_public_buckets |= later.restrict_public_buckets;
                let mut document = block.document();
                if ours
                    .iter()
                    .chain(&theirs)
                    .any(|text| PublicAccessBlock::is_by_admin(text))
                {
                    document.push_str(PublicAccessBlock::BY_ADMIN);
                }
                Some(document)
            }
            DocumentKind::Ownership if !parsed(&view, bucket, kind)?.uses_acls() => ours,
            DocumentKind::Encryption if parsed(&view, bucket, kind)?.blocks_customer_keys() => ours,
            _ => theirs.or(ours),
        })
    }

    /// Replaces our document with the later one, or with the stricter combination if either may be the newer one.
    fn keep_later(
        &mut self,
        bucket: BucketId,
        record: &BucketRecord,
        later: &BucketRecord,
        kind: DocumentKind,
    ) -> Result<(), RebuildError> {
        let view = self.draft.view();
        let own_text = text(&view, bucket, kind)?;
        let later_text = text(&self.later, bucket, kind)?;
        if own_text == later_text {
            return Ok(());
        }

        // Choose the text to keep. The revision is 0 while a bucket has no documents, so 0 may stand for a deletion.
        let is_ours_shared = (1..self.branch_point.index).contains(&record.documents_revision);
        let is_newer = if later.documents_revision >= self.branch_point.index {
            // The later branch has changed the documents. Its text is the newer one unless ours may have changed too.
            is_ours_shared || !self.branch_point.has_diverged
        } else {
            // A recovery may have gone back to before our documents.
            is_ours_shared && !self.branch_point.was_recovered
        };
        let kept = if is_newer && !self.has_unread_changes(Table::Buckets)? {
            later_text
        } else if self.may_be_theirs(Table::Buckets, later.documents_revision)? {
            self.stricter_document(bucket, kind)?
        } else {
            return Ok(());
        };
        if kept == own_text {
            return Ok(());
        }

        // Report the change.
        let name = &record.name;
        let what = format!("{} of bucket {name}", kind.description());
        self.report.revoked.insert(match own_text {
            Some(_) => format!("the earlier {what}"),
            None => format!("any access that the later {what} denies"),
        });
        // The later document may also be the more permissive one, or an attacker's.
        self.report.warnings.insert(format!(
            "a later change to the {what} stays in force; check that it is wanted, also for the objects that return"
        ));

        // Enable the features that the later document needs.
        self.draft.enable(Feature::BucketConfiguration)?;
        if kind == DocumentKind::Policy
            && let Some(text) = text(&self.later, bucket, kind)?
            && let Ok(policy) = Policy::parse(&text, name.as_str())
        {
            // Every release that may run at the restored level must be able to parse it.
            if policy.needs_level_9() {
                self.draft.enable(Feature::ClientCompatibility)?;
            } else if policy.needs_level_8() {
                self.draft.enable(Feature::Teams)?;
            } else if policy.needs_level_7() {
                self.draft.enable(Feature::History)?;
            } else if policy.needs_level_6() {
                self.draft.enable(Feature::Tenants)?;
            }
        }
        if kind == DocumentKind::Encryption {
            self.draft.enable(Feature::EncryptionRules)?;
            if let Some(key) = default_key_name(&self.later, bucket)? {
                self.draft.enable(Feature::NamedKeys)?;
                self.report.warnings.insert(format!(
                    "bucket {name} keeps its later default key {key}; if the key or its grant is later too, writes \
                     fail until you create or grant it again with `holdfast admin keys named`"
                ));
            }
        }

        // Replace the document in the bucket's set.
        let is_of_kind = |document: &BucketDocument| DocumentKind::from(document.kind) == kind;
        let mut documents = queries::bucket_documents(&view, bucket)?;
        documents.retain(|document| !is_of_kind(document));
        documents.extend(
            kind.in_bucket_documents()
                .zip(kept)
                .map(|(kind, text)| BucketDocument { kind, text }),
        );
        self.revoke(Revocation::Documents(bucket, record.clone(), documents))
    }

    /// Warns that our document returns unchecked, because the later state has no matching bucket.
    fn report_unchecked(
        &mut self,
        bucket: BucketId,
        record: &BucketRecord,
        kind: DocumentKind,
    ) -> Result<(), RebuildError> {
        if text(&self.draft.view(), bucket, kind)?.is_some() {
            let name = &record.name;
            let what = kind.description();
            self.report.valid.insert(format!(
                "the earlier {what} of bucket {name}, which was deleted since"
            ));
            self.report.warnings.insert(format!(
                "the last access rules of the deleted bucket {name} are unknown; check its policy and ACLs"
            ));
        }
        Ok(())
    }

    /// Drops a document that the later branch may have added, changed or deleted.
    fn drop_changed(
        &mut self,
        bucket: BucketId,
        record: &BucketRecord,
        later: Option<&BucketRecord>,
        kind: DocumentKind,
    ) -> Result<(), RebuildError> {
        let Some(ours) = queries::document(&self.draft.view(), bucket, kind)? else {
            let was_added = later.is_some()
                && (text(&self.later, bucket, kind)?.is_some()
                    || queries::dropped_documents(&self.later, bucket)?
                        .kinds
                        .contains(&kind));
            if was_added {
                self.drop_document(bucket, kind)?;
            }
            return Ok(());
        };
        let is_unchanged = later.is_some() && text(&self.later, bucket, kind)? == Some(ours.text);
        let theirs = queries::document(&self.later, bucket, kind)?.map_or(0, |row| row.since.index);
        // A change of owner on the later branch could not delete a rule that only ours has.
        let before = history::live_or_deleted_bucket(&self.before, bucket)?;
        let ends_with_owner =
            dropped_with_owner(kind) && before.is_some_and(|before| before.owner != record.owner);
        if is_unchanged
            || (!ends_with_owner && self.is_only_ours(Table::Documents, ours.since.index, theirs)?)
        {
            return Ok(());
        }
        let what = format!("the earlier {} of bucket {}", kind.description(), record.name);
        self.report.revoked.insert(what);
        self.drop_document(bucket, kind)
    }

    fn drop_document(&mut self, bucket: BucketId, kind: DocumentKind) -> Result<(), RebuildError> {
        let is_recorded = queries::has_feature(&self.draft.view(), Feature::DroppedDocuments)?;
        if kind == DocumentKind::Website && !is_recorded {
            self.report.warnings.insert(UNRECORDED_WEBSITE_ADVICE.to_owned());
        }
        self.revoke(Revocation::Rules(bucket, kind))
    }
}
