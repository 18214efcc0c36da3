//! The names of keyring objects (ADR 5).

use std::fmt;

use node_backend::KeyPrefix;
use node_crypto::keys::KeyringContents;

/// `<incarnation>-<revision>` for a full keyring, followed by `-<since>` for a delta. Fixed widths make names sort by age.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyringName {
    /// The incarnation that wrote it.
    pub incarnation: u64,
    /// The revision of the keys.
    pub revision: u64,
    /// Set for a delta, which holds only the buckets that changed after this revision.
    pub since: Option<u64>,
}

impl KeyringName {
    pub(super) fn of(contents: &KeyringContents, since: Option<u64>) -> Self {
        Self {
            incarnation: contents.incarnation,
            revision: contents.revision,
            since,
        }
    }

    /// `None` unless `key` names a keyring object in `folder`.
    pub fn parse(folder: &KeyPrefix, key: &str) -> Option<Self> {
        let mut parts = key.strip_prefix(folder.as_str())?.splitn(3, '-');
        Some(Self {
            incarnation: hex(parts.next()?, 8)?,
            revision: hex(parts.next()?, 16)?,
            since: match parts.next() {
                Some(since) => Some(hex(since, 16)?),
                None => None,
            },
        })
    }

    /// Whether this is a delta that can be applied to the full keyring `base`.
    pub fn extends(self, base: Self) -> bool {
        let covers = |since: u64| (since..=self.revision).contains(&base.revision);
        base.since.is_none() && base.incarnation == self.incarnation && self.since.is_some_and(covers)
    }
}

fn hex(text: &str, digits: usize) -> Option<u64> {
    let is_valid = text.len() == digits && text.bytes().all(|digit| digit.is_ascii_hexdigit());
    u64::from_str_radix(text, 16).ok().filter(|_| is_valid)
}

impl fmt::Display for KeyringName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}-{:016x}", self.incarnation, self.revision)?;
        self.since.map_or(Ok(()), |since| write!(f, "-{since:016x}"))
    }
}
