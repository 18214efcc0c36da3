//! Finds what lifecycle rules expire in a bucket, for the job and for the dry run.

use std::collections::BTreeSet;
use std::time::Duration;

use api_s3::documents::{BucketDocuments, DAY_MILLIS, Lifecycle, Rule};
use bytes::Bytes;
use node_common::AutomationSettings;
use raft::View;
use raft_machine::queries::{
    self, UploadEntry, UploadStart, UploadsQuery, VersionListEntry, VersionStart, VersionsQuery,
};
use raft_machine::{Fault, ReadTables, replication};
use raft_types::commands::ExpireTarget;
use raft_types::records::{
    BucketDocumentKind, BucketRecord, Content, StorageClass, VersionEntry, VersionName,
};
use raft_types::{BucketId, BucketName, MillisUtc, ObjectKey, UploadId};

use super::locks::Strengths;
use super::transition::DueTransition;
use crate::metadata::lock_time::lock_time;
use crate::metadata::{AgreedTime, ExpiryTime};
use crate::replicas::{Backends, StoragePolicy};

const PAGE: usize = 1000;
/// The page size for a single key. It is small because the listing runs on into longer keys.
const KEY_PAGE: usize = 16;

/// Something that a rule expires.
#[derive(Debug)]
pub struct Expired {
    pub key: ObjectKey,
    pub rule: String,
    pub size: u64,
    pub what: ExpiredItem,
}

#[derive(Debug)]
pub enum ExpiredItem {
    Current(VersionName, ExpireTarget),
    Noncurrent(VersionName, ExpireTarget),
    Marker(VersionName, ExpireTarget),
    Upload(UploadId),
}

/// Everything that determines a bucket's rules.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct RuleSources {
    pub(super) documents_revision: u64,
    configured: Vec<(String, u32)>,
    day: Option<Duration>,
    /// The classes that transitions may move to.
    classes: Vec<StorageClass>,
    strengths: Strengths,
}

/// A walk over one bucket: its versions, then its uploads.
#[derive(Debug)]
pub struct ExpiryScan {
    pub(super) bucket: BucketId,
    pub(super) sources: RuleSources,
    rules: Vec<Rule>,
    day: u64,
    pub(super) now: u64,
    /// What the prefixes of all rules start with.
    pub(super) prefix: Bytes,
    /// The keys that a narrowed scan has yet to finish. `versions` is then the position within the first.
    keys: BTreeSet<ObjectKey>,
    versions: Option<VersionStart>,
    uploads: Option<UploadStart>,
    /// When the previous entry of the current key was written, and how many of its entries were noncurrent.
    newer: (u64, u64),
    /// The newest entry of the current key, if it is a delete marker that expires unless an older entry follows.
    marker: Option<Expired>,
    transitions: Vec<DueTransition>,
    /// Transitions in the latest page that are due, but would weaken a locked version.
    pub(super) blocked_transitions: u64,
    lock_clock: Option<MillisUtc>,
    lock_cap: AgreedTime,
    is_replicated: bool,
    /// All keys up to this one have been scanned.
    pub(super) done: Bytes,
    last: Bytes,
    pub(super) is_resumed: bool,
    /// The earliest expiry or transition that is not due yet.
    pub(super) next_due: u64,
    /// The rows read for the latest page.
    pub(super) page_rows: usize,
}

impl ExpiryScan {
    /// A scan of the keys after `after`, as of the time `now`; `None` if no rule applies to the bucket.
    pub fn new(
        settings: &AutomationSettings,
        tables: &impl ReadTables,
        (bucket, record): (BucketId, &BucketRecord),
        after: Bytes,
        now: ExpiryTime,
    ) -> Result<Option<Self>, Fault> {
        let mut stored = queries::bucket_documents(tables, bucket)?;
        stored.retain(|document| document.kind == BucketDocumentKind::Lifecycle);
        let documents = BucketDocuments::parse(record.name.as_str(), stored).unwrap_or_else(|error| {
            tracing::error!(bucket = %record.name, %error, "the stored lifecycle rules are invalid and are skipped");
            BucketDocuments::default()
        });
        let lifecycle = documents.lifecycle.as_ref();
        Ok(Self::with_rules(
            settings,
            lifecycle,
            (bucket, record),
            after,
            now,
        ))
    }

