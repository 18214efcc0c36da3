//! On-disk sorted scratch storage, so that a rebuild can sort more than fits in memory and resume after interruption.

use std::path::{Path, PathBuf};

use rocksdb::{DB, DBCompressionType, Direction, IteratorMode, LogLevel, Options, WriteBatch};

use crate::directory::{SCRATCH, files};
use crate::error::Error;

/// Rows in memory before they are sorted into a file; two such buffers at most.
const MEMTABLE_BYTES: usize = 32 << 20;
/// Files that are open, each with its index in memory.
const OPEN_FILES: i32 = 128;

/// A key without its table, and the value.
pub type ScratchRow = (Vec<u8>, Box<[u8]>);

/// Numbered tables of ordered rows. Nothing is synced: they outlive the process, and a machine that loses power
/// may lose any of them. All calls block on the disk.
pub struct Scratch {
    db: DB,
    path: PathBuf,
}

impl Scratch {
    /// Opens what an earlier rebuild has left, or begins anew where that cannot be opened.
    pub(super) fn open(data: &Path) -> Result<Self, Error> {
        let path = data.join(SCRATCH);
        let mut options = Options::default();
        options.create_if_missing(true);
        options.set_write_buffer_size(MEMTABLE_BYTES);
        options.set_max_open_files(OPEN_FILES);
        options.set_compression_type(DBCompressionType::Lz4);
        options.set_log_level(LogLevel::Warn);
        if let Ok(db) = DB::open(&options, &path) {
            return Ok(Self { db, path });
        }
        files::remove_directory(&path).map_err(Error::io("remove", &path))?;
        let db = DB::open(&options, &path).map_err(failed(&path))?;
        Ok(Self { db, path })
    }

    /// The value of a key.
    ///
    /// # Errors
    /// The disk fails.
    pub fn get(&self, table: u8, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.db.get(whole_key(table, key)).map_err(failed(&self.path))
    }

    /// Writes a row.
    ///
    /// # Errors
    /// The disk fails or is full.
    pub fn put(&self, table: u8, key: &[u8], value: &[u8]) -> Result<(), Error> {
        self.db
            .put(whole_key(table, key), value)
            .map_err(failed(&self.path))
    }

    /// Writes rows without values, all in one system call.
    ///
    /// # Errors
    /// The disk fails or is full.
    pub fn put_keys(&self, table: u8, keys: &[Vec<u8>]) -> Result<(), Error> {
        let mut batch = WriteBatch::default();
        for key in keys {
            batch.put(whole_key(table, key), b"");
        }
        self.db.write(batch).map_err(failed(&self.path))
    }

    /// Removes all rows of a table.
    ///
    /// # Errors
    /// The disk fails or is full.
    pub fn clear(&self, table: u8) -> Result<(), Error> {
        self.rows(table, &[]).try_for_each(|row| {
            self.db
                .delete(whole_key(table, &row?.0))
                .map_err(failed(&self.path))
        })
    }

    /// The rows whose keys begin with `prefix`, in the order of their keys, as they are now.
    pub fn rows<'a>(
        &'a self,
        table: u8,
        prefix: &[u8],
    ) -> impl Iterator<Item = Result<ScratchRow, Error>> + use<'a> {
        let prefix = whole_key(table, prefix);
        let rows = self.db.iterator(IteratorMode::From(&prefix, Direction::Forward));
        rows.map_while(move |row| match row {
            Ok((key, value)) => key.starts_with(&prefix).then(|| Ok((key[1..].to_vec(), value))),
            Err(error) => Some(Err(failed(&self.path)(error))),
        })
    }
}

impl std::fmt::Debug for Scratch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Scratch")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

fn whole_key(table: u8, key: &[u8]) -> Vec<u8> {
    [&[table][..], key].concat()
}

fn failed(path: &Path) -> impl FnOnce(rocksdb::Error) -> Error {
    move |error| Error::Database {
        path: path.to_owned(),
        message: error.into_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_of_keys_outlives_the_process() {
        let folder = tempfile::tempdir().unwrap();
        let scratch = Scratch::open(folder.path()).unwrap();
        scratch.put_keys(1, &[]).unwrap();
        scratch.put_keys(1, &[b"b".to_vec(), b"a".to_vec()]).unwrap();
        drop(scratch);
        let scratch = Scratch::open(folder.path()).unwrap();
        let keys = Vec::from_iter(scratch.rows(1, &[]).map(|row| row.unwrap().0));
        assert_eq!(keys, [b"a".to_vec(), b"b".to_vec()]);
    }
}
