//! Builds and summarizes the messages of `teams.proto`.

use crate::proto::{Entity, EntityChange, EntityGrant, EntityName};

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
