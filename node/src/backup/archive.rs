//! The files of automatic backups, under `.holdfast/backups/<cluster id>/` on a backend. All numbers are decimal.
//!
//! | name | content |
//! |---|---|
//! | `<incarnation>-<index>-<time>.<n>.part` | a piece of a snapshot, which is a backup of the state at `index` |
//! | `<incarnation>-<index>-<time>.<n>.last` | its last piece |
//! | `<incarnation>-<first>-<last>.0.log` | a [`raft::LogSegment`], sealed like a backup |
//!
//! The files of one backup can be spread over several backends.

use std::collections::BTreeMap;
use std::fmt;

use node_backend::{Backend, BackendKey, KeyPrefix, ListRequest, Listing, Target};

use crate::lifecycle::AssembleError as Error;

const FOLDER: &str = "backups";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name {
    pub(super) incarnation: u32,
    /// Of the snapshot, or of the first entry.
    pub(super) index: u64,
    /// Of a snapshot the cluster time in milliseconds; of a log segment the index of its last entry.
    pub(super) end: u64,
    pub(super) number: u32,
    pub(super) kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Part,
    Last,
    Log,
}

const KINDS: [(Kind, &str); 3] = [(Kind::Part, "part"), (Kind::Last, "last"), (Kind::Log, "log")];

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:010}-{:020}-{:020}.{}.{}",
            self.incarnation, self.index, self.end, self.number, KINDS[self.kind as usize].1
        )
    }
}

impl Name {
    fn parse(text: &str) -> Option<Self> {
        let [incarnation, index, end, number, kind] = text.split(['-', '.']).collect::<Vec<_>>()[..] else {
            return None;
        };
        Some(Self {
            incarnation: incarnation.parse().ok()?,
            index: index.parse().ok()?,
            end: end.parse().ok()?,
            number: number.parse().ok()?,
            kind: KINDS.iter().find(|(_, word)| *word == kind)?.0,
        })
    }

    pub(super) fn key(&self, folder: &KeyPrefix) -> Result<BackendKey, Error> {
        Ok(BackendKey::parse(&format!("{folder}{self}"))?)
    }

    /// The pieces of the snapshot that this is the last piece of.
    pub(super) fn pieces(self) -> impl Iterator<Item = Self> {
        (0..self.number)
            .map(move |number| Self {
                number,
                kind: Kind::Part,
                ..self
            })
            .chain([self])
    }

    /// Whether a restore from the snapshot `oldest` or a later one can need this file.
    pub(super) fn is_needed_from(&self, oldest: &Self) -> bool {
        let reach = if self.kind == Kind::Log {
            self.end
        } else {
            self.index
        };
        (self.incarnation, reach) >= (oldest.incarnation, oldest.index)
    }
}

/// Where a cluster's files are on a backend with this prefix. A backend that another cluster has used may still hold its.
pub(super) fn folder(prefix: &KeyPrefix, cluster: raft_types::ClusterId) -> Result<KeyPrefix, Error> {
    Ok(KeyPrefix::parse(&format!("{}{FOLDER}/{cluster}", prefix.home()))?)
}

/// The files on a backend, each with its size and what deletes it.
pub(super) async fn list(
    backend: &dyn Backend,
    folder: &KeyPrefix,
    listing: Listing,
) -> Result<Vec<(Name, u64, Target)>, Error> {
    let (mut request, mut found) = (ListRequest::first(listing, folder.clone()), Vec::new());
    loop {
        let page = backend.list(&request).await?;
        let named = |entry: &node_backend::Entry| {
            Some((
                Name::parse(entry.key.strip_prefix(folder.as_str())?)?,
                entry.size,
                entry.target().ok()?,
            ))
        };
        found.extend(page.entries.iter().filter_map(named));
        let Some(next) = page.next else { return Ok(found) };
        request = request.after(next);
    }
}

/// The last pieces of the complete snapshots, oldest first.
pub(super) fn snapshots<V>(files: &BTreeMap<Name, V>) -> impl DoubleEndedIterator<Item = Name> {
    files
        .keys()
        .copied()
        .filter(|name| name.kind == Kind::Last && name.pieces().all(|piece| files.contains_key(&piece)))
}
