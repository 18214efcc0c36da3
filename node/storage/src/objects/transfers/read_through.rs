//! Serves the keys that an import or migration has not listed yet.
//!
//! A request for such a key imports it first and then proceeds as usual. A listing merges the store's page into the
//! bucket's. A migration of all versions does not read through, because it has to add the oldest version first.

use std::collections::BTreeMap;
use std::time::Duration;

use api_s3::port::{
    Error, ListCursor, ListEntry, ListObjects, ListPage, ObjectKey, UnixMillis, WriteConditions,
};
use node_backend::ErrorKind;
use node_backend::plain::{Entry, ListQuery, Page, past};
use raft_machine::queries::{self, Lookup};
use raft_machine::{Fault, ReadTables};
use raft_types::BucketId;
use raft_types::records::{TransferRecord, Versioning};

use super::external::{Source, shown_etag};
use super::store_backoff::with_backoff;
use crate::metadata::RequestView;
use crate::objects::encryption::rewrite::RewriteError;
use crate::objects::errors::{state_fault, store_failed, unavailable};
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::UsableBucket;
use crate::objects::translate;

/// The total backoff for one request that the store throttles, while a client waits.
const THROTTLE_LIMIT: Duration = Duration::from_secs(5);
/// How many pages of earlier names a listing passes at a store with another order.
const EARLIER_PAGES: usize = 100;

impl Gateway {
    /// Imports a key that a write's conditions, or the bucket's version history, depend on. Returns whether it has.
    pub(crate) async fn prepare_write(
        &self,
        view: &RequestView,
        bucket: &UsableBucket,
        key: &ObjectKey,
        conditions: &WriteConditions,
    ) -> Result<bool, Error> {
        let matters = !conditions.is_empty() || bucket.record.versioning != Versioning::Off;
        Ok(bucket.record.transfers > 0 && matters && Box::pin(self.read_through(view, bucket, key)).await?)
    }

    /// Returns whether a store holds a key that the view knows nothing of. A newer view then has a row for it.
    pub(crate) async fn read_through(
        &self,
        view: &RequestView,
        bucket: &UsableBucket,
        key: &ObjectKey,
    ) -> Result<bool, Error> {
        let Some(key) = translate::object_key(key) else {
            return Ok(false);
        };
        let mut sources = self.unlisted_sources(view, bucket).await?;
        sources.retain(|(_, row)| row.may_hide(key.as_str()));
        let context = (bucket.id, key.clone());
        if sources.is_empty()
            || !view
                .query(context, |view, (bucket, key)| {
                    is_unknown(view.tables(), *bucket, key).map_err(state_fault)
                })
                .await?
                .1
        {
            return Ok(false);
        }
        for (source, _) in sources {
            match with_backoff(THROTTLE_LIMIT, || source.import(&key)).await {
                Ok(true) => return Ok(true),
                Ok(false) | Err(RewriteError::Impossible(_)) => {}
                Err(RewriteError::Store(error)) if matches!(error.kind(), ErrorKind::Invalid { .. }) => {}
                Err(RewriteError::Store(error)) => return Err(store_failed(&error)),
                Err(_) => return Err(unavailable()),
            }
        }
        Ok(false)
    }

    async fn unlisted_sources(
        &self,
        view: &RequestView,
        bucket: &UsableBucket,
    ) -> Result<Vec<(Source, TransferRecord)>, Error> {
        let rows = view.query(bucket.clone(), |view, bucket| {
            queries::transfers_of(view.tables(), bucket.id, &bucket.record).map_err(state_fault)
        });
        let rows = rows
            .await?
            .1
            .into_iter()
            .filter(|(_, row)| row.progress.reads_through && !row.spec.copies_versions);
        Ok(rows
            .map(|(transfer, row)| {
                (
                    Source {
                        gateway: self.clone(),
                        bucket: bucket.id,
                        transfer,
                        spec: row.spec.clone(),
                    },
                    row,
                )
            })
            .collect())
    }

