//! Walks a directory tree in key order, a page at a time.

use std::collections::VecDeque;
use std::ffi::OsStr;
use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use cap_std::fs::Dir;
use raft_time::Age as _;
use raft_types::address::FOLDER;

use super::directory::{modified_ms, tag};
use super::scan::{NOT_UTF8, RESERVED, own_data};
use super::{Entry, ListQuery, ScanPage, Skipped, own_folder, past};

/// A folder with more entries than this is cached between pages.
const LARGE_FOLDER: usize = 1000;
const CACHED_FOLDERS: usize = 16;
/// After this time a cached folder counts as left over from an abandoned walk.
const MAX_IDLE: Duration = Duration::from_secs(60);
/// The longest S3 key. It also bounds the recursion.
const MAX_PATH: usize = 1024;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Child {
    /// A folder's ends with `/`.
    name: String,
    is_utf8: bool,
}

/// The sorted entries of the large folders in which a page has ended.
///
/// A walk rereads each folder that it descends into, so it misses only files that were created after it began.
#[derive(Default)]
pub(super) struct FolderCache(Mutex<VecDeque<CachedFolder>>);

struct CachedFolder {
    path: String,
    children: Vec<Child>,
    used: Instant,
}

impl FolderCache {
    fn take(&self, path: &str) -> Option<Vec<Child>> {
        let mut folders = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        folders.retain(|folder| folder.used.age() < MAX_IDLE);
        let index = folders.iter().position(|folder| folder.path == path)?;
        folders.remove(index).map(|folder| folder.children)
    }

    fn keep(&self, path: &str, children: Vec<Child>) {
        let mut folders = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Two concurrent walks cannot tell whose entries are newer, so both read the folder again.
        if let Some(index) = folders.iter().position(|folder| folder.path == path) {
            folders.remove(index);
            return;
        }
        folders.truncate(CACHED_FOLDERS - 1);
        folders.push_front(CachedFolder {
            path: path.to_owned(),
            children,
            used: raft_time::monotonic(),
        });
    }
}

impl std::fmt::Debug for FolderCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FolderCache").finish_non_exhaustive()
    }
}

/// The next page. Skipped entries count towards the limit, and the cursor is the `after` of the next page.
pub(super) fn page(root: &Dir, query: ListQuery, cache: &FolderCache) -> io::Result<ScanPage> {
    let mut walk = Walk {
        query,
        cache,
        page: ScanPage::new(Vec::new(), None),
    };
    walk.folder(root, "")?;
    if walk.is_full() {
        walk.page.next = Some(walk.query.after);
    }
    Ok(walk.page)
}

struct Walk<'a> {
    /// Its `after` advances.
    query: ListQuery,
    cache: &'a FolderCache,
    page: ScanPage,
}

impl Walk<'_> {
    fn is_full(&self) -> bool {
        self.page.entries.len() + self.page.skipped.len() >= self.query.limit.max(1)
    }

    /// Fails only if this folder itself cannot be read.
    fn folder(&mut self, dir: &Dir, path: &str) -> io::Result<()> {
        let after = self.query.after.strip_prefix(path).unwrap_or_default();
        let is_resumed = !after.is_empty() && self.query.after > self.query.prefix;
        let children = match self.cache.take(path).filter(|_| is_resumed) {
            Some(cached) => cached,
            None => read_sorted(dir)?,
        };
        // The last child up to `after` may be the folder that contains it.
        let visited = children.partition_point(|child| child.name.as_str() <= after);
        for child in &children[visited.saturating_sub(1)..] {
            if self.is_full() {
                break;
            }
            let key = format!("{path}{}", child.name);
            if !self.is_wanted(&key) {
                continue;
            }
            match self.visit(dir, child, &key) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    self.skip(
                        &key,
                        &format!("it cannot be read: {error}; check its permissions and the disk"),
                    );
                }
                // An entry that was deleted meanwhile is no longer part of the store.
                _ => {}
            }
        }
        if self.is_full() && children.len() > LARGE_FOLDER {
            self.cache.keep(path, children);
        }
        Ok(())
    }

    fn is_wanted(&self, key: &str) -> bool {
        let ListQuery { prefix, after, .. } = &self.query;
        let is_unfinished = key.ends_with('/') && after.starts_with(key) && *after != past(key);
        let leads_to_prefix = prefix
            .strip_prefix(key.trim_end_matches('/'))
            .is_some_and(|rest| rest.starts_with('/'));
        (key > after.as_str() || is_unfinished)
            && (key.starts_with(prefix.as_str()) || leads_to_prefix)
            && own_data(key).is_none()
    }

    fn visit(&mut self, dir: &Dir, child: &Child, key: &str) -> io::Result<()> {
        let name = child.name.trim_end_matches('/');
        if !child.is_utf8 {
            self.skip(key, NOT_UTF8);
        } else if !key.ends_with('/') {
            self.file(dir, name, key)?;
        } else if key == "lost+found/" {
            // Most file systems have this folder, and only root can read it.
            if dir.read_dir(name).is_ok_and(|mut files| files.next().is_some()) {
                self.skip(key, "it holds files that fsck has recovered; move or delete them");
            }
        } else if key.len() > MAX_PATH {
            self.skip(key, "its path exceeds 1,024 bytes; shorten it");
        } else {
            self.folder(&dir.open_dir(name)?, key)?;
        }
        Ok(())
    }

    fn file(&mut self, dir: &Dir, name: &str, key: &str) -> io::Result<()> {
        let file = dir.symlink_metadata(name)?;
        if file.is_symlink() {
            self.skip(
                key,
                "it is a symbolic link; replace it with its target, or remove it",
            );
        } else if !file.is_file() {
            self.skip(key, "it is not a regular file; move it out of the directory");
        } else if name == FOLDER || own_folder(key).is_some() {
            self.skip(key, RESERVED);
        } else if let Some(rest) = key.strip_prefix(self.query.prefix.as_str()) {
            // One key stands for its common prefix.
            let delimiter = self.query.delimiter.as_str();
            let rolled_up = rest.split_once(delimiter).filter(|_| !delimiter.is_empty());
            self.query.after = match rolled_up {
                Some((_, below)) => past(&key[..key.len() - below.len()]),
                None => key.to_owned(),
            };
            self.page.entries.push(Entry {
                key: key.to_owned(),
                size: file.len(),
                tag: Some(tag(&file)),
                modified_ms: modified_ms(&file),
            });
        }
        Ok(())
    }

    fn skip(&mut self, key: &str, reason: &str) {
        self.query.after = if key.ends_with('/') {
            past(key)
        } else {
            key.to_owned()
        };
        self.page.skipped.push(Skipped::new(key, reason));
    }
}

