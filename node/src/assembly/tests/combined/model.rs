//! What clients should see.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};

use super::classes::{CLASS_HEADER, STANDARD};

pub(super) const NULL: &str = "null";

/// The immutable part of each key's current object.
pub(super) type Contents = BTreeMap<String, Object>;
pub(super) type Snapshots = BTreeMap<String, Contents>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct State {
    pub(super) buckets: BTreeMap<String, Bucket>,
    /// The buckets that each enabled user may list.
    pub(super) users: BTreeMap<String, BTreeSet<String>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Bucket {
    /// Empty, `Enabled` or `Suspended`.
    pub(super) versioning: String,
    /// By subresource, `object-lock` included.
    pub(super) documents: BTreeMap<&'static str, String>,
    /// The versions of each key, newest first.
    pub(super) keys: BTreeMap<String, Vec<Version>>,
    pub(super) snapshots: Snapshots,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Version {
    pub(super) id: String,
    /// `None` for a delete marker.
    pub(super) object: Option<Object>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Object {
    /// A digest of the bytes, or `None` if they are lost.
    pub(super) body: Option<String>,
    /// What GET returns of the metadata, class, checksum, lock and SSE-C.
    pub(super) headers: BTreeMap<String, String>,
    pub(super) tag: Option<String>,
}

/// Names a version or, with a snapshot's name as `id`, an object in that snapshot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    pub(super) bucket: String,
    pub(super) key: String,
    pub(super) id: String,
}

impl Name {
    pub(super) fn target(&self) -> String {
        format!("/{}/{}?versionId={}", self.bucket, self.key, self.id)
    }
}

impl Version {
    pub(super) fn is_locked(&self) -> bool {
        let mut names = self.object.iter().flat_map(|object| object.headers.keys());
        names.any(|name| name.starts_with("x-amz-object-lock"))
    }

    pub(super) fn body(&self) -> Option<&String> {
        self.object.as_ref()?.body.as_ref()
    }

    pub(super) fn class(&self) -> &str {
        let label = self
            .object
            .as_ref()
            .and_then(|object| object.headers.get(CLASS_HEADER));
        label.map_or(STANDARD, String::as_str)
    }

    pub(super) fn is_lost(&self) -> bool {
        self.object.is_some() && self.body().is_none()
    }
}

impl Object {
    /// Tags, locks and classes change in place, so they have no history.
    pub(super) fn immutable_part(mut self) -> Self {
        self.tag = None;
        self.headers
            .retain(|name, _| name != CLASS_HEADER && !name.starts_with("x-amz-object-lock"));
        self
    }
}

impl Bucket {
    pub(super) fn contents(&self, prefix: &str) -> Contents {
        let keys = self.keys.iter().filter(|(key, _)| key.starts_with(prefix));
        keys.filter_map(|(key, versions)| Some((key.clone(), versions[0].object.clone()?.immutable_part())))
            .collect()
    }

    pub(super) fn has_lock(&self) -> bool {
        self.documents.contains_key("object-lock")
    }
}

impl State {
    pub(super) fn bucket(&mut self, name: &str) -> &mut Bucket {
        self.buckets.get_mut(name).unwrap()
    }

    pub(super) fn versions(&self) -> Vec<(Name, Version)> {
        let mut all = Vec::new();
        for (bucket, contents) in &self.buckets {
            for (key, versions) in &contents.keys {
                for version in versions {
                    let name = Name {
                        bucket: bucket.clone(),
                        key: key.clone(),
                        id: version.id.clone(),
                    };
                    all.push((name, version.clone()));
                }
            }
        }
        all
    }

    /// All versions of the key that `name` belongs to.
    pub(super) fn siblings(&self, name: &Name) -> &[Version] {
        let versions = self
            .buckets
            .get(&name.bucket)
            .and_then(|bucket| bucket.keys.get(&name.key));
        versions.map_or(&[], Vec::as_slice)
    }

    pub(super) fn get(&self, name: &Name) -> Option<&Version> {
        self.siblings(name).iter().find(|version| version.id == name.id)
    }

    pub(super) fn object(&mut self, name: &Name) -> Option<&mut Object> {
        let versions = self.buckets.get_mut(&name.bucket)?.keys.get_mut(&name.key)?;
        versions
            .iter_mut()
            .find(|version| version.id == name.id)?
            .object
            .as_mut()
    }

    pub(super) fn add(&mut self, name: &Name, object: Option<Object>) {
        self.remove(name);
        let bucket = self.bucket(&name.bucket);
        assert_eq!(name.id == NULL, bucket.versioning != "Enabled", "{name:?}");
        let version = Version {
            id: name.id.clone(),
            object,
        };
        bucket
            .keys
            .entry(name.key.clone())
            .or_default()
            .insert(0, version);
    }

    pub(super) fn remove(&mut self, name: &Name) {
        let keys = &mut self.bucket(&name.bucket).keys;
        keys.entry(name.key.clone())
            .or_default()
            .retain(|version| version.id != name.id);
        keys.retain(|_, versions| !versions.is_empty());
    }

    pub(super) fn lose(&mut self, name: &Name) {
        self.object(name)
            .unwrap_or_else(|| panic!("{name:?} is reported as lost, but does not exist"))
            .body = None;
    }

    pub(super) fn in_snapshot(&mut self, name: &Name) -> &mut Object {
        let contents = self.bucket(&name.bucket).snapshots.get_mut(&name.id);
        contents
            .and_then(|contents| contents.get_mut(&name.key))
            .unwrap_or_else(|| panic!("{name:?} does not exist"))
    }

    pub(super) fn lost_in_snapshots(&self) -> Vec<Name> {
        let mut all = Vec::new();
        for (name, bucket) in &self.buckets {
            for (snapshot, contents) in &bucket.snapshots {
                let lost = contents.iter().filter(|(_, object)| object.body.is_none());
                all.extend(lost.map(|(key, _)| Name {
                    bucket: name.clone(),
                    key: key.clone(),
                    id: snapshot.clone(),
                }));
            }
        }
        all
    }

    /// One line for each fact, so that two states can be compared by line.
    pub(super) fn facts(&self) -> BTreeSet<String> {
        let mut facts = BTreeSet::from([format!("users {:?}", self.users)]);
        for (name, bucket) in &self.buckets {
            facts.insert(format!("{name} {:?} {:?}", bucket.versioning, bucket.documents));
            for (snapshot, contents) in &bucket.snapshots {
                facts.insert(format!("{name} {snapshot} {contents:?}"));
            }
            for (key, versions) in &bucket.keys {
                facts.extend(
                    versions
                        .iter()
                        .enumerate()
                        .map(|(age, version)| format!("{name}/{key} #{age} {version:?}")),
                );
            }
        }
        facts
    }
}

pub(super) fn digest(bytes: &[u8]) -> String {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    format!("{:016x}", hasher.finish())
}
