//! Decides what one page of a snapshot's copy does, for the preview and for the copy itself.

use api_admin::proto::{CopySnapshotRequest, RestoreProgress};
use futures_util::FutureExt;
use node_storage::objects::history::{NONCURRENT_PER_PAGE, key_warnings, unreadable};
use node_storage::objects::{Gateway, UsableBucket, key_state};
use raft::View;
use raft_machine::history::{PastObject, Walk, live_noncurrent, removed_noncurrent};
use raft_machine::{Fault, queries};
use raft_types::history::HistoryKey;
use raft_types::named_key::NamedKeyState;
use raft_types::records::{BucketRecord, MetadataPair, ObjectRecord, Versioning};
use raft_types::{BucketName, ObjectKey, VersionId};

use super::preview::{add_growth, check_writes};
use super::shared::{check_name, gateway_failed, key_note, missing_owner, parse};
use super::{consequences, lookup};
use crate::base::error::Error;
use crate::base::service::{AdminService, invalid};

const KEYS_PER_PAGE: usize = 256;
const BYTES_PER_PAGE: u64 = 1 << 30;
/// The bucket tag by which a repeated copy recognizes its bucket.
const ORIGIN_TAG: &str = "holdfast-copy-of";

pub(super) struct Page {
    pub(super) source: UsableBucket,
    target: UsableBucket,
    pub(super) target_exists: bool,
    position: VersionId,
    pub(super) objects: Vec<(ObjectKey, Box<ObjectRecord>)>,
    /// The size of `objects`.
    bytes: u64,
    /// Does not count `objects` as copied yet.
    pub(super) progress: RestoreProgress,
}

pub(super) async fn preview(
    service: &AdminService,
    request: CopySnapshotRequest,
) -> Result<RestoreProgress, Error> {
    let page = Page::plan(service, &request).boxed().await?;
    let target = page.target;
    let mut progress = page.progress;
    progress.restored = page.objects.len() as u64;
    progress.bytes = page.bytes;
    progress.growth = Some(add_growth(request.growth, page.bytes.cast_signed()));
    let gateway = service.gateway.clone();
    let checked = service.query_with_access(move |tables| {
        check_writes(&gateway, tables, &target, &progress)?;
        Ok(progress)
    });
    checked.await
}

/// The bucket that a copy would create. Its id has no rows, except for the default history window.
fn new_bucket(source: &BucketRecord, name: BucketName) -> UsableBucket {
    let record = BucketRecord {
        name,
        owner: source.owner.clone(),
        created: source.created,
        versioning: Versioning::Off,
        key_version: None,
        deleted_key_version: None,
        transfers: 0,
        documents_revision: 0,
        lock: None,
    };
    UsableBucket {
        id: HistoryKey::DEFAULT.bucket,
        record,
    }
}

impl Page {
    /// Fails unless the new bucket can be created, or this copy has created it.
    pub(super) async fn plan(service: &AdminService, request: &CopySnapshotRequest) -> Result<Self, Error> {
        let gateway = service.gateway.clone();
        let wanted = request.clone();
        let page = service
            .query_with_access(move |tables| Self::read(&gateway, tables, &wanted))
            .await?;
        if !page.target_exists && request.after.is_none() {
            check_name(service, &page.source.record, &page.target.record.name).await?;
            if let Some(problem) = missing_owner(service, &page.source.record) {
                return Err(Error::Refused(problem));
            }
        }
        Ok(page)
    }

    pub(super) fn origin_tag(&self) -> MetadataPair {
        MetadataPair {
            name: ORIGIN_TAG.to_owned(),
            value: format!("{}/{}", self.source.id, self.position),
        }
    }

    fn read(gateway: &Gateway, tables: &View, request: &CopySnapshotRequest) -> Result<Self, Error> {
        let source = lookup::live(tables, &request.bucket)?;
        let snapshot = lookup::snapshot(tables, &source, &parse(&request.name)?, None)?;
        let name: BucketName = parse(&request.new_bucket)?;
        // Refuses the name of an alias.
        api_s3::port::BucketName::new(name.as_str()).map_err(invalid)?;
        let existing = lookup::find(tables, &request.new_bucket)?;
        let mut page = Self {
            target_exists: existing.is_some(),
            target: existing.unwrap_or_else(|| new_bucket(&source.record, name)),
            source,
            position: snapshot.at.position,
            objects: Vec::new(),
            bytes: 0,
            progress: RestoreProgress::default(),
        };
        if page.target_exists {
            page.check_origin(gateway, tables)?;
        }
        page.progress.warnings = consequences::of_copy(gateway, tables, &page.source, &page.target)?;
        let after = request.after.as_deref().map(parse::<ObjectKey>).transpose()?;
        page.fill(tables, after.as_ref())?;
        Ok(page)
    }

    fn check_origin(&self, gateway: &Gateway, tables: &View) -> Result<(), Error> {
        let (documents, _) = gateway
            .documents_in_force(tables, &self.target)
            .map_err(gateway_failed)?;
        if self.target.record.owner == self.source.record.owner && documents.tags.contains(&self.origin_tag())
        {
            return Ok(());
        }
        Err(Error::Refused(format!(
            "bucket {} exists and is not a copy of this snapshot; choose another name",
            self.target.record.name
        )))
    }

    fn fill(&mut self, tables: &View, after: Option<&ObjectKey>) -> Result<(), Fault> {
        let source = self.source.id;
        let mut walk = Walk::new(tables, source, b"", self.position)?;
        if let Some(after) = after {
            walk.skip_key(after.as_str().as_bytes())?;
        }
        for _ in 0..KEYS_PER_PAGE {
            let entry = walk.next_key()?;
            self.progress.next = entry.as_ref().map(|entry| entry.key.as_str().to_owned());
            let Some(entry) = entry else { break };
            if self.source.record.versioning != Versioning::Off {
                self.progress.noncurrent_left_out += live_noncurrent(tables, source, &entry, self.position)?;
                self.progress.noncurrent_left_out +=
                    removed_noncurrent(tables, source, &entry, self.position)?;
            }
            if let Some(past) = entry.then {
                self.decide(tables, entry.key, past)?;
            }
            if self.bytes >= BYTES_PER_PAGE || self.progress.noncurrent_left_out >= NONCURRENT_PER_PAGE {
                break;
            }
        }
        Ok(())
    }

    fn decide(&mut self, tables: &View, key: ObjectKey, past: PastObject) -> Result<(), Fault> {
        let progress = &mut self.progress;
        let attributes = past.record.attributes();
        if queries::current(tables, self.target.id, &key)?.is_some() {
            progress.unchanged += 1;
        } else if attributes.is_some_and(|attributes| attributes.customer_key.is_some()) {
            let reason = "it is encrypted with a customer key (SSE-C); copy it with an S3 client";
            progress.skipped.push(key_note(&key, reason));
        } else if let Some(reason) = unreadable(tables, &past)? {
            progress.skipped.push(key_note(&key, reason));
        } else {
            let mut warnings = key_warnings(tables, &self.target, &past.record)?;
            if key_state(tables, &past.record)?.is_some_and(|state| state != NamedKeyState::Enabled) {
                let reason = "its named key is disabled; enable it and repeat the copy";
                progress.skipped.push(key_note(&key, reason));
            } else {
                progress.key_unusable += u64::from(!warnings.is_empty());
                self.bytes += past.record.size;
                self.objects.push((key, past.record));
            }
            warnings.retain(|warning| !progress.warnings.contains(warning));
            progress.warnings.extend(warnings);
        }
        Ok(())
    }
}
