//! Builds and summarizes the messages of `teams.proto`.

use crate::proto::{Entity, EntityChange, EntityGrant, EntityName};

/// The most versions that a policy can have.
const MAX_VERSIONS: usize = 5;

impl EntityName {
    /// The entity of this kind and name.
    pub fn new(kind: &str, name: &str) -> Self {
        Self {
            kind: kind.to_owned(),
            name: name.to_owned(),
        }
    }
}

impl EntityGrant {
    /// A grant to read `place`, and to write it if `write` is set.
    pub fn new(place: String, write: bool) -> Self {
        Self { place, write }
    }
}

impl EntityChange {
    /// A change of the named entity, whose other fields `fill` sets.
    pub fn new(kind: &str, name: &str, fill: impl FnOnce(&mut Self)) -> Self {
        let mut change = Self {
            kind: kind.to_owned(),
            name: name.to_owned(),
            ..Self::default()
        };
        fill(&mut change);
        change
    }
}

impl Entity {
    /// The change that makes `text` the current version of this policy. It reuses a version with that text. If the
    /// policy has the most versions, it deletes the oldest that is not current.
    pub fn with_text(&self, text: &str) -> EntityChange {
        EntityChange::new(&self.kind, &self.name, |change| {
            if let Some(same) = self.documents.iter().find(|version| version.text == text) {
                change.default_version = Some(same.name.clone());
                return;
            }
            change.new_version = Some(text.to_owned());
            if self.documents.len() >= MAX_VERSIONS {
                let mut versions = self.documents.iter().map(|version| version.name.clone());
                let oldest = versions.find(|version| *version != self.default_version);
                change.remove_documents.extend(oldest);
            }
        })
    }

    /// Its lists that are not empty, each with a title.
    pub fn summary(&self) -> Vec<(&'static str, String)> {
        let places = |write: bool| {
            let grants = self.grants.iter().filter(|grant| grant.write == write);
            Vec::from_iter(grants.map(|grant| grant.place.clone()))
        };
        let documents = self.documents.iter().map(|document| document.name.clone());
        let holders = self.used_by.iter().map(|by| format!("{} {}", by.kind, by.name));
        let lists = [
            ("groups", self.groups.clone()),
            ("reads", places(false)),
            ("reads and writes", places(true)),
            ("policies", self.attached.clone()),
            ("documents", documents.collect()),
            ("used by", holders.collect()),
        ];
        let filled = lists.into_iter().filter(|(_, items)| !items.is_empty());
        filled.map(|(title, items)| (title, items.join(", "))).collect()
    }
}
