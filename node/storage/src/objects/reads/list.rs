//! LIST: one page from one view.

use api_s3::port::{Caller, Error, Intent, ListCursor, ListEntry, ListObjects, ListPage, StorageClasses};
use bytes::Bytes;
use raft_machine::queries::{self, ListQuery, ListStart};
use raft_types::records::ObjectRecord;
use raft_types::{ObjectKey, VersionId};

use crate::metadata::RequestView;
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::UsableBucket;
use crate::objects::translate;
use api_s3::documents::Permission;

impl Gateway {
    pub(crate) async fn do_list_objects(
        &self,
        view: RequestView,
        caller: Caller,
        request: ListObjects,
    ) -> Result<ListPage, Error> {
        let caller = caller.intending(Intent::List(request.delimiter.as_deref(), request.limit));
        let mut context = (self.clone(), caller, request);
        loop {
            let query = |view: &RequestView, (gateway, caller, request): &(Self, Caller, ListObjects)| {
                let (guarded, at) = gateway.readable(view.tables(), caller, &request.bucket)?;
                gateway.decide(caller, &guarded, Permission::ListBucket, &request.prefix, None)?;
                Ok((
                    Self::list_stored(view, &guarded.bucket, at, request)?,
                    guarded.bucket,
                ))
            };
            let (page, bucket);
            (context, (page, bucket)) = view.query_on_disk(context, query).await?;
            if bucket.record.transfers == 0 || context.2.limit == 0 {
                return Ok(page);
            }
            let page = Box::pin(self.merge_unlisted(&view, &bucket, &context.2, page)).await?;
            // Clients of the first ListObjects cannot go on from an empty page.
            if page.next.is_none() || !page.entries.is_empty() || !page.common_prefixes.is_empty() {
                return Ok(page);
            }
            context.2.after = page.next;
        }
    }

    fn list_stored(
        view: &RequestView,
        bucket: &UsableBucket,
        at: Option<VersionId>,
        request: &ListObjects,
    ) -> Result<ListPage, Error> {
        let &UsableBucket { id, ref record } = bucket;
        let owner = translate::owner(&record.owner);
        let mut page = ListPage {
            owner,
            entries: Vec::new(),
            common_prefixes: Vec::new(),
            next: None,
            classes: StorageClasses::new(),
        };
        if request.limit == 0 {
            return Ok(page);
        }
        let prefix = bytes_of(&request.prefix);
        let delimiter = request.delimiter.as_deref().map_or(Bytes::new(), bytes_of);
        let start = match &request.after {
            None => ListStart::Beginning,
            Some(ListCursor(after)) => ListStart::from_marker(bytes_of(after), &prefix, &delimiter),
        };
        let query = ListQuery {
            bucket: id,
            prefix,
            delimiter,
            start,
            limit: request.limit as usize,
        };
        let found = match at {
            None => queries::list_objects(view.tables(), &query),
            Some(at) => queries::list_objects_at(view.tables(), &query, at),
        };
        let found = found.map_err(state_fault)?;
        if found.next.is_some() {
            page.next = found.entries.last().map(|last| cursor(last.name())).transpose()?;
        }
        for entry in found.entries {
            match entry {
                queries::ListEntry::Prefix(prefix) => page.common_prefixes.push(text(&prefix)?),
                queries::ListEntry::Object(key, record) => {
                    page.entries.push(list_entry(&key, &record)?);
                    page.classes
                        .extend(record.storage_class.map(|class| (key.as_str().to_owned(), class)));
                }
            }
        }
        Ok(page)
    }
}

pub(crate) fn list_entry(key: &ObjectKey, record: &ObjectRecord) -> Result<ListEntry, Error> {
    Ok(ListEntry {
        key: translate::port_object_key(key).ok_or(Error::Internal)?,
        size: record.size,
        etag: translate::etag(&record.etag),
        last_modified: translate::millis(record.modified),
        checksum: record.checksums.first().map(|checksum| {
            (
                translate::port_algorithm(checksum.algorithm),
                translate::port_scope(checksum.scope),
            )
        }),
    })
}

pub(crate) fn bytes_of(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(crate) fn cursor(name: &[u8]) -> Result<ListCursor, Error> {
    text(name).map(ListCursor)
}

/// A name of the state as text. Keys are UTF-8, and so are their parts up to a delimiter that is.
pub(crate) fn text(name: &[u8]) -> Result<String, Error> {
    String::from_utf8(name.to_vec()).map_err(|_| {
        tracing::error!("a name in a listing is not UTF-8");
        Error::Internal
    })
}
