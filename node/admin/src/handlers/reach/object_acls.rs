//! Lists the access that the ACLs of a bucket's current objects give. No index has them, so this scans the objects.

use std::collections::BTreeMap;
use std::time::Duration;

use api_admin::proto::AccessList;
use node_storage::objects::UsableBucket;
use raft_machine::queries::{self, ListEntry, ListQuery, ListStart};
use raft_types::ObjectKey;
use raft_types::records::{AclGrant, AclPermission, Grantee, ObjectRecord};

use super::state::{AccessState, Holder, HolderKind};
use super::wording;
use crate::base::error::Error;

/// Both bound a scan, which a page of the console waits for.
const MAX_SCANNED: usize = 50_000;
const LONGEST_SCAN: Duration = Duration::from_millis(500);
const PAGE: usize = 1_000;
/// For each grantee. A client that uploads with `public-read` gives every object an ACL.
const MAX_LISTED: usize = 10;

/// Whom an ACL names. The widest sorts first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Audience {
    Everyone,
    EveryUser,
    User(String),
}

impl Audience {
    /// `None` for the owner, who needs no ACL.
    fn of(grant: &AclGrant) -> Option<Self> {
        match &grant.grantee {
            Grantee::Owner => None,
            Grantee::User(name) => Some(Self::User(name.clone())),
            // An anonymous client can read an object, but never its ACL.
            Grantee::AllUsers
                if matches!(grant.permission, AclPermission::Read | AclPermission::FullControl) =>
            {
                Some(Self::Everyone)
            }
            Grantee::AllUsers | Grantee::AuthenticatedUsers => Some(Self::EveryUser),
        }
    }

    fn is(&self, holder: &Holder) -> bool {
        match self {
            Self::Everyone => holder.kind == HolderKind::Anonymous,
            Self::EveryUser => holder.kind == HolderKind::EveryUser,
            Self::User(name) => holder.is_user(name),
        }
    }

    fn label(&self) -> String {
        match self {
            Self::Everyone => "everyone (public)".to_owned(),
            Self::EveryUser => "every user".to_owned(),
            Self::User(name) => format!("user {name}"),
        }
    }
}

/// The objects whose ACLs name one audience.
#[derive(Default)]
struct Objects {
    first: Vec<(ObjectKey, ObjectRecord)>,
    further: usize,
}

/// The result of a scan.
#[derive(Default)]
pub(super) struct ObjectAcls {
    by_audience: BTreeMap<Audience, Objects>,
    /// The number of objects that were read, if the bucket has more.
    stopped_after: Option<usize>,
}

impl ObjectAcls {
    pub(super) fn scan(state: &AccessState<'_>, bucket: &UsableBucket) -> Result<Self, Error> {
        let mut found = Self::default();
        let mut query = ListQuery {
            bucket: bucket.id,
            prefix: Default::default(),
            delimiter: Default::default(),
            start: ListStart::Beginning,
            limit: PAGE,
        };
        let deadline = raft_time::monotonic() + LONGEST_SCAN;
        let mut scanned = 0;
        while scanned < MAX_SCANNED && raft_time::monotonic() < deadline {
            let page = queries::list_objects(state.tables, &query)?;
            for entry in &page.entries {
                if let ListEntry::Object(key, object) = entry {
                    found.add(key, object);
                }
            }
            let Some(next) = page.next else {
                return Ok(found);
            };
            scanned += page.entries.len();
            query.start = next;
        }
        found.stopped_after = Some(scanned);
        Ok(found)
    }

    fn add(&mut self, key: &ObjectKey, object: &ObjectRecord) {
        let Some(attributes) = object.attributes() else {
            return;
        };
        let mut audiences = Vec::from_iter(attributes.grants.iter().filter_map(Audience::of));
        audiences.sort();
        audiences.dedup();
        for audience in audiences {
            let objects = self.by_audience.entry(audience).or_default();
            if objects.first.len() < MAX_LISTED {
                objects.first.push((key.clone(), object.clone()));
            } else {
                objects.further += 1;
            }
        }
    }

    /// The users that the ACLs name.
    pub(super) fn users(&self) -> impl Iterator<Item = &str> {
        self.by_audience.keys().filter_map(|audience| match audience {
            Audience::User(name) => Some(name.as_str()),
            Audience::Everyone | Audience::EveryUser => None,
        })
    }

    /// Adds a row for each of the first objects whose ACL names one of `holders`.
    pub(super) fn add_entries(
        &self,
        list: &mut AccessList,
        state: &AccessState<'_>,
        holders: &[&Holder],
        bucket: &UsableBucket,
    ) -> Result<(), Error> {
        let name = bucket.record.name.as_str();
        for (audience, objects) in &self.by_audience {
            for holder in holders.iter().filter(|holder| audience.is(holder)) {
                for (key, object) in &objects.first {
                    if let Some(reach) = state.reach_by_acl(holder, bucket, key.as_str(), object)? {
                        let mut entry = wording::entry(&state.entities, holder, name, &reach);
                        entry.place = format!("{name}/{key}");
                        list.entries.push(entry);
                    }
                }
            }
        }
        Ok(())
    }

    /// Sentences on what the rows leave out.
    pub(super) fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        let cut = self.by_audience.iter().filter(|(_, objects)| objects.further > 0);
        for (audience, objects) in cut.take(MAX_LISTED) {
            notes.push(format!(
                "The ACLs of {} objects name {}. Only the first {MAX_LISTED} are listed, if their ACLs are in force.",
                MAX_LISTED + objects.further,
                audience.label()
            ));
        }
        if let Some(scanned) = self.stopped_after {
            notes.push(format!(
                "Only the ACLs of the first {scanned} objects were read, so later ones may be shared or public."
            ));
        }
        notes
    }
}