fn read_sorted(dir: &Dir) -> io::Result<Vec<Child>> {
    let mut children = Vec::new();
    for entry in dir.entries()? {
        let entry = entry?;
        let raw = entry.file_name();
        let kind = entry.file_type()?;
        let mut name = printable(&raw);
        // Some file systems list no types.
        if kind.is_dir() || (!kind.is_file() && dir.symlink_metadata(&raw).is_ok_and(|found| found.is_dir()))
        {
            name.push('/');
        }
        children.push(Child {
            name,
            is_utf8: raw.to_str().is_some(),
        });
    }
    children.sort_unstable();
    Ok(children)
}

/// Writes invalid bytes in hex after a U+FFFD, so that different names stay different.
fn printable(name: &OsStr) -> String {
    let mut text = String::with_capacity(name.len());
    for chunk in name.as_encoded_bytes().utf8_chunks() {
        text.push_str(chunk.valid());
        if !chunk.invalid().is_empty() {
            text.push(char::REPLACEMENT_CHARACTER);
            text.push_str(&hex::encode(chunk.invalid()));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::ffi::OsStrExt;

    use super::*;
    use crate::plain::{Directory, PlainStore, ScanQuery};

    /// The keys of the objects and of the skipped entries.
    async fn scan(store: &Directory, mut query: ScanQuery) -> (Vec<String>, Vec<String>) {
        let mut keys = Vec::new();
        let mut skipped = Vec::new();
        loop {
            let page = store.scan(&query).await.unwrap();
            keys.extend(page.entries.into_iter().map(|entry| entry.key));
            skipped.extend(page.skipped.into_iter().map(|entry| entry.key));
            match page.next {
                Some(next) => query.cursor = next,
                None => return (keys, skipped),
            }
        }
    }

    #[tokio::test]
    async fn scan_accounts_for_every_entry() {
        let root = tempfile::tempdir().unwrap();
        let names: [&[u8]; 8] = [
            b".holdfast/identity",
            b".holdfast/metadata/z",
            b"a/.holdfast/notes",
            b"a/b",
            b"c\xe8",
            b"c\xe9/d",
            b"lost+found/1",
            b"z",
        ];
        for name in names {
            let path = root.path().join(OsStr::from_bytes(name));
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        std::os::unix::fs::symlink("a", root.path().join("link")).unwrap();
        let store = Directory::new("d".parse().unwrap(), root.path().into());
        for limit in [1, 2, 1000] {
            let (keys, skipped) = scan(&store, ScanQuery::new("", "", limit)).await;
            assert_eq!(keys, ["a/b", "z"]);
            assert_eq!(
                skipped,
                [
                    "a/.holdfast/notes",
                    "c\u{fffd}e8",
                    "c\u{fffd}e9/",
                    "link",
                    "lost+found/"
                ]
            );
        }
        assert_eq!(scan(&store, ScanQuery::new("link/", "", 1)).await.1, ["link"]);
    }

    #[tokio::test]
    async fn large_folder_is_read_once_per_scan() {
        let root = tempfile::tempdir().unwrap();
        for number in 0..=LARGE_FOLDER {
            fs::write(root.path().join(number.to_string()), "").unwrap();
        }
        let store = Directory::new("d".parse().unwrap(), root.path().into());
        let start = ScanQuery::new("", "", 100);
        store.scan(&start).await.unwrap();
        fs::write(root.path().join("before"), "").unwrap();
        let cursor = store.scan(&start).await.unwrap().next.unwrap();
        fs::write(root.path().join("during"), "").unwrap();
        let (rest, _) = scan(&store, ScanQuery::new("", cursor, 100)).await;
        assert_eq!(rest.len(), LARGE_FOLDER + 2 - 100);
        assert_eq!(rest.last().unwrap(), "before");
    }
}
