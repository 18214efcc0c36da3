//! Keeps the stored bytes of a read, for repair.

use bytes::Bytes;

/// The bytes that the sources have sent, as they are stored.
#[derive(Debug)]
pub(super) struct Recording {
    /// `None` until the recording is enabled.
    bytes: Option<Vec<u8>>,
    /// The stored offset of the first byte.
    start: u64,
}

impl Recording {
    /// A disabled recording for a read that begins at the stored offset `start`.
    pub(super) fn new(start: u64) -> Self {
        Self { bytes: None, start }
    }

    /// Does nothing if the recording is already enabled.
    pub(super) fn enable(&mut self) {
        self.bytes.get_or_insert_default();
    }

    pub(super) fn append(&mut self, received: &[u8]) {
        if let Some(bytes) = &mut self.bytes {
            bytes.extend_from_slice(received);
        }
    }

    /// Drops the bytes from the stored offset `end` on.
    pub(super) fn truncate_at(&mut self, end: u64) {
        if let Some(bytes) = &mut self.bytes {
            bytes.truncate((end - self.start) as usize);
        }
    }

    /// Removes and returns the bytes before the stored offset `end`, if there are any.
    pub(super) fn take_before(&mut self, end: u64) -> Option<Bytes> {
        let bytes = self.bytes.as_mut()?;
        let length = end.saturating_sub(self.start) as usize;
        if length == 0 {
            return None;
        }
        self.start = end;
        Some(bytes.drain(..length).collect())
    }
}
