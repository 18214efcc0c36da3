//! The files of automatic backups, under `.holdfast/backups/<cluster id>/` on a backend. All numbers are decimal.
//!
//! | name | content |
//! |---|---|
//! | `<incarnation>-<index>-<time>.<n>.part` | a piece of a snapshot, which is a backup of the state at `index` |
//! | `<incarnation>-<index>-<time>.<n>.last` | its last piece |
//! | `<incarnation>-<first>-<last>.0.log` | a [`raft::LogSegment`], sealed like a backup |
//! | `<incarnation>-<first>-<last>.0.interim` | the same, on backends without a budget until the log covers it |
//! | `0-0-0.0.head` | how far the log has been written |
//!
//! The files of one backup can be spread over several backends.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use node_backend::{Backend, BackendKey, ByteRange, GetOptions, KeyPrefix, ListRequest, Listing, Target};
use node_common::chain;
use node_crypto::ClusterSecret;
use node_server::lifecycle::AssembleError as Error;

use super::InvalidBackup;
use super::open::{Continuation, verify_file};

const FOLDER: &str = "backups";
/// About the largest file. One is in memory at a time.
pub(super) const FILE_BYTES: usize = 16 << 20;
/// No file is larger, so a forged size cannot exhaust the memory.
const LARGEST_FILE: u64 = 256 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name {
    pub(super) incarnation: u32,
    /// The log index of the snapshot, or of the segment's first entry.
    pub(super) index: u64,
    /// For a snapshot, the cluster time in milliseconds; for a log segment, the index of its last entry.
    pub(super) end: u64,
    pub(super) number: u32,
    pub(super) kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Part,
    Last,
    Log,
    Head,
    Interim,
}

impl Kind {
    pub(super) fn is_segment(self) -> bool {
        matches!(self, Self::Log | Self::Interim)
    }
}

const KINDS: [(Kind, &str); 5] = [
    (Kind::Part, "part"),
    (Kind::Last, "last"),
    (Kind::Log, "log"),
    (Kind::Head, "head"),
    (Kind::Interim, "interim"),
];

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
    pub(super) const HEAD: Self = Self {
        incarnation: 0,
        index: 0,
        end: 0,
        number: 0,
        kind: Kind::Head,
    };

    pub(super) fn parse(text: &str) -> Option<Self> {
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
        .filter(|name| !name.kind.is_segment() || name.number == 0)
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
        self.kind == Kind::Head || (self.incarnation, self.last_index()) >= (oldest.incarnation, oldest.index)
    }

    pub(super) fn last_index(&self) -> u64 {
        if self.kind.is_segment() {
            self.end
        } else {
            self.index
        }
    }
}

/// Where a cluster's files are on a backend with this prefix. A backend that another cluster has used may still hold
/// that cluster's files.
pub(super) fn folder(prefix: &KeyPrefix, cluster: raft_types::ClusterId) -> Result<KeyPrefix, Error> {
    Ok(KeyPrefix::parse(&format!("{}{FOLDER}/{cluster}", prefix.home()))?)
}

/// The files on a backend, each with its size and what deletes it.
pub(super) async fn list(
    backend: &dyn Backend,
    folder: &KeyPrefix,
    listing: Listing,
) -> Result<Vec<(Name, u64, Target)>, Error> {
    let mut request = ListRequest::first(listing, folder.clone());
    let mut found = Vec::new();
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

/// The last file of each complete snapshot and of each log segment, in order.
pub(super) fn backups<V>(files: &BTreeMap<Name, V>) -> Vec<Name> {
    let logs = files.keys().copied().filter(|name| name.kind == Kind::Log);
    let mut backups: Vec<_> = snapshots(files).chain(logs).collect();
    backups.sort_unstable();
    backups
}

/// The time of the oldest snapshot from which the log leads, without a gap, to the entry before `next`.
pub(super) fn complete_since<V>(files: &BTreeMap<Name, V>, incarnation: u32, next: u64) -> Option<u64> {
    let mut first = next;
    for log in files
        .keys()
        .rev()
        .filter(|name| name.kind == Kind::Log && name.incarnation == incarnation)
    {
        if log.end.saturating_add(1) >= first {
            first = first.min(log.index);
        }
    }
    // After a rewind of cluster time, the first snapshot need not have the earliest date.
    snapshots(files)
        .filter(|name| name.incarnation == incarnation && name.index.saturating_add(1) >= first)
        .map(|snapshot| snapshot.end)
        .min()
}

/// One copy of a file.
#[derive(Clone, Debug)]
pub(super) struct FileCopy {
    pub(super) backend: Arc<dyn Backend>,
    pub(super) folder: KeyPrefix,
    pub(super) size: u64,
}

/// Why a copy cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum CopyFault {
    #[error("{0}")]
    Damaged(String),
    /// Its header is intact, but no held cluster secret has sealed it. A running cluster holds all of its secrets, and
    /// so treats this as damage.
    #[error(
        "it needs another cluster secret, so this machine's kit or keys predate a shut-out or belong to another \
         cluster; use the newest recovery kit"
    )]
    OtherSecret,
    /// Its backend has failed, so the copy may be intact.
    #[error("{0}")]
    Unreadable(String),
}

