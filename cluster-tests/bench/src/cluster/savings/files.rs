//! Counts the files of directory backends by their trailers, which `docs/reference/blob-format.md` describes.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

const SHARD_TRAILER_LEN: usize = 72;
/// Offset of k in a shard's trailer.
const DATA_OFFSET: usize = 44;
/// Offset of the shard's index in its trailer.
const INDEX_OFFSET: usize = 46;

/// The contents of a directory tree.
#[derive(Debug, Default)]
pub(super) struct StoredFiles {
    /// Whole replicas.
    pub(super) replicas: usize,
    pub(super) shards: usize,
    /// Shards that are not parity.
    pub(super) data_shards: usize,
    /// The length of all files, of any kind.
    pub(super) bytes: u64,
}

impl StoredFiles {
    pub(super) fn scan(folder: &Path) -> io::Result<Self> {
        let mut files = Self::default();
        files.add(folder)?;
        Ok(files)
    }

    fn add(&mut self, path: &Path) -> io::Result<()> {
        if !fs::metadata(path)?.is_dir() {
            return self.add_file(&File::open(path)?);
        }
        for entry in fs::read_dir(path)? {
            match self.add(&entry?.path()) {
                // The node renames and deletes files during the scan.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                result => result?,
            }
        }
        Ok(())
    }

    fn add_file(&mut self, file: &File) -> io::Result<()> {
        let length = file.metadata()?.len();
        self.bytes += length;
        let Some(offset) = length.checked_sub(SHARD_TRAILER_LEN as u64) else {
            return Ok(());
        };
        let mut tail = [0; SHARD_TRAILER_LEN];
        file.read_exact_at(&mut tail, offset)?;
        if tail.ends_with(b"HOLDFTR1") {
            self.replicas += 1;
        } else if tail.ends_with(b"HOLDSHD1") {
            self.shards += 1;
            self.data_shards += usize::from(tail[INDEX_OFFSET] < tail[DATA_OFFSET]);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classifies_golden_files() {
        let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../node/crypto/tests");
        let coded = StoredFiles::scan(&golden.join("golden-shards")).unwrap();
        assert_eq!((coded.replicas, coded.shards, coded.data_shards), (0, 12, 7));
        let whole = StoredFiles::scan(&golden.join("golden-compressed")).unwrap();
        assert_eq!((whole.replicas, whole.shards), (2, 0));
    }
}