    /// Like [`new`](Self::new), with `lifecycle` in place of the bucket's stored rules.
    pub fn with_rules(
        settings: &AutomationSettings,
        lifecycle: Option<&Lifecycle>,
        (bucket, record): (BucketId, &BucketRecord),
        after: Bytes,
        now: ExpiryTime,
    ) -> Option<Self> {
        let root = format!("{}/", record.name);
        let configured = settings.rules.iter().filter_map(|(prefix, days)| {
            let within = prefix
                .strip_prefix(&root)
                .or(root.starts_with(prefix).then_some(""))?;
            Some(Rule::expiring(
                format!("lifecycle.rules: {prefix}"),
                within,
                *days,
            ))
        });
        let rules: Vec<_> = lifecycle
            .into_iter()
            .flat_map(|lifecycle| lifecycle.enabled().cloned())
            .chain(configured)
            .collect();
        let prefixes = rules.iter().map(|rule| rule.key_prefix().as_bytes());
        let prefix = prefixes
            .reduce(|one, other| &one[..one.iter().zip(other).take_while(|(a, b)| a == b).count()])
            .map(Bytes::copy_from_slice);
        prefix.map(|prefix| Self {
            bucket,
            sources: RuleSources {
                documents_revision: record.documents_revision,
                configured: settings.rules.clone(),
                day: settings.day,
                classes: Vec::new(),
                strengths: Strengths::default(),
            },
            keys: BTreeSet::new(),
            prefix,
            rules,
            day: settings.day.map_or(DAY_MILLIS, crate::jobs::millis),
            now: now.timestamp().0,
            lock_cap: now.into(),
            versions: Some(if after.is_empty() {
                VersionStart::Beginning
            } else {
                VersionStart::AfterKey(after.clone())
            }),
            uploads: Some(UploadStart::Beginning),
            newer: (0, 0),
            marker: None,
            transitions: Vec::new(),
            blocked_transitions: 0,
            lock_clock: None,
            is_replicated: false,
            is_resumed: !after.is_empty(),
            next_due: u64::MAX,
            page_rows: 0,
            done: after.clone(),
            last: after,
        })
    }

    /// Also looks for transitions to the classes that the bucket can use.
    pub fn enable_transitions(
        &mut self,
        backends: &Backends,
        view: &View,
        policy: &StoragePolicy,
        name: &BucketName,
    ) -> Result<(), Fault> {
        self.sources.classes = policy.usable_classes(name);
        if !self.sources.classes.is_empty() {
            self.sources.strengths = Strengths::of(backends, view, policy, self.bucket)?;
            self.lock_clock = lock_time(view, self.lock_cap)?;
        }
        Ok(())
    }

    /// The transitions that are due in the latest page.
    pub fn take_transitions(&mut self) -> Vec<DueTransition> {
        std::mem::take(&mut self.transitions)
    }

    /// Limits the scan to uploads and the versions of `keys`. No other version may expire before `next_due`.
    pub(super) fn narrow(&mut self, keys: BTreeSet<ObjectKey>, next_due: u64) {
        self.keys = keys;
        self.versions = None;
        self.next_due = next_due;
    }