    /// The result can be empty although more follows.
    pub(crate) async fn merge_unlisted(
        &self,
        view: &RequestView,
        bucket: &UsableBucket,
        request: &ListObjects,
        mut page: ListPage,
    ) -> Result<ListPage, Error> {
        let marker = request.after.as_ref().map_or("", |after| &after.0);
        let delimiter = request.delimiter.clone().unwrap_or_default();
        let rolled_up = |key: &str| {
            let common =
                queries::common_prefix(key.as_bytes(), request.prefix.as_bytes(), delimiter.as_bytes())?;
            key.get(..common.len()).map(str::to_owned)
        };
        // By name; a common prefix has no entry. The page is complete up to `end`.
        let mut items: BTreeMap<_, _> = page
            .common_prefixes
            .drain(..)
            .map(|prefix| (prefix, None))
            .collect();
        items.extend(
            page.entries
                .drain(..)
                .map(|entry| (entry.key.as_str().to_owned(), Some(entry))),
        );
        let mut end = page.next.take().map(|next| next.0);
        for (source, row) in self.unlisted_sources(view, bucket).await? {
            let (covered, stripped) = row.spec.prefixes();
            let Some(prefix) = [(covered, &*request.prefix), (&*request.prefix, covered)]
                .into_iter()
                .find(|(long, short)| long.starts_with(short))
                .map(|(long, _)| long)
            else {
                continue;
            };
            let after = rolled_up(marker)
                .map_or(marker.to_owned(), |common| past(&common))
                .max(row.progress.after.clone());
            let query = ListQuery {
                prefix: row.spec.store_key(prefix),
                delimiter: delimiter.clone(),
                after: row.spec.store_key(&after),
                limit: request.limit as usize,
            };
            let listed = list_onward(&source, query).await?;
            let in_bucket = |key: &str| key.strip_prefix(stripped).unwrap_or_default().to_owned();
            let last = listed
                .next
                .map(|next| in_bucket(&next))
                .map(|next| rolled_up(&next).unwrap_or(next));
            end = end.into_iter().chain(last).min();
            let (prefixes, objects): (Vec<_>, Vec<_>) = listed
                .entries
                .into_iter()
                .map(|entry| Entry {
                    key: in_bucket(&entry.key),
                    ..entry
                })
                .partition(|entry| rolled_up(&entry.key).is_some());
            items.extend(
                prefixes
                    .iter()
                    .filter_map(|entry| Some((rolled_up(&entry.key)?, None))),
            );
            let unknown = view.query_on_disk((bucket.id, objects), |view, (bucket, objects)| {
                let entries = objects
                    .iter()
                    .map(|entry| list_entry(view.tables(), *bucket, entry).transpose());
                entries
                    .flatten()
                    .collect::<Result<Vec<_>, _>>()
                    .map_err(state_fault)
            });
            for entry in unknown.await?.1 {
                items.entry(entry.key.as_str().to_owned()).or_insert(Some(entry));
            }
        }
        items.retain(|name, _| name.as_str() > marker && end.as_ref().is_none_or(|end| name <= end));
        if items.len() > request.limit as usize {
            end = items.keys().nth(request.limit as usize - 1).cloned();
        }
        for (name, entry) in items.into_iter().take(request.limit as usize) {
            match entry {
                Some(entry) => page.entries.push(entry),
                None => page.common_prefixes.push(name),
            }
        }
        page.next = end.map(ListCursor);
        Ok(page)
    }
}

/// A page that ends after `query.after`, so that a client's listing advances whatever the store's order is.
async fn list_onward(source: &Source, mut query: ListQuery) -> Result<Page, Error> {
    let start = query.after.clone();
    let mut entries = Vec::new();
    for _ in 0..EARLIER_PAGES {
        let page = match with_backoff(THROTTLE_LIMIT, || list_once(source, &query)).await {
            Ok(page) => page,
            Err(RewriteError::Store(error)) => return Err(store_failed(&error)),
            Err(_) => return Err(unavailable()),
        };
        entries.extend(page.entries.into_iter().filter(|entry| entry.key > start));
        match page.next {
            Some(next) if next == query.after => break,
            Some(next) if next <= start => query.after = next,
            next => return Ok(Page { entries, next }),
        }
        query.limit = 1000;
    }
    Ok(Page { entries, next: None })
}

async fn list_once(source: &Source, query: &ListQuery) -> Result<Page, RewriteError> {
    Ok(source.store().await?.list(query).await?)
}

/// Whether the bucket neither has the key nor remembers it.
fn is_unknown(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &raft_types::ObjectKey,
) -> Result<bool, Fault> {
    Ok(queries::origin(tables, bucket, key.as_str())?.is_none()
        && queries::lookup(tables, bucket, key, None)? == Lookup::Nothing)
}

fn list_entry(tables: &impl ReadTables, bucket: BucketId, entry: &Entry) -> Result<Option<ListEntry>, Fault> {
    let Some((key, stored)) = ObjectKey::new(&entry.key).ok().zip(entry.key.parse().ok()) else {
        return Ok(None);
    };
    Ok(is_unknown(tables, bucket, &stored)?.then(|| ListEntry {
        key,
        size: entry.size,
        etag: translate::etag(&shown_etag(
            entry.tag.as_deref(),
            entry.tag.as_deref().unwrap_or_default(),
        )),
        last_modified: UnixMillis(entry.modified_ms),
        checksum: None,
    }))
}
