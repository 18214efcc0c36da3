//! Torn-tail recovery: truncates the unsynced tail of RocksDB's append-only files after a power loss, before RocksDB
//! reads them.
//!
//! A database appends to two files, the newest write-ahead log and the MANIFEST, and syncs them from time to time.
//! Synced data survives a power loss. Of later data, ext4 and XFS may keep any part: the file length is persisted
//! separately from the data, and blocks are written in no particular order. So after the last sync a file
//!
//! - may end anywhere, even within a record,
//! - may contain blocks that read as zeros or, if rewritten, as they were at the last sync,
//! - may contain complete records after such a hole.
//!
//! RocksDB tolerates only the first. For the second it either reports "checksum mismatch", as if synced data were
//! lost, or, if the zeros are at a record boundary, silently skips them and continues after the gap. So [`mend`]
//! finds the first incomplete record, checks whether a power loss explains it ([`judge()`]), and truncates the file
//! there.
//!
//! Synced data is never truncated; [`Syncs`] describes how it is identified. Anything that a power loss cannot
//! explain is reported as corruption.
//!
//! The file is synced after truncation, so that it survives a second power loss.

mod judge;
mod mark;
mod records;

use std::io;
use std::path::{Path, PathBuf};

use judge::{Verdict, judge};

pub(crate) use judge::Syncs;
pub(crate) use mark::SyncMark;

use crate::directory::files;

/// The file that names the MANIFEST in use.
const CURRENT: &str = "CURRENT";
/// The longest name of a MANIFEST, and a line end.
const CURRENT_LIMIT: u64 = 64;

/// Truncates torn, unsynced tails in the database at `path`, which must not be open. `wal` says how much of its
/// newest write-ahead log is known to be synced.
///
/// # Errors
/// A file cannot be read or written, or something is wrong with the write-ahead log that no power cut
/// explains. A MANIFEST that is damaged is left to RocksDB, which names what it misses.
pub(crate) fn mend(path: &Path, wal: Syncs) -> io::Result<()> {
    if let Some(manifest) = manifest(path)? {
        mend_file(&manifest, Syncs::EachGroup)?;
    }
    let Some(newest) = newest_wal(path)? else {
        return Ok(());
    };
    match mend_file(&newest, wal)? {
        Verdict::Whole | Verdict::Unsynced { .. } => Ok(()),
        Verdict::Damaged { at } => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!(
                "{} is damaged at byte {at}, within data that was already synced",
                newest.display()
            ),
        )),
    }
}

fn mend_file(path: &Path, syncs: Syncs) -> io::Result<Verdict> {
    let bytes = std::fs::read(path)?;
    let verdict = judge(&bytes, syncs);
    if let Verdict::Unsynced { from } = verdict {
        files::cut_file(path, from as u64)?;
        tracing::info!(
            path = %path.display(),
            bytes = bytes.len() - from,
            "truncated the unsynced tail of a file after a crash"
        );
    }
    Ok(verdict)
}

fn manifest(path: &Path) -> io::Result<Option<PathBuf>> {
    let Some(name) = files::read_file(&path.join(CURRENT), CURRENT_LIMIT)? else {
        return Ok(None);
    };
    let name = String::from_utf8_lossy(&name);
    let name = name.trim_end();
    if path.join(name).is_file() {
        return Ok(Some(path.join(name)));
    }
    // RocksDB creates a MANIFEST and renames CURRENT before it syncs the directory, so a power loss can keep only the
    // rename. It deletes the previous MANIFEST after that sync. In any other case it refuses the database itself.
    let number = |name: &str| name.strip_prefix("MANIFEST-")?.parse::<u64>().ok();
    let mut manifests = files::names(path)?;
    manifests.retain(|other| number(other).is_some());
    match &manifests[..] {
        [previous] if number(previous) < number(name) => {
            files::replace_file(path, CURRENT, format!("{previous}\n").as_bytes())?;
            tracing::info!(path = %path.display(), "rolled back an unfinished MANIFEST switch after a crash");
            Ok(Some(path.join(previous)))
        }
        _ => Ok(None),
    }
}

/// Write-ahead logs are named by ascending numbers. Only the newest has an end that is not synced: the
/// others were synced before the next one was begun.
fn newest_wal(path: &Path) -> io::Result<Option<PathBuf>> {
    let names = files::names(path)?;
    let numbered = names.into_iter().filter_map(|name| {
        let number: u64 = name.strip_suffix(".log")?.parse().ok()?;
        Some((number, name))
    });
    Ok(numbered.max().map(|(_, name)| path.join(name)))
}

#[cfg(test)]
mod tests;