    /// What is expired among the next entries; `None` at the end.
    pub fn next_page(&mut self, tables: &impl ReadTables) -> Result<Option<Vec<Expired>>, Fault> {
        self.transitions.clear();
        self.blocked_transitions = 0;
        self.is_replicated = replication::site(tables, self.bucket)?.is_some();
        if !self.keys.is_empty() {
            return self.next_keys(tables).map(Some);
        }
        let bucket = self.bucket;
        let prefix = self.prefix.clone();
        let delimiter = Bytes::new();
        let mut expired = Vec::new();
        if let Some(start) = self.versions.take() {
            let page = queries::list_versions(
                tables,
                &VersionsQuery {
                    bucket,
                    prefix,
                    delimiter,
                    start,
                    limit: PAGE,
                },
            )?;
            self.page_rows = page.entries.len();
            for entry in page.entries {
                if let VersionListEntry::Version {
                    key,
                    entry,
                    is_latest,
                } = entry
                {
                    self.visit(tables, key, &entry, is_latest, &mut expired)?;
                }
            }
            self.versions = page.next;
            expired.extend(self.marker.take_if(|_| self.versions.is_none()));
        } else if let Some(start) = self.uploads.take() {
            let page = queries::list_uploads(
                tables,
                &UploadsQuery {
                    bucket,
                    prefix,
                    delimiter,
                    start,
                    limit: PAGE,
                },
            )?;
            self.page_rows = page.entries.len();
            for entry in page.entries {
                if let UploadEntry::Upload(key, upload, record) = entry
                    && let Some(rule) = self.due(|rule| {
                        rule.upload_due(record.initiated.0, self.day)
                            .filter(|_| rule.matches(key.as_str(), None, &[]))
                    })
                {
                    expired.push(Expired {
                        key,
                        rule,
                        size: 0,
                        what: ExpiredItem::Upload(upload),
                    });
                }
            }
            self.uploads = page.next;
        } else {
            return Ok(None);
        }
        Ok(Some(expired))
    }

    /// The next page of a narrowed scan.
    fn next_keys(&mut self, tables: &impl ReadTables) -> Result<Vec<Expired>, Fault> {
        let mut expired = Vec::new();
        self.page_rows = 0;
        while self.page_rows < PAGE
            && let Some(wanted) = self.keys.first().cloned()
        {
            let query = VersionsQuery {
                bucket: self.bucket,
                prefix: Bytes::copy_from_slice(wanted.as_bytes()),
                delimiter: Bytes::new(),
                start: self.versions.take().unwrap_or(VersionStart::Beginning),
                limit: KEY_PAGE,
            };
            let page = queries::list_versions(tables, &query)?;
            // A deleted key costs a lookup too.
            self.page_rows += page.entries.len().max(1);
            self.versions = page.next;
            for entry in page.entries {
                match entry {
                    VersionListEntry::Version {
                        key,
                        entry,
                        is_latest,
                    } if key == wanted => {
                        self.visit(tables, key, &entry, is_latest, &mut expired)?;
                    }
                    _ => self.versions = None,
                }
            }
            if self.versions.is_none() {
                self.keys.pop_first();
                expired.extend(self.marker.take());
            }
        }
        Ok(expired)
    }

    /// A rule that is already due for a version under `prefix` from the time `modified`, ignoring tags and sizes.
    pub fn may_expire(&self, prefix: &str, modified: u64, may_be_noncurrent: bool) -> Option<String> {
        self.due(|rule| {
            let overlaps = prefix.starts_with(rule.key_prefix()) || rule.key_prefix().starts_with(prefix);
            let noncurrent = rule
                .noncurrent_due(modified, u64::MAX, self.day)
                .filter(|_| may_be_noncurrent);
            let times = rule.current_due(modified, self.day).into_iter().chain(noncurrent);
            times.min().filter(|_| overlaps)
        })
    }

    /// The first rule whose time has come.
    fn due(&self, time: impl Fn(&Rule) -> Option<u64>) -> Option<String> {
        self.rules
            .iter()
            .find(|rule| time(rule).is_some_and(|time| time <= self.now))
            .map(|rule| rule.id.clone())
    }

