//! Tells a standby's operator what has not arrived, and which users and documents the standby lacks.

use std::collections::BTreeSet;

use api_s3::port::Error;
use raft_machine::{ReadTables, queries, replication};
use raft_types::records::DocumentKind;
use raft_types::replication::{DocumentDigest, Gaps, PeerCheck, Report};
use raft_types::{BucketId, Record};

use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;

/// These two limits keep a report within the size of a request.
const REPORTED_VERSIONS: usize = 10;
const REPORTED_USERS: usize = 250;

impl Gateway {
    /// The report that this side of a bucket sends to the other.
    pub(crate) fn replication_report(
        &self,
        tables: &impl ReadTables,
        bucket: BucketId,
    ) -> Result<Report, Error> {
        let site = replication::site(tables, bucket).map_err(state_fault)?;
        let mut sample =
            replication::pending(tables, bucket, None, REPORTED_VERSIONS).map_err(state_fault)?;
        // A standby of 0.5.0 derives "complete until" from these, and a comparison queues versions long after their write.
        if raft_machine::pair::covering(tables, bucket)
            .map_err(state_fault)?
            .is_some()
        {
            for (version, row) in &mut sample {
                let entry = replication::entry(tables, bucket, &row.key, *version).map_err(state_fault)?;
                row.since = entry.map_or(row.since, |entry| entry.modified().min(row.since));
            }
        }
        let users = self.users_of_bucket(tables, bucket)?;
        Ok(Report {
            time: queries::clock(tables).map_err(state_fault)?,
            pending: site.unwrap_or_default().pending,
            sample: sample.into_iter().map(|(_, row)| row).collect(),
            users: users.into_iter().take(REPORTED_USERS).collect(),
            documents: digests(tables, bucket)?,
        })
    }

    /// What this side of a bucket lacks of the other side's report.
    pub fn replication_gaps(
        &self,
        tables: &impl ReadTables,
        bucket: BucketId,
        report: &Report,
    ) -> Result<Gaps, Error> {
        let own_users = self.users_of_bucket(tables, bucket)?;
        let own_documents = digests(tables, bucket)?;
        let users = report.users.iter().filter(|user| !own_users.contains(*user));
        Ok(Gaps {
            users: users.cloned().collect(),
            documents: differing(&report.documents, &own_documents),
        })
    }

    /// This side's users and settings, as the other side compares them.
    pub fn replication_settings(
        &self,
        tables: &impl ReadTables,
        bucket: BucketId,
    ) -> Result<PeerCheck, Error> {
        let mut check = PeerCheck::default();
        let users = self.users_of_bucket(tables, bucket)?;
        for user in users.into_iter().take(REPORTED_USERS) {
            let mut ids = self.policy().key_ids(&user);
            ids.sort();
            check.users.push(digest(user, ids.join("/")));
        }
        for kind in [DocumentKind::Notification, DocumentKind::Website] {
            if let Some(document) = queries::document(tables, bucket, kind).map_err(state_fault)? {
                check.settings.push(digest(format!("{kind:?}"), document.text));
            }
        }
        let record = queries::bucket(tables, bucket).map_err(state_fault)?;
        if let Some(lock) = record.and_then(|record| record.lock) {
            check
                .settings
                .push(digest("ObjectLock".to_owned(), lock.encode()));
        }
        Ok(check)
    }

    /// The existing users who own the bucket, are granted it by name, or are named in its policy.
    fn users_of_bucket(&self, tables: &impl ReadTables, bucket: BucketId) -> Result<BTreeSet<String>, Error> {
        let record = queries::bucket(tables, bucket)
            .map_err(state_fault)?
            .ok_or(Error::NoSuchBucket)?;
        let access = self.policy();
        let mut users = BTreeSet::from_iter(access.grantees(record.name.as_str()));
        users.insert(record.owner.to_string());
        if let Some(policy) = &self.documents.get(tables, bucket, &record)?.policy {
            users.extend(policy.principals().cloned());
        }
        users.retain(|user| access.has_user(user));
        Ok(users)
    }
}

fn digests(tables: &impl ReadTables, bucket: BucketId) -> Result<Vec<DocumentDigest>, Error> {
    let documents = queries::bucket_documents(tables, bucket).map_err(state_fault)?;
    let digests = documents
        .into_iter()
        .map(|one| digest(format!("{:?}", one.kind), one.text));
    Ok(digests.collect())
}

fn digest(kind: String, content: impl AsRef<[u8]>) -> DocumentDigest {
    let digest = queries::revision_of(content);
    DocumentDigest { kind, digest }
}

/// The names that only one side has, or whose digests differ.
pub fn differing(one: &[DocumentDigest], other: &[DocumentDigest]) -> Vec<String> {
    let only_one = one.iter().filter(|entry| !other.contains(entry));
    let only_other = other.iter().filter(|entry| !one.contains(entry));
    let names = only_one.chain(only_other).map(|entry| entry.kind.clone());
    Vec::from_iter(BTreeSet::from_iter(names))
}
