//! A small file that records how far the log has been written. Without it, a log whose last files are missing would
//! look complete.

use futures_util::future::join_all;
use node_backend::{Backend, KeyPrefix};
use node_common::chain;
use node_crypto::Crc64Nvme;

use super::archive::{self, Name};
use super::position::Position;
use super::shipper::Shipper;

/// The encoded length in bytes.
const LENGTH: u64 = 49;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head {
    pub(super) incarnation: u32,
    /// The index after the last entry that was backed up.
    pub(super) next: u64,
}

impl Head {
    /// `None` if the backend has no intact one.
    pub(super) async fn read(backend: &dyn Backend, folder: &KeyPrefix) -> Option<Self> {
        let bytes = archive::read(backend, folder, &Name::HEAD, LENGTH).await.ok()?;
        let mut words = str::from_utf8(&bytes).ok()?.split(' ');
        let head = Self {
            incarnation: words.next()?.parse().ok()?,
            next: words.next()?.parse().ok()?,
        };
        (head.encode() == bytes).then_some(head)
    }

    fn encode(self) -> String {
        let text = format!("{:010} {:020}", self.incarnation, self.next);
        format!("{text} {:016x}\n", Crc64Nvme::of(text.as_bytes()))
    }
}

impl Shipper {
    /// Updates the head beside the newest files. Billed backends get it only with each survey and at shutdown.
    pub(super) async fn write_head(&self, position: &Position, includes_billed: bool) {
        let head = Head {
            incarnation: position.incarnation,
            next: position.next,
        };
        let targets = self.targets().unwrap_or_default().into_iter();
        let writes = targets
            .filter(|target| {
                position.holders.contains(&target.id.0) && (includes_billed || self.is_free(target))
            })
            .map(|target| self.put_copy(target, Name::HEAD, head.encode().into()));
        for error in join_all(writes).await.into_iter().filter_map(Result::err) {
            tracing::warn!(
                error = chain(&*error),
                "cannot record the end of the backed-up log"
            );
        }
    }
}