    /// Notes the coldest class that is due. `noncurrent` has the time of replacement and the number of newer versions.
    fn find_transition(&mut self, key: ObjectKey, entry: &VersionEntry, noncurrent: Option<(u64, u64)>) {
        let VersionEntry::Object(object) = entry else {
            return;
        };
        if self.sources.classes.is_empty() || matches!(object.content, Content::External(_)) {
            return;
        }
        let mut coldest = object.placement;
        let mut chosen = None;
        for rule in &self.rules {
            if !rule.matches(key.as_str(), Some(object.size), object.tags()) {
                continue;
            }
            let steps: Vec<_> = match noncurrent {
                Some((since, newer)) => rule
                    .noncurrent_transitions(object.size, since, newer, self.day)
                    .collect(),
                None => rule
                    .transitions(object.size, object.modified.0, self.day)
                    .collect(),
            };
            for (due, class) in steps {
                if !coldest.moves_to(class) || !self.sources.classes.contains(&class) {
                    continue;
                }
                if due > self.now {
                    self.next_due = self.next_due.min(due);
                } else if let Some(end) = self
                    .sources
                    .strengths
                    .blocked_until(object, class, self.lock_clock)
                {
                    self.next_due = self.next_due.min(end);
                    self.blocked_transitions += 1;
                } else {
                    coldest = class;
                    chosen = Some(rule);
                }
            }
        }
        let Some(rule) = chosen else { return };
        self.transitions.push(DueTransition {
            rule: rule.id.clone(),
            size: object.size,
            class: coldest,
            name: VersionName::of(entry.version(), entry.is_null()),
            target: ExpireTarget {
                key,
                version: entry.version(),
                is_current: noncurrent.is_none(),
                tags: object.tags().to_vec(),
            },
        });
    }

    fn visit(
        &mut self,
        tables: &impl ReadTables,
        key: ObjectKey,
        entry: &VersionEntry,
        is_latest: bool,
        expired: &mut Vec<Expired>,
    ) -> Result<(), Fault> {
        let is_new_key = self.last != key.as_str().as_bytes();
        expired.extend(self.marker.take().filter(|_| is_new_key));
        if is_new_key {
            self.done = std::mem::replace(&mut self.last, Bytes::copy_from_slice(key.as_str().as_bytes()));
        }
        let (size, tags) = match entry {
            VersionEntry::Object(object) => (Some(object.size), object.tags()),
            VersionEntry::DeleteMarker(_) => (None, &[][..]),
        };
        // If the newer entries of this key were not seen, the version counts as replaced just now.
        let modified = entry.modified().0;
        let (mut since, newer) = if is_new_key { (self.now, 0) } else { self.newer };
        // A replica replaces its predecessor when it arrives, so that a false date cannot make that one expire at once.
        let mut arrived = modified;
        if self.is_replicated {
            let tracked = replication::tracked(tables, self.bucket, entry.version(), entry.modified())?;
            arrived = tracked.received.map_or(modified, |received| received.0);
            since = since.max(arrived);
        }
        self.newer = (arrived, if is_latest { 0 } else { newer + 1 });
        let expiry = |rule: &Rule| match size {
            _ if !rule.matches(key.as_str(), size, tags) => None,
            _ if !is_latest => rule.noncurrent_due(since, newer, self.day),
            Some(_) => rule.current_due(modified, self.day),
            None => rule.marker_due(modified, self.day),
        };
        let earliest = self.rules.iter().filter_map(expiry).min().unwrap_or(u64::MAX);
        let is_current = is_latest && size.is_some();
        if earliest > self.now
            || self.is_replicated
                && replication::blocks_expiry(tables, self.bucket, entry.version(), is_current)?
        {
            self.next_due = self.next_due.min(earliest);
            self.find_transition(key, entry, (!is_latest).then_some((since, newer)));
            return Ok(());
        }
        let Some(rule) = self.due(expiry) else {
            return Ok(());
        };
        let name = VersionName::of(entry.version(), entry.is_null());
        let target = ExpireTarget {
            key: key.clone(),
            version: entry.version(),
            is_current,
            tags: tags.to_vec(),
        };
        let found = |what| Expired {
            key,
            rule,
            size: size.unwrap_or(0),
            what,
        };
        match (size, is_latest) {
            (Some(_), true) => expired.push(found(ExpiredItem::Current(name, target))),
            (Some(_), false) => expired.push(found(ExpiredItem::Noncurrent(name, target))),
            (None, false) => expired.push(found(ExpiredItem::Marker(name, target))),
            (None, true) => self.marker = Some(found(ExpiredItem::Marker(name, target))),
        }
        Ok(())
    }
}
