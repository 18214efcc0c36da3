//! Reads everything that clients can see.

use std::collections::BTreeSet;

use super::clients::{CUSTOMER_KEY, DOCUMENTS};
use super::model::{Bucket, Name, Object, State, Version, digest};
use super::node::{Response, elements};
use super::world::World;

/// Whether a response repeats this header of the write.
pub(super) fn is_stored(name: &str) -> bool {
    let prefixes = [
        "cache-control",
        "x-amz-meta-",
        "x-amz-website-",
        "x-amz-storage-class",
        "x-amz-object-lock-",
        CUSTOMER_KEY[0].0,
    ];
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}

impl World {
    pub(super) fn observe(&self) -> State {
        let mut state = State::default();
        for name in elements(self.get("/").ok().text(), "Name") {
            state.buckets.insert(name.clone(), self.observe_bucket(&name));
        }
        for (user, (key, secret)) in &self.access_keys {
            let may_get = |bucket: &str| {
                self.node()
                    .send((key, secret), &format!("GET /{bucket}"), &[], b"")
                    .status
                    == 200
            };
            if may_get("") {
                let buckets: BTreeSet<_> = state
                    .buckets
                    .keys()
                    .filter(|bucket| may_get(bucket))
                    .cloned()
                    .collect();
                state.users.insert(user.clone(), buckets);
            }
        }
        state
    }

    fn observe_bucket(&self, name: &str) -> Bucket {
        let mut bucket = Bucket {
            versioning: elements(self.get(&format!("/{name}?versioning")).ok().text(), "Status").concat(),
            ..Bucket::default()
        };
        for kind in DOCUMENTS.iter().map(|(kind, _)| *kind).chain(["object-lock"]) {
            let response = self.get(&format!("/{name}?{kind}"));
            if response.status != 404 {
                bucket.documents.insert(kind, digest(&response.ok().body));
            }
        }
        let listing = self.get(&format!("/{name}?versions")).ok();
        for entry in elements(&listing.text().replace("DeleteMarker>", "Version>"), "Version") {
            let name = Name {
                bucket: name.to_owned(),
                key: elements(&entry, "Key").concat(),
                id: elements(&entry, "VersionId").concat(),
            };
            let object = entry
                .contains("<Size>")
                .then(|| self.observe_object(&name.target()));
            let version = Version { id: name.id, object };
            if self.has_classes() && version.object.is_some() {
                assert_eq!(elements(&entry, "StorageClass"), [version.class()], "{entry}");
            }
            bucket.keys.entry(name.key).or_default().push(version);
        }
        if self.has_past() {
            bucket.snapshots = self.observe_snapshots(name);
        }
        bucket
    }

    pub(super) fn observe_object(&self, target: &str) -> Object {
        let mut response = self.read("GET", target);
        let body = (response.status == 200).then(|| digest(&response.body));
        if body.is_none() {
            response = self.read("HEAD", target).ok();
        }
        let stored = response
            .headers
            .iter()
            .filter(|(name, _)| is_stored(name.as_str()));
        let separator = if target.contains('?') { '&' } else { '?' };
        let tags = response
            .header("x-amz-tagging-count")
            .map(|_| self.get(&format!("{target}{separator}tagging")));
        Object {
            body,
            headers: stored
                .map(|(name, value)| (name.to_string(), value.to_str().unwrap().to_owned()))
                .collect(),
            tag: tags.map(|tags| elements(tags.ok().text(), "Value").concat()),
        }
    }

    /// Sends the SSE-C key only on demand, so that ciphertext served as the object is noticed.
    fn read(&self, method: &str, target: &str) -> Response {
        let line = format!("{method} {target}");
        match self.send(&line, &[], b"") {
            Response { status: 400, .. } => self.send(&line, &CUSTOMER_KEY, b""),
            response => response,
        }
    }
}
