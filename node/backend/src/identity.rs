//! The backend identity object, `<prefix>/.holdfast/identity`, which records the backend's owner.
//!
//! It is written when the backend is attached and rewritten when a later incarnation of the same cluster takes the
//! backend over or an admin mends it. All other code only reads it. It detects these misconfigurations before any write or delete: two
//! clusters sharing a bucket, one bucket configured twice, a name that now points to different storage, and local
//! directories on several machines configured as one backend.
//!
//! The object is human-readable text, and each identity has exactly one encoding:
//! ```text
//! holdfast backend identity 1
//! cluster 6f1c…
//! incarnation 00000001d2a3…
//! backend 7
//! nonce 09be…
//! check 5a0b…
//! ```
//! `check` is the CRC-64/NVME of the preceding lines.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use raft_types::{BackendId, BackendName, BackendNonce, ClusterId, Incarnation};

use crate::body::Body;
use crate::error::{Error, ErrorKind, Operation, Result};
use crate::key::{BackendKey, KeyPrefix};
use crate::listing::{ListRequest, Listing, Position, Target};
use crate::port::{Backend, GetOptions, PutMode, PutOptions};

/// The first line, which ends with the format version.
const TITLE: &str = "holdfast backend identity 1";

/// Maximum size of an identity object in bytes. Larger objects are not read. A valid one has about 200 bytes.
const MAX_LENGTH: u64 = 4_096;

/// The folder beside the identity that holds the backend's marker.
pub const MARKER_FOLDER: &str = "marker";

/// The owner of a backend.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Identity {
    /// The cluster that attached it.
    pub cluster: ClusterId,
    /// The cluster incarnation that wrote this identity.
    pub incarnation: Incarnation,
    /// The backend's id in that cluster.
    pub backend: BackendId,
    /// A random value generated when the backend was attached, also stored in the backend record.
    pub nonce: BackendNonce,
}

/// The contents of the identity key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Found {
    /// The object does not exist.
    Missing,
    /// A valid identity.
    Identity(Identity),
    /// An object that is not a valid identity.
    Unreadable,
}

/// The result of comparing a backend's identity with the expected one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Verdict {
    /// The identity matches.
    Ours,
    /// The identity is missing. The backend is read-only until it is attached again.
    Missing,
    /// An earlier incarnation of this cluster wrote the identity for the same backend record. The backend was
    /// unreachable during a restore and needs a [`take_over`].
    EarlierIncarnation(Identity),
    /// The backend has another owner and must not be used.
    Foreign(Foreign),
}

/// How a foreign identity differs from the expected one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Foreign {
    /// Another cluster attached it.
    OtherCluster(Identity),
    /// This cluster attached it under another id: the same storage is configured twice.
    OtherBackend(Identity),
    /// The backend was attached again on other storage, or its location now points to other storage.
    OtherNonce(Identity),
    /// A later incarnation of this cluster wrote it. This node is outdated and must stop.
    LaterIncarnation(Identity),
    /// Another restore from the same point wrote it.
    OtherRestore(Identity),
    /// The object is not a valid identity.
    Unreadable,
}

/// Reads the identity object under `prefix`.
///
/// # Errors
/// The request failed. A missing or malformed identity is not an error.
pub async fn read_identity(backend: &dyn Backend, prefix: &KeyPrefix) -> Result<Found> {
    Ok(match read_object(backend, prefix).await? {
        Some(bytes) => Identity::parse(&bytes).map_or(Found::Unreadable, Found::Identity),
        None => Found::Missing,
    })
}

/// The bytes of the identity object. One that is too long counts as empty.
async fn read_object(backend: &dyn Backend, prefix: &KeyPrefix) -> Result<Option<Bytes>> {
    let key = identity_key(backend, prefix, Operation::Get)?;
    let download = match backend.get(&key, GetOptions::default()).await {
        Ok(download) => download,
        Err(error) if error.is_not_found() => return Ok(None),
        Err(error) => return Err(error),
    };
    if download.head.size > MAX_LENGTH {
        return Ok(Some(Bytes::new()));
    }
    download.body.collect().await.map(Some)
}

/// Like [`write_identity`], but also replaces a damaged identity. The caller must have evidence that the backend is its own.
pub async fn mend_identity(backend: &dyn Backend, prefix: &KeyPrefix, identity: &Identity) -> Result<()> {
    let object = read_object(backend, prefix).await?;
    let Some(malformed) = object.filter(|bytes| Identity::parse(bytes).is_none()) else {
        return write_identity(backend, prefix, identity).await;
    };
    let text = String::from_utf8_lossy(&malformed);
    let (title, fields) = text.split_once('\n').unwrap_or_default();
    // The check covers the title, so it tells a damaged version number from a real one.
    if let Some(found) = Identity::parse(format!("{TITLE}\n{fields}").as_bytes()) {
        if let verdict @ Verdict::Foreign(_) = identity.judge(Found::Identity(found)) {
            return Err(not_ours(backend, Operation::Put, verdict));
        }
    } else if is_later_format(title) {
        let kind = ErrorKind::not_ours("a later release wrote the identity; upgrade this node");
        return Err(Error::new(kind, Operation::Put, backend.name()));
    }
    put_and_read_back(backend, prefix, identity, PutMode::Replace).await
}

