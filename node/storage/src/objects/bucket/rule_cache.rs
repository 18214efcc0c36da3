//! The parsed notification, replication and website configurations of buckets.

use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::sync::Arc;

use api_s3::documents::Invalid;
use api_s3::documents::notification::NotificationRules;
use api_s3::documents::replication::ReplicationRules;
use api_s3::documents::website::Website;
use api_s3::port::Error;
use parking_lot::RwLock;
use raft_machine::{ReadTables, queries};
use raft_types::document::DocumentRecord;
use raft_types::records::DocumentKind;
use raft_types::{BucketId, VersionId};

use crate::objects::errors::state_fault;

/// Bytes of document text that are cached. Beyond them the cache starts afresh.
const CACHED_BYTES: usize = 8 << 20;

/// The parsed form of one kind of document.
pub(crate) trait Document: Any + Send + Sync + Sized {
    const KIND: DocumentKind;
    const PARSE: fn(&str) -> Result<Self, Invalid>;
}

impl Document for NotificationRules {
    const KIND: DocumentKind = DocumentKind::Notification;
    const PARSE: fn(&str) -> Result<Self, Invalid> = Self::parse;
}

impl Document for ReplicationRules {
    const KIND: DocumentKind = DocumentKind::Replication;
    const PARSE: fn(&str) -> Result<Self, Invalid> = Self::parse;
}

impl Document for Website {
    const KIND: DocumentKind = DocumentKind::Website;
    const PARSE: fn(&str) -> Result<Self, Invalid> = Self::parse;
}

#[derive(Debug, Default)]
pub(crate) struct RuleCache(RwLock<Entries>);

#[derive(Debug, Default)]
struct Entries {
    parsed: HashMap<(BucketId, TypeId, VersionId), Arc<dyn Any + Send + Sync>>,
    bytes: usize,
}

impl RuleCache {
    /// The document that the bucket has in `tables`.
    pub(crate) fn get<T: Document>(
        &self,
        tables: &impl ReadTables,
        bucket: BucketId,
    ) -> Result<Option<Arc<T>>, Error> {
        let record = queries::document(tables, bucket, T::KIND).map_err(state_fault)?;
        let Some(DocumentRecord { text, since }) = record else {
            return Ok(None);
        };
        let key = (bucket, TypeId::of::<T>(), since);
        let cached = self.0.read().parsed.get(&key).cloned();
        if let Some(rules) = cached.and_then(|rules| rules.downcast::<T>().ok()) {
            return Ok(Some(rules));
        }
        let rules = T::PARSE(&text).map(Arc::new).map_err(|error| {
            tracing::error!(?bucket, kind = ?T::KIND, %error, "a stored document of the bucket is invalid");
            Error::Internal
        })?;
        let mut entries = self.0.write();
        if entries.bytes > CACHED_BYTES {
            *entries = Entries::default();
        }
        entries.bytes += text.len();
        entries.parsed.insert(key, Arc::<T>::clone(&rules));
        Ok(Some(rules))
    }
}
