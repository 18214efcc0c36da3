//! Compares the headers, tags and lock of a copy with its source, and repeats changes of tags and locks.
//!
//! A tag or lock that only the copy has may be a client's, so it is never removed.

use node_backend::plain::{Details, Head, Version};
use raft_types::commands::{ChangeObject, ObjectChange, TagSet};
use raft_types::keys::TransferKey;
use raft_types::records::{ObjectAttributes, ObjectRecord, Retention, RetentionMode};
use raft_types::reserved::is_portable;
use raft_types::{Command, ObjectKey, Outcome};

use super::external::{Source, found_original};
use super::take_over::attributes_of;
use super::verify::Matcher;
use crate::metadata::ExpiryTime;
use crate::metadata::lock_time::LockClockLead;
use crate::objects::encryption::rewrite::RewriteError::{self, Impossible};
use crate::objects::errors::execute_failed;

const OTHER_HEADERS: &str =
    "its headers or user metadata differ from the bucket's; upload it with an S3 client";
const OUTDATED: &str = "the copy lacks a tag, its retention or its legal hold; run `migrate --update` and \
    `transfers cutover`, or set it with an S3 client";
const ONLY_IN_COPY: &str =
    "the copy has a tag or legal hold that the source lacks; make both equal with an S3 client";
const REJECTED: &str = "the bucket has rejected its new tags or lock; check that the bucket has Object Lock, and \
    set them with an S3 client";

impl Source {
    /// Gives the copies of these versions, oldest first, the tags and locks that they have at the store now.
    pub(crate) async fn refresh_attributes(
        &self,
        key: &ObjectKey,
        versions: &[Version],
    ) -> Result<(), RewriteError> {
        let store = self.store().await?;
        if store.is_local() {
            return Ok(());
        }
        let matcher = Matcher {
            transfer: TransferKey {
                bucket: self.bucket,
                transfer: self.transfer,
            },
            key: key.clone(),
            with_versions: self.spec.copies_versions,
            // The run has just accounted for the content.
            accepts_size: true,
        };
        let verdict = matcher.run(&self.gateway, versions.to_vec()).await?;
        let store_key = self.spec.store_key(key.as_str());
        let mut result = Ok(());
        for pair in verdict.pairs {
            let details = store.describe(&store_key, pair.source.id.as_deref()).await?;
            let wanted = attributes_of(&details, self.gateway.parts.metadata.expiry_now());
            let held = pair.copy.attributes().cloned().unwrap_or_default();
            // Even the change from governance to compliance mode needs this.
            let bypasses_governance = wanted
                .retention
                .zip(held.retention)
                .is_some_and(|(new, old)| new.mode != old.mode && new.until >= old.until);
            let metadata = &self.gateway.parts.metadata;
            let lead = LockClockLead::read(&metadata.local(), metadata.agreed_time())?;
            for change in missing(&wanted, &held) {
                if let ObjectChange::Retention(new) = &change
                    && lead.is_some_and(|lead| lead.forbids(&pair.copy, Some(*new), bypasses_governance))
                {
                    result = Err(REJECTED);
                    continue;
                }
                let command = Command::ChangeObject(Box::new(ChangeObject {
                    bucket: self.bucket,
                    key: key.clone(),
                    version: pair.copy.version,
                    change,
                    bypasses_governance,
                }));
                let outcome = metadata.execute(command).await;
                if matches!(outcome.map_err(execute_failed)?, Outcome::Rejected(_)) {
                    result = Err(REJECTED);
                }
            }
            if has_extras(&wanted, &held) {
                result = Err(ONLY_IN_COPY);
            }
        }
        result.map_err(Impossible)
    }
}

pub(crate) fn check_headers(key: &ObjectKey, source: &Head, copy: &ObjectRecord) -> Result<(), RewriteError> {
    let wanted = found_original(key, source.clone())?.object;
    let mut headers = copy.headers.clone().unwrap_or_default();
    headers.attributes = None;
    let portable = copy.metadata.iter().filter(|pair| is_portable(&pair.name));
    if wanted.headers.unwrap_or_default() != headers || !portable.eq(&wanted.metadata) {
        return Err(Impossible(OTHER_HEADERS));
    }
    Ok(())
}

/// The copy may have a stricter retention, such as the bucket's default.
pub(crate) fn check_attributes(
    source: &Details,
    copy: &ObjectRecord,
    now: ExpiryTime,
) -> Result<(), RewriteError> {
    let wanted = attributes_of(source, now);
    let held = copy.attributes().cloned().unwrap_or_default();
    if !missing(&wanted, &held).is_empty() {
        return Err(Impossible(OUTDATED));
    }
    if has_extras(&wanted, &held) {
        return Err(Impossible(ONLY_IN_COPY));
    }
    Ok(())
}

/// The changes that bring `held` closer to `wanted` without removing anything.
fn missing(wanted: &ObjectAttributes, held: &ObjectAttributes) -> Vec<ObjectChange> {
    let mut changes = Vec::new();
    if wanted.legal_hold && !held.legal_hold {
        changes.push(ObjectChange::LegalHold(true));
    }
    if let Some(retention) = wanted.retention
        && !held.retention.is_some_and(|held| covers(held, retention))
    {
        changes.push(ObjectChange::Retention(retention));
    }
    if wanted.tags.iter().any(|tag| !held.tags.contains(tag)) && !has_extra_tag(wanted, held) {
        let tags = wanted.tags.clone();
        changes.push(ObjectChange::Tags(TagSet { tags }));
    }
    changes
}

fn covers(held: Retention, wanted: Retention) -> bool {
    held.until.seconds() >= wanted.until.seconds()
        && (held.mode == wanted.mode || held.mode == RetentionMode::Compliance)
}

fn has_extras(wanted: &ObjectAttributes, held: &ObjectAttributes) -> bool {
    has_extra_tag(wanted, held) || (held.legal_hold && !wanted.legal_hold)
}

fn has_extra_tag(wanted: &ObjectAttributes, held: &ObjectAttributes) -> bool {
    held.tags
        .iter()
        .any(|tag| wanted.tags.iter().all(|other| other.name != tag.name))
}