fn is_later_format(title: &str) -> bool {
    let version = title.strip_prefix(TITLE.trim_end_matches(char::is_numeric));
    title != TITLE && version.is_some_and(|version| version.parse::<u32>().is_ok())
}

/// Writes the identity of a backend that has none, and reads it back. Idempotent, so that attaching can be retried.
///
/// Without conditional writes ([`CreateSupport::Unchecked`]), two clusters that attach a backend concurrently may both
/// appear to succeed until one of them rereads the identity. Every session reads the identity before it uses a backend.
///
/// # Errors
/// [`NotOurs`](ErrorKind::NotOurs) if the backend has a different identity, which is left unchanged, or any backend
/// error.
///
/// [`CreateSupport::Unchecked`]: crate::capabilities::CreateSupport::Unchecked
pub async fn write_identity(backend: &dyn Backend, prefix: &KeyPrefix, identity: &Identity) -> Result<()> {
    match identity.judge(read_identity(backend, prefix).await?) {
        Verdict::Ours => return Ok(()),
        Verdict::Missing => {}
        verdict => return Err(not_ours(backend, Operation::Put, verdict)),
    }
    put_and_read_back(backend, prefix, identity, PutMode::Create).await
}

/// Deletes incomplete identity writes left by crashed processes. Call this only if the backend has an identity, because
/// it makes any concurrent identity write fail.
///
/// # Errors
/// Any backend error.
pub async fn remove_unfinished(backend: &dyn Backend, prefix: &KeyPrefix) -> Result<()> {
    let key = identity_key(backend, prefix, Operation::List)?;
    let Ok(home) = KeyPrefix::parse(key.folder()) else {
        return Ok(());
    };
    // Before all that is unfinished under this key, and after the epochs.
    let start = Position {
        key: key.as_str().to_owned(),
        id: Some(String::new()),
    };
    let page = backend
        .list(&ListRequest::first(Listing::Incomplete, home).after(start))
        .await?;
    let unfinished = page.entries.iter().filter(|entry| entry.key == key.as_str());
    let targets: Vec<Target> = unfinished.filter_map(|entry| entry.target().ok()).collect();
    if targets.is_empty() {
        return Ok(());
    }
    backend.delete(&targets).await?.into_iter().collect()
}

/// Replaces the identity that an earlier incarnation wrote for the same backend record, and reads it back. Used during
/// a restore, and later for backends that were unreachable during it.
///
/// # Errors
/// [`NotOurs`](ErrorKind::NotOurs) if the identity is missing or foreign, in which case nothing is changed, or any
/// backend error.
pub async fn take_over(backend: &dyn Backend, prefix: &KeyPrefix, identity: &Identity) -> Result<()> {
    match identity.judge(read_identity(backend, prefix).await?) {
        Verdict::Ours => return Ok(()),
        Verdict::EarlierIncarnation(_) => {}
        verdict => return Err(not_ours(backend, Operation::Put, verdict)),
    }
    // Nothing on the backend can be read until this put succeeds.
    crate::meter::with_overdraft(put_and_read_back(backend, prefix, identity, PutMode::Replace)).await
}

/// Deletes the keyrings, the marker, leftover probe objects and finally the identity of a backend that is being removed,
/// so that its storage can be attached again.
///
/// # Errors
/// [`NotOurs`](ErrorKind::NotOurs) if the identity is missing or different, in which case nothing is changed, or any
/// backend error.
pub async fn vacate(backend: &dyn Backend, prefix: &KeyPrefix, identity: &Identity) -> Result<()> {
    match identity.judge(read_identity(backend, prefix).await?) {
        Verdict::Ours => {}
        verdict => return Err(not_ours(backend, Operation::Delete, verdict)),
    }
    let home = prefix.home();
    let identity_key = identity_key(backend, prefix, Operation::Delete)?;
    let folders = ["keyring", "probe", MARKER_FOLDER].map(|folder| format!("{home}{folder}/"));
    let is_own = |key: &BackendKey| {
        *key == identity_key || folders.iter().any(|folder| key.as_str().starts_with(folder))
    };
    let mut own = Vec::new();
    let mut request = ListRequest::first(Listing::Versions, home);
    loop {
        let page = backend.list(&request).await?;
        let targets = page.entries.iter().filter_map(|entry| entry.target().ok());
        own.extend(targets.filter(|target| is_own(&target.key)));
        let Some(next) = page.next else { break };
        request = request.after(next);
    }
    own.sort_by_key(|target| target.key == identity_key);
    for target in own {
        backend
            .delete(&[target])
            .await?
            .into_iter()
            .collect::<Result<()>>()?;
    }
    Ok(())
}

