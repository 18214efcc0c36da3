//! Determines whether an object is encrypted.
//!
//! This depends on its blobs, not its bucket: data written before the bucket had a key stays unencrypted. An object's
//! blobs are all encrypted or all unencrypted, because an upload that mixes both cannot be completed.

use api_s3::port::{Encryption, Error, PartNumber};
use raft_machine::{ReadTables, queries};
use raft_types::records::{BlobRecord, BucketRecord, Content, ObjectRecord, PartRecord, Suite};
use raft_types::reserved::{self, KMS_KEY};
use raft_types::{BlobId, BucketId, MillisUtc, UploadId};

use crate::objects::errors::state_fault;

/// Part rows that are read at a time.
const PARTS_PER_STEP: usize = 1_000;

/// What is shown of an object's encryption, and the blob that was looked at.
#[derive(Debug)]
pub(crate) struct Shown {
    pub(crate) encryption: Encryption,
    pub(crate) looked_at: Option<(BlobId, BlobRecord)>,
}

impl Shown {
    const PLAIN: Self = Self {
        encryption: Encryption::None,
        looked_at: None,
    };
}

/// Like [`shown`], for a version. One with a named key is encrypted even if its bucket has no key of its own.
pub(crate) fn of_version(
    tables: &impl ReadTables,
    bucket: &BucketRecord,
    object: &ObjectRecord,
) -> Result<Shown, Error> {
    if reserved::get(&object.metadata, KMS_KEY).is_some() {
        return of_first_blob(tables, &object.content, object.size);
    }
    shown(tables, bucket, &object.content, object.size)
}

/// What is shown of the encryption of `content`, of `size` bytes.
///
/// # Errors
/// The state could not be read.
pub(crate) fn shown(
    tables: &impl ReadTables,
    bucket: &BucketRecord,
    content: &Content,
    size: u64,
) -> Result<Shown, Error> {
    // Nothing of it was ever encrypted.
    if bucket.key_version.is_none() {
        return Ok(Shown::PLAIN);
    }
    of_first_blob(tables, content, size)
}

fn of_first_blob(tables: &impl ReadTables, content: &Content, size: u64) -> Result<Shown, Error> {
    let mut shown = Shown::PLAIN;
    let first = match content {
        Content::Blob(blob) => Some(*blob),
        Content::Blobs(list) => list.pieces.first().map(|piece| piece.blob),
        Content::External(_) => None,
        Content::Manifest(_) => {
            let spans = queries::resolve(tables, content, size, 0..size, 1).map_err(state_fault)?;
            spans.first().map(|span| span.blob)
        }
    };
    let Some(blob) = first else {
        return Ok(shown);
    };
    if let Some(record) = queries::blob(tables, blob).map_err(state_fault)? {
        if is_sealed(&record) {
            shown.encryption = Encryption::ServerManaged;
        }
        shown.looked_at = Some((blob, record));
    }
    Ok(shown)
}

/// Refuses to make one object of listed parts of which some were stored before the bucket had a key and
/// some after: what is shown of it would be wrong for one of them. Costs nothing where the upload was begun
/// under a key, as there is no other way to have none but before.
///
/// # Errors
/// A part that has to be uploaded again, or the state could not be read.
pub(crate) fn check_one_form(
    tables: &impl ReadTables,
    bucket: (BucketId, &BucketRecord),
    upload: (UploadId, MillisUtc),
    is_listed: impl Fn(PartNumber) -> bool,
) -> Result<(), Error> {
    let (bucket, record) = bucket;
    let (upload, initiated) = upload;
    if record.key_version.is_none() || has_key_since(tables, bucket)?.is_some_and(|since| since < initiated) {
        return Ok(());
    }
    let mut clear = None;
    let mut sealed = None;
    let mut after = None;
    loop {
        let page = queries::list_parts(tables, upload, after, PARTS_PER_STEP).map_err(state_fault)?;
        let is_last = page.len() < PARTS_PER_STEP;
        after = page.last().map(|(number, _)| *number);
        for (number, part) in page {
            let number = PartNumber::new(u64::from(number.get())).ok_or(Error::Internal)?;
            if is_listed(number) {
                let of_its_form = if is_part_sealed(tables, &part)? {
                    &mut sealed
                } else {
                    &mut clear
                };
                of_its_form.get_or_insert(number);
            }
        }
        if let (Some(clear), Some(_)) = (clear, sealed) {
            tracing::warn!(
                %upload,
                part = clear.get(),
                "cannot complete upload: this part is unencrypted, but other parts are encrypted"
            );
            return Err(Error::InvalidPart(clear));
        }
        if is_last {
            return Ok(());
        }
    }
}

/// When the bucket's first key was put.
fn has_key_since(tables: &impl ReadTables, bucket: BucketId) -> Result<Option<MillisUtc>, Error> {
    let keys = queries::bucket_keys(tables, Some(bucket)).map_err(state_fault)?;
    Ok(keys.first().map(|(_, key)| key.put))
}

fn is_part_sealed(tables: &impl ReadTables, part: &PartRecord) -> Result<bool, Error> {
    for piece in &part.pieces {
        let record = queries::blob(tables, piece.blob).map_err(state_fault)?;
        if !record.is_some_and(|record| is_sealed(&record)) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn is_sealed(record: &BlobRecord) -> bool {
    let content = record.content.as_ref();
    content.is_some_and(|content| content.frame.suite == Suite::Aes256Gcm)
}
