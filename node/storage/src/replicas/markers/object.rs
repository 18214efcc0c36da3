//! The marker object, `<prefix>/.holdfast/marker/current`.
//!
//! ```text
//! holdfast backend marker 1
//! nonce 09be…
//! incarnation 00000001d2a3…
//! counter 41
//! random 7216540912233018837
//! index 90312
//! check 5a0b…
//! ```
//! `check` is the CRC-64/NVME of the preceding lines.

use node_backend::identity::MARKER_FOLDER;
use node_backend::{BackendKey, Identity, KeyError, KeyPrefix};
use node_crypto::Crc64Nvme;
use prost::Message;

/// A larger object is not read. A valid one has about 200 bytes.
pub(super) const MAX_LENGTH: u64 = 4_096;

/// Where the marker is on a backend with this prefix.
pub(super) fn key(prefix: &KeyPrefix) -> Result<BackendKey, KeyError> {
    BackendKey::system(prefix, &format!("{MARKER_FOLDER}/current"))
}

/// The value of a marker.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(super) struct Stamp {
    #[prost(uint64, tag = "1")]
    pub(super) counter: u64,
    /// Tells apart two histories that have reached the same counter.
    #[prost(fixed64, tag = "2")]
    pub(super) random: u64,
    /// The log index that the writer had applied.
    #[prost(uint64, tag = "3")]
    pub(super) index: u64,
}

impl Stamp {
    /// A value that is foreign to every history.
    pub(super) fn blocking(conflict_id: u64) -> Self {
        Self {
            counter: u64::MAX,
            random: conflict_id,
            index: u64::MAX,
        }
    }

    pub(super) fn is_blocking(self) -> bool {
        self.counter == u64::MAX
    }

    /// Whether a history whose latest value is `committed` cannot have written this one.
    pub(super) fn is_foreign_to(self, committed: Self) -> bool {
        self.counter >= committed.counter && self != committed
    }

    pub(super) fn to_text(self, owner: &Identity) -> String {
        let lines = format!(
            "holdfast backend marker 1\nnonce {}\nincarnation {}\ncounter {}\nrandom {}\nindex {}\n",
            owner.nonce, owner.incarnation, self.counter, self.random, self.index
        );
        format!("{lines}check {:016x}\n", Crc64Nvme::of(lines.as_bytes()))
    }

    /// `None` if the object is damaged, or was written for another identity.
    pub(super) fn parse(bytes: &[u8], owner: &Identity) -> Option<Self> {
        let text = str::from_utf8(bytes).ok()?;
        let field = |name: &str| {
            text.lines()
                .find_map(|line| line.strip_prefix(name)?.parse().ok())
        };
        let stamp = Self {
            counter: field("counter ")?,
            random: field("random ")?,
            index: field("index ")?,
        };
        (stamp.to_text(owner) == text).then_some(stamp)
    }
}