impl FileCopy {
    /// Reads and verifies the copy. `after` comes from the previous piece of its snapshot.
    pub(super) async fn read(
        &self,
        name: &Name,
        after: Option<Continuation>,
        secret: &ClusterSecret,
    ) -> Result<(Bytes, Option<Continuation>), CopyFault> {
        let is_continued = name.kind == Kind::Part;
        let truncated = || CopyFault::Damaged("the file is truncated".to_owned());
        if self.size == 0 || (is_continued && self.size < FILE_BYTES as u64) {
            return Err(truncated());
        }
        let bytes = read(&*self.backend, &self.folder, name, self.size)
            .await
            .map_err(
                |error| match error.downcast_ref().map(node_backend::Error::class) {
                    Some(node_backend::Class::Suspect) => CopyFault::Damaged(chain(&*error)),
                    _ => CopyFault::Unreadable(chain(&*error)),
                },
            )?;
        let next = verify_file(&bytes, after, secret).map_err(|error| {
            match error
                .get_ref()
                .and_then(|cause| cause.downcast_ref::<InvalidBackup>())
            {
                Some(InvalidBackup::OtherSecret) => CopyFault::OtherSecret,
                _ => CopyFault::Damaged(chain(&error)),
            }
        })?;
        if next.is_some() != is_continued {
            return Err(truncated());
        }
        Ok((bytes, next))
    }
}

/// Reads the first intact copy. The file counts as damaged only if every copy could be read.
pub(super) async fn read_any(
    copies: &[FileCopy],
    name: &Name,
    after: Option<Continuation>,
    secret: &ClusterSecret,
) -> Result<(Bytes, Option<Continuation>), CopyFault> {
    let mut failure = CopyFault::Damaged("no copy is intact".to_owned());
    for copy in copies {
        match copy.read(name, after, secret).await {
            Err(CopyFault::Damaged(_)) => {}
            Err(CopyFault::OtherSecret) if matches!(failure, CopyFault::Unreadable(_)) => {}
            Err(fault) => failure = fault,
            read => return read,
        }
    }
    Err(failure)
}

pub(super) async fn read(
    backend: &dyn Backend,
    folder: &KeyPrefix,
    name: &Name,
    size: u64,
) -> Result<Bytes, Error> {
    let options = GetOptions {
        range: ByteRange::new(0, size.clamp(1, LARGEST_FILE)),
    };
    Ok(backend
        .get(&name.key(folder)?, options)
        .await?
        .body
        .collect()
        .await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_span_ends_at_a_gap_in_the_log() {
        let since = |names: &str| {
            let files = names
                .split(' ')
                .map(|name| (Name::parse(name).unwrap(), ()))
                .collect();
            complete_since(&files, 2, 31)
        };
        let snapshots = "1-15-50.0.last 2-10-100.0.last 2-20-200.0.last";
        assert_eq!(
            since(&format!("{snapshots} 2-11-22.0.log 2-12-13.0.log 2-21-30.0.log")),
            Some(100)
        );
        assert_eq!(
            since(&format!("{snapshots} 2-11-19.0.log 2-21-30.0.log")),
            Some(200)
        );
        assert_eq!(since(&format!("{snapshots} 2-11-29.0.log")), None);
        assert_eq!(since("2-30-300.0.last"), Some(300));
        assert_eq!(since("2-20-900.0.last 2-21-30.0.log 2-30-300.0.last"), Some(300));
        assert_eq!(since("2-30-300.1.last"), None);
    }
}
