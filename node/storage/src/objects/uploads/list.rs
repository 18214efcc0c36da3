//! ListParts and ListMultipartUploads.

use api_s3::documents::Permission;
use api_s3::port::{
    Caller, ChecksumType, Error, ListParts, ListUploads, PartInfo, PartNumber, PartPage, StorageClasses,
    UploadCursor, UploadInfo, UploadPage,
};
use bytes::Bytes;
use raft_machine::queries::{self, UploadEntry, UploadStart, UploadsQuery};
use raft_types::records::UploadRecord;

use crate::metadata::RequestView;
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::UsableBucket;
use crate::objects::reads::list::{bytes_of, text};
use crate::objects::translate;

impl Gateway {
    pub(crate) fn do_list_parts(
        &self,
        view: &RequestView,
        caller: &Caller,
        request: &ListParts,
    ) -> Result<PartPage, Error> {
        let open = self.open_upload(
            view,
            caller,
            &request.upload,
            Permission::ListMultipartUploadParts,
        )?;
        let owner = translate::owner(&open.bucket.record.owner);
        let initiator = open
            .record
            .owner
            .as_ref()
            .map_or_else(|| owner.clone(), translate::owner);
        let limit = request.limit as usize;
        let after = u16::try_from(request.after)
            .ok()
            .and_then(raft_types::PartNumber::new);
        let beyond_all = request.after >= u32::from(raft_types::PartNumber::MAX.get());
        let mut found = if beyond_all || limit == 0 {
            Vec::new()
        } else {
            queries::list_parts(view.tables(), open.target.upload, after, limit + 1).map_err(state_fault)?
        };
        let truncated = found.len() > limit;
        found.truncate(limit);
        let parts = found
            .into_iter()
            .map(|(number, part)| {
                Ok(PartInfo {
                    number: PartNumber::new(u64::from(number.get())).ok_or(Error::Internal)?,
                    size: part.size,
                    etag: translate::etag(&part.etag),
                    last_modified: translate::millis(part.modified),
                    checksum: part.checksums.first().and_then(translate::port_checksum),
                })
            })
            .collect::<Result<_, Error>>()?;
        Ok(PartPage {
            owner,
            initiator,
            checksum: checksum_kind(&open.record),
            parts,
            truncated,
            storage_class: open.record.storage_class,
        })
    }

    pub(crate) fn do_list_uploads(
        &self,
        view: &RequestView,
        caller: &Caller,
        request: &ListUploads,
    ) -> Result<UploadPage, Error> {
        let UsableBucket { id, record } = self.authorize(
            view.tables(),
            caller,
            &request.bucket,
            Permission::ListBucketMultipartUploads,
            &request.prefix,
        )?;
        let owner = translate::owner(&record.owner);
        let mut page = UploadPage {
            owner: owner.clone(),
            uploads: Vec::new(),
            common_prefixes: Vec::new(),
            next: None,
            classes: StorageClasses::new(),
        };
        if request.limit == 0 {
            return Ok(page);
        }
        let prefix = bytes_of(&request.prefix);
        let delimiter = request.delimiter.as_deref().map_or(Bytes::new(), bytes_of);
        let start = upload_start(request.after.as_ref(), &prefix, &delimiter);
        let query = UploadsQuery {
            bucket: id,
            prefix,
            delimiter,
            start,
            limit: request.limit as usize,
        };
        let found = queries::list_uploads(view.tables(), &query).map_err(state_fault)?;
        if found.next.is_some() {
            page.next = found.entries.last().map(upload_cursor).transpose()?;
        }
        for entry in found.entries {
            match entry {
                UploadEntry::Prefix(prefix) => page.common_prefixes.push(text(&prefix)?),
                UploadEntry::Upload(key, upload, record) => {
                    let upload = translate::port_upload_id(upload);
                    if let Some(class) = &record.storage_class {
                        page.classes.insert(upload.as_str().to_owned(), class.clone());
                    }
                    page.uploads.push(UploadInfo {
                        key: translate::port_object_key(&key).ok_or(Error::Internal)?,
                        upload,
                        initiator: record
                            .owner
                            .as_ref()
                            .map_or_else(|| owner.clone(), translate::owner),
                        initiated: translate::millis(record.initiated),
                        checksum: checksum_kind(&record),
                    });
                }
            }
        }
        Ok(page)
    }
}

fn checksum_kind(record: &UploadRecord) -> Option<(api_s3::port::ChecksumAlgorithm, ChecksumType)> {
    Some((
        translate::port_algorithm(record.algorithm?),
        translate::port_scope(record.scope),
    ))
}

fn upload_start(after: Option<&UploadCursor>, prefix: &[u8], delimiter: &[u8]) -> UploadStart {
    let Some(UploadCursor { key, upload }) = after else {
        return UploadStart::Beginning;
    };
    let named = upload.as_ref().and_then(translate::upload_id);
    if let (Some(upload), Ok(key)) = (named, raft_types::ObjectKey::new(bytes_of(key))) {
        return UploadStart::AfterUpload(key, upload);
    }
    match queries::ListStart::from_marker(bytes_of(key), prefix, delimiter) {
        queries::ListStart::Beginning => UploadStart::Beginning,
        queries::ListStart::AfterKey(key) => UploadStart::AfterKey(key),
        queries::ListStart::AfterPrefix(prefix) => UploadStart::AfterPrefix(prefix),
    }
}

fn upload_cursor(entry: &UploadEntry) -> Result<UploadCursor, Error> {
    Ok(match entry {
        UploadEntry::Prefix(prefix) => UploadCursor {
            key: text(prefix)?,
            upload: None,
        },
        UploadEntry::Upload(key, upload, _) => UploadCursor {
            key: key.as_str().to_owned(),
            upload: Some(translate::port_upload_id(*upload)),
        },
    })
}