async fn put_and_read_back(
    backend: &dyn Backend,
    prefix: &KeyPrefix,
    identity: &Identity,
    mode: PutMode,
) -> Result<()> {
    let key = identity_key(backend, prefix, Operation::Put)?;
    let options = PutOptions { mode, checksum: None };
    match backend
        .put(&key, Body::from_bytes(identity.to_string().into()), options)
        .await
    {
        Ok(_) => {}
        // Whoever was faster is found by reading.
        Err(error) if matches!(error.kind(), ErrorKind::AlreadyExists) => {}
        Err(error) => return Err(error),
    }
    match identity.judge(read_identity(backend, prefix).await?) {
        Verdict::Ours => Ok(()),
        verdict => Err(not_ours(backend, Operation::Put, verdict)),
    }
}

fn identity_key(backend: &dyn Backend, prefix: &KeyPrefix, operation: Operation) -> Result<BackendKey> {
    BackendKey::identity(prefix).map_err(|cause| {
        Error::new(
            ErrorKind::invalid("the prefix is too long"),
            operation,
            backend.name(),
        )
        .with_source(cause)
    })
}

fn not_ours(backend: &dyn Backend, operation: Operation, verdict: Verdict) -> Error {
    verdict.refusal(operation, backend.name())
}

impl Identity {
    /// Compares `found` with this expected identity.
    pub fn judge(&self, found: Found) -> Verdict {
        let found = match found {
            Found::Missing => return Verdict::Missing,
            Found::Unreadable => return Verdict::Foreign(Foreign::Unreadable),
            Found::Identity(found) => found,
        };
        let counter = (found.incarnation.counter, self.incarnation.counter);
        if found == *self {
            Verdict::Ours
        } else if found.cluster != self.cluster {
            Verdict::Foreign(Foreign::OtherCluster(found))
        } else if found.backend != self.backend {
            Verdict::Foreign(Foreign::OtherBackend(found))
        } else if found.nonce != self.nonce {
            Verdict::Foreign(Foreign::OtherNonce(found))
        } else if counter.0 < counter.1 {
            Verdict::EarlierIncarnation(found)
        } else if counter.0 > counter.1 {
            Verdict::Foreign(Foreign::LaterIncarnation(found))
        } else {
            Verdict::Foreign(Foreign::OtherRestore(found))
        }
    }

    /// Parses an identity object. Accepts only the exact output of [`Display`](fmt::Display).
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        let mut lines = text.lines();
        if lines.next()? != TITLE {
            return None;
        }
        let mut field = |name: &str| lines.next()?.strip_prefix(name)?.strip_prefix(' ');
        let identity = Self {
            cluster: field("cluster")?.parse().ok()?,
            incarnation: field("incarnation")?.parse().ok()?,
            backend: BackendId(field("backend")?.parse().ok()?),
            nonce: field("nonce")?.parse().ok()?,
        };
        // One spelling: also holds the check, and that nothing follows.
        (identity.to_string() == text).then_some(identity)
    }
}

impl Verdict {
    /// Whether the identity is missing or damaged. It names no other owner then, so reads go on.
    pub fn is_lost(&self) -> bool {
        matches!(self, Self::Missing | Self::Foreign(Foreign::Unreadable))
    }

    /// The error for an operation that this verdict forbids.
    pub fn refusal(&self, operation: Operation, backend: &Arc<BackendName>) -> Error {
        Error::new(ErrorKind::not_ours(self.to_string()), operation, backend)
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            cluster,
            incarnation,
            backend,
            nonce,
        } = self;
        let lines = format!(
            "{TITLE}\ncluster {cluster}\nincarnation {incarnation}\nbackend {backend}\nnonce {nonce}\n"
        );
        let check = crc_fast::crc64_nvme(lines.as_bytes());
        writeln!(f, "{lines}check {check:016x}")
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ours => f.write_str("the identity matches"),
            Self::Missing => f.write_str("the identity object is missing"),
            Self::EarlierIncarnation(found) => {
                write!(
                    f,
                    "the identity belongs to earlier incarnation {}",
                    found.incarnation
                )
            }
            Self::Foreign(foreign) => foreign.fmt(f),
        }
    }
}

impl fmt::Display for Foreign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherCluster(found) => write!(f, "the identity belongs to cluster {}", found.cluster),
            Self::OtherBackend(found) => {
                write!(
                    f,
                    "the identity belongs to backend {} of this cluster",
                    found.backend
                )
            }
            Self::OtherNonce(found) => write!(f, "the identity has a different nonce: {}", found.nonce),
            Self::LaterIncarnation(found) => {
                write!(
                    f,
                    "the identity belongs to later incarnation {}: the cluster was restored or \
                     recovered without this node, which must not be used as it is; move its metadata \
                     aside and join it to the cluster again or, if no node of that incarnation is \
                     left, run `holdfast restore` or `holdfast rebuild`",
                    found.incarnation
                )
            }
            Self::OtherRestore(found) => {
                write!(
                    f,
                    "the identity belongs to a different restore: {}",
                    found.incarnation
                )
            }
            Self::Unreadable => f.write_str("the identity object is malformed"),
        }
    }
}

#[cfg(test)]
mod tests;
