//! What a call of the gateway does, as policy conditions see it.
//!
//! The gateway derives these facts from the call's parsed arguments, so they are the same for every front end and for
//! every way to spell a request.

use raft_types::commands::ObjectChange;
use raft_types::records::ObjectAttributes;

use super::{
    BucketChange, CopyObject, CopySource, DeleteVersion, ETag, ETagMatch, RequestContext, VersionId,
    WriteConditions,
};
use crate::context::OperationFacts;
use crate::documents::grantee_text;

/// Longer than any version id, ETag or grantee. A fact is cut to this many characters, which bounds a test's cost.
const LONGEST_ID: usize = 140;

/// A call of the gateway with the arguments that conditions can test.
#[derive(Debug, Clone, Copy)]
pub enum Intent<'a> {
    /// Reads the content or an attribute of a version.
    Read(Option<&'a VersionId>),
    /// Stores an object in one call.
    Put(&'a WriteConditions),
    /// Copies an object.
    Copy(&'a CopyObject),
    /// Begins a multipart upload.
    CreateUpload,
    /// Stores a part, which may be a copy.
    UploadPart(Option<&'a CopySource>),
    /// Completes a multipart upload.
    CompleteUpload(&'a WriteConditions),
    /// Deletes one key or version, alone or in a batch.
    Delete(&'a DeleteVersion),
    /// Lists with a delimiter and a page size.
    List(Option<&'a str>, u32),
    /// Changes an attribute of a version.
    Change(Option<&'a VersionId>, &'a ObjectChange),
    /// Changes the configuration of a bucket.
    Configure(&'a BucketChange),
}

fn cut(text: &str) -> String {
    text.chars().take(LONGEST_ID).collect()
}

impl OperationFacts {
    fn set_version(&mut self, version: Option<&VersionId>) {
        self.version = version.map(|version| cut(version.as_str()));
    }

    fn set_conditions(&mut self, conditions: &WriteConditions) {
        self.needs_absence = conditions.if_none_match == Some(ETagMatch::Any);
        self.if_match = conditions.if_match.as_ref().map(|wanted| match wanted {
            ETagMatch::Any => "*".to_owned(),
            ETagMatch::OneOf(tags) => cut(&Vec::from_iter(tags.iter().map(ETag::as_str)).join(",")),
        });
    }

    fn set_source(&mut self, source: Option<&CopySource>) {
        self.copy_source = source.map(|source| format!("{}/{}", source.bucket, source.key.as_str()));
    }
}

impl RequestContext {
    /// Replaces the source of a copy, and keeps the other facts.
    pub fn set_copy_source(&mut self, source: &CopySource) {
        self.operation.set_source(Some(source));
    }

    /// Replaces the facts of the operation.
    pub(crate) fn set_intent(&mut self, intent: Intent<'_>) {
        let mut facts = OperationFacts::default();
        match intent {
            Intent::Read(version) => {
                facts.set_version(version);
                self.attributes = ObjectAttributes::default();
                self.storage_class = None;
                self.creates_object = false;
                self.continues_upload = false;
            }
            Intent::Put(conditions) => {
                facts.set_conditions(conditions);
                self.creates_object = true;
            }
            Intent::Copy(copy) => {
                facts.set_conditions(&copy.conditions);
                facts.set_source(Some(&copy.source));
                facts.replaces_metadata = Some(copy.metadata.is_some());
                self.creates_object = true;
            }
            Intent::CreateUpload => facts.creates_upload = true,
            Intent::UploadPart(source) => {
                facts.set_source(source);
                self.continues_upload = true;
            }
            Intent::CompleteUpload(conditions) => {
                facts.set_conditions(conditions);
                self.creates_object = true;
                self.continues_upload = true;
            }
            Intent::Delete(target) => {
                facts.set_version(target.version.as_ref());
                facts.set_conditions(&target.object.conditions);
            }
            Intent::List(delimiter, page_size) => {
                facts.delimiter = delimiter.map(str::to_owned);
                facts.page_size = Some(page_size);
            }
            Intent::Change(version, change) => {
                facts.set_version(version);
                match change {
                    ObjectChange::Tags(set) => self.attributes.tags.clone_from(&set.tags),
                    ObjectChange::Acl(acl) => self.attributes.grants.clone_from(&acl.grants),
                    ObjectChange::Retention(retention) => self.attributes.retention = Some(*retention),
                    ObjectChange::NoRetention => facts.removes_retention = true,
                    ObjectChange::LegalHold(true) => self.attributes.legal_hold = true,
                    ObjectChange::LegalHold(false) => facts.lifts_legal_hold = true,
                }
            }
            Intent::Configure(change) => self.attributes.grants = change.grants.clone().unwrap_or_default(),
        }
        for grant in &self.attributes.grants {
            facts
                .grants
                .extend(grantee_text(&grant.grantee).map(|text| (grant.permission, cut(&text))));
        }
        // Like an unconditional write, it replaces whatever version is current.
        if self.creates_object {
            facts.if_match.take_if(|wanted| wanted == "*");
        }
        self.operation = facts;
    }
}
