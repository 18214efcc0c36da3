//! A directory whose files are objects. Metadata is kept as JSON under `.holdfast/metadata/`, at the same path.
//!
//! All access goes through a directory capability, so neither a key nor a symbolic link leads out of the root.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use cap_std::fs::{Dir, File, Metadata, MetadataExt, OpenOptions};
use futures_util::stream;
use md5::{Digest, Md5};
use raft_time::host::Access;
use raft_types::BackendName;
use raft_types::address::{FOLDER, IDENTITY_KEY};
use serde::{Deserialize, Serialize};

use super::walk::{self, FolderCache};
use super::{Head, ListQuery, Location, Page, PlainStore, ScanPage, ScanQuery};
use crate::download::{ByteRange, ReadBody};
use crate::error::{Error, ErrorKind, Operation, Result};
use crate::identity::{Found, Identity};
use crate::key::BackendKey;
use crate::port::Reply;

const METADATA: &str = ".holdfast/metadata";
const TEMPORARY: &str = ".holdfast/tmp";
const PIECE: u64 = 256 << 10;
const LARGEST_SIDECAR: u64 = 64 << 10;

/// A directory as a [`PlainStore`]. Only regular files with UTF-8 names are objects.
#[derive(Clone, Debug)]
pub struct Directory {
    name: Arc<BackendName>,
    root: Arc<Path>,
    folders: Arc<FolderCache>,
}

#[derive(Default, Serialize, Deserialize)]
struct Sidecar {
    /// The file's size and time. The rest applies only while they match.
    file: String,
    etag: Option<String>,
    headers: BTreeMap<String, String>,
    metadata: BTreeMap<String, String>,
}

/// A file that is being written, and is deleted unless it was renamed.
struct Temporary {
    root: Dir,
    path: String,
    file: std::fs::File,
    written: Md5,
}

impl Drop for Temporary {
    fn drop(&mut self) {
        let _ = self.root.remove_file(&self.path);
    }
}

impl Directory {
    /// Does not touch the directory yet.
    pub fn new(name: BackendName, root: PathBuf) -> Self {
        Self {
            name: Arc::new(name),
            root: root.into(),
            folders: Arc::default(),
        }
    }

    async fn walk(&self, query: ListQuery) -> Result<ScanPage> {
        let folders = Arc::clone(&self.folders);
        self.in_root(Operation::List, move |root| walk::page(&root, query, &folders))
            .await
    }

    /// Opens the root anew, so that a disk that is mounted later is found.
    async fn in_root<T: Send + 'static>(
        &self,
        operation: Operation,
        work: impl FnOnce(Dir) -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let root = Arc::clone(&self.root);
        self.blocking(operation, move || {
            let opened = Dir::open_ambient_dir(&root, cap_std::ambient_authority());
            work(
                opened
                    .map_err(|error| io::Error::other(format!("cannot open {}: {error}", root.display())))?,
            )
        })
        .await
    }

    async fn blocking<T: Send + 'static>(
        &self,
        operation: Operation,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        use io::ErrorKind as Io;
        let done = raft_time::spawn_blocking(work)
            .await
            .unwrap_or_else(|panic| Err(io::Error::other(panic)));
        done.map_err(|error| {
            let kind = match (operation, error.kind()) {
                (
                    Operation::Put,
                    Io::AlreadyExists | Io::NotADirectory | Io::IsADirectory | Io::DirectoryNotEmpty,
                ) => ErrorKind::invalid("a file and a directory would have the same name"),
                (Operation::Put, Io::InvalidFilename | Io::InvalidInput) => {
                    ErrorKind::invalid("the key is not a valid file path")
                }
                (_, Io::NotFound | Io::NotADirectory | Io::InvalidFilename | Io::InvalidInput) => {
                    ErrorKind::NotFound
                }
                (_, Io::StorageFull | Io::QuotaExceeded) => ErrorKind::Full,
                (_, Io::PermissionDenied | Io::ReadOnlyFilesystem) => ErrorKind::Denied,
                _ => ErrorKind::Unavailable,
            };
            Error::new(kind, operation, &self.name).with_source(error)
        })
    }
}

impl PlainStore for Directory {
    fn list<'a>(&'a self, query: &'a ListQuery) -> Reply<'a, Page> {
        Box::pin(async move {
            let ScanPage { entries, next, .. } = self.walk(query.clone()).await?;
            Ok(Page { entries, next })
        })
    }

    fn scan<'a>(&'a self, query: &'a ScanQuery) -> Reply<'a, ScanPage> {
        Box::pin(self.walk(ListQuery {
            prefix: query.prefix.clone(),
            delimiter: String::new(),
            after: query.cursor.clone(),
            limit: query.limit,
        }))
    }

    fn location<'a>(&'a self, prefix: &'a str) -> Reply<'a, Option<Location>> {
        let root = Arc::clone(&self.root);
        let prefix = prefix.to_owned();
        Box::pin(self.blocking(Operation::Open, move || {
            // A disk that is not mounted still has its configured path.
            let path = root.canonicalize().or_else(|_| std::path::absolute(&root))?;
            Ok(Some(Location::new(
                &format!("file://localhost{}", path.display()),
                &prefix,
            )))
        }))
    }

    fn identity_at_path(&self) -> Reply<'_, Option<Found>> {
        Box::pin(self.in_root(Operation::Get, |root| {
            let file = match root.open(IDENTITY_KEY) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Some(Found::Missing)),
                opened => opened?,
            };
            let mut text = Vec::new();
            file.take(LARGEST_SIDECAR).read_to_end(&mut text)?;
            Ok(Some(
                Identity::parse(&text).map_or(Found::Unreadable, Found::Identity),
            ))
        }))
    }

    fn is_below_empty_folder<'a>(&'a self, key: &'a str) -> Reply<'a, bool> {
        use io::ErrorKind::{NotADirectory, NotFound};
        let key = key.to_owned();
        Box::pin(self.in_root(Operation::List, move |root| {
            for (end, _) in key.rmatch_indices('/') {
                match root.read_dir(&key[..end]) {
                    Ok(mut entries) => return Ok(entries.next().transpose()?.is_none()),
                    Err(error) if matches!(error.kind(), NotFound | NotADirectory) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(false)
        }))
    }

    fn head<'a>(&'a self, key: &'a str) -> Reply<'a, Head> {
        let key = key.to_owned();
        Box::pin(self.in_root(Operation::Head, move |root| {
            let file = regular_file(&root, &key)?;
            let sidecar = root.open(Path::new(METADATA).join(&key)).ok();
            let sidecar = sidecar.and_then(|json| {
                serde_json::from_reader(io::BufReader::new(json.take(LARGEST_SIDECAR))).ok()
            });
            let Sidecar {
                etag,
                headers,
                metadata,
                ..
            } = sidecar
                .filter(|sidecar: &Sidecar| sidecar.file == tag(&file))
                .unwrap_or_default();
            Ok(Head {
                size: file.len(),
                tag: tag(&file),
                etag,
                modified_ms: modified_ms(&file),
                headers,
                metadata,
            })
        }))
    }

    fn get<'a>(&'a self, key: &'a str, tag: &'a str, range: ByteRange) -> Reply<'a, ReadBody> {
        let key = key.to_owned();
        let expected = tag.to_owned();
        Box::pin(async move {
            let open = move |root: Dir| {
                regular_file(&root, &key)?;
                let mut file = root.open(&key)?;
                file.seek(SeekFrom::Start(range.offset()))?;
                check_tag(&file, &expected)?;
                Ok((file.take(range.length()), expected))
            };
            let opened = self.in_root(Operation::Get, open).await?;
            let pieces = stream::try_unfold(
                (self.clone(), opened),
                |(this, (mut file, expected))| async move {
                    let read = move || {
                        let mut piece = Vec::with_capacity(PIECE.min(file.limit()) as usize);
                        file.by_ref().take(PIECE).read_to_end(&mut piece)?;
                        // A file can be changed in place while it is read.
                        check_tag(file.get_ref(), &expected)?;
                        Ok((Bytes::from(piece), (file, expected)))
                    };
                    let (piece, opened) = this.blocking(Operation::Get, read).await?;
                    Ok((!piece.is_empty()).then_some((piece, (this, opened))))
                },
            );
            Ok(ReadBody::from_stream(
                range.length(),
                Box::pin(pieces),
                &self.name,
                &BackendKey::anonymous(),
            ))
        })
    }

    fn put<'a>(&'a self, key: &'a str, head: &'a Head, mut body: ReadBody) -> Reply<'a, ()> {
        let key = key.to_owned();
        let head = head.clone();
        Box::pin(async move {
            if let Some(folder) = key
                .strip_suffix('/')
                .filter(|_| head.size == 0)
                .map(str::to_owned)
            {
                return self
                    .in_root(Operation::Put, move |root| root.create_dir_all(checked(&folder)?))
                    .await;
            }
            let path = key.clone();
            let mut file = self
                .in_root(Operation::Put, move |root| {
                    checked(&path).and_then(|_| Temporary::new(root))
                })
                .await?;
            while let Some(piece) = body.next().await.transpose()? {
                file = self
                    .blocking(Operation::Put, move || file.write(&piece).map(|()| file))
                    .await?;
            }
            self.blocking(Operation::Put, move || {
                file.file
                    .set_modified(UNIX_EPOCH + Duration::from_millis(head.modified_ms))?;
                file.verify()?;
                file.rename(Path::new(&key))?;
                let Head {
                    etag,
                    headers,
                    metadata,
                    ..
                } = head;
                let sidecar = Sidecar {
                    file: tag(&file.root.metadata(&key)?),
                    etag,
                    headers,
                    metadata,
                };
                let mut json = Temporary::new(file.root.try_clone()?)?;
                json.write(&serde_json::to_vec_pretty(&sidecar)?)?;
                json.rename(&Path::new(METADATA).join(&key))
            })
            .await
        })
    }

    fn delete<'a>(&'a self, key: &'a str, expected: &'a str) -> Reply<'a, ()> {
        let key = key.to_owned();
        let expected = expected.to_owned();
        Box::pin(self.in_root(Operation::Delete, move |root| {
            if tag(&regular_file(&root, &key)?) != expected {
                return Err(io::Error::new(io::ErrorKind::NotFound, "the file has changed"));
            }
            root.remove_file(&key)?;
            // Only an exported file has a sidecar, and one that is left over is ignored.
            let _ = root.remove_file(Path::new(METADATA).join(&key));
            Ok(())
        }))
    }

    fn flush(&self) -> Reply<'_, ()> {
        Box::pin(self.in_root(Operation::Put, |root| Ok(rustix::fs::syncfs(root.open(".")?)?)))
    }

    fn is_local(&self) -> bool {
        true
    }
}

impl Temporary {
    fn new(root: Dir) -> io::Result<Self> {
        root.create_dir_all(TEMPORARY)
            .map_err(|error| io::Error::other(format!("cannot create {TEMPORARY}: {error}")))?;
        let path = format!(
            "{TEMPORARY}/{:016x}",
            getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?
        );
        let file = root
            .open_with(&path, OpenOptions::new().read(true).write(true).create_new(true))?
            .into_std();
        Ok(Self {
            root,
            path,
            file,
            written: Md5::new(),
        })
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.written.update(bytes);
        crate::host::access(&self.file, Access::Write(bytes.len() as u64))?;
        self.file.write_all(bytes)?;
        Ok(crate::host::access(&self.file, Access::Written)?)
    }

    /// Syncs the file and reads it back.
    fn verify(&mut self) -> io::Result<()> {
        self.file.sync_all()?;
        self.file.rewind()?;
        let mut read = Md5::new();
        let mut piece = Vec::new();
        while (&self.file).take(PIECE).read_to_end(&mut piece)? > 0 {
            read.update(&piece);
            piece.clear();
        }
        if read.finalize() != self.written.clone().finalize() {
            return Err(io::Error::other("the file differs from what was written"));
        }
        Ok(())
    }

    fn rename(&self, to: &Path) -> io::Result<()> {
        if let Some(parent) = to.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            self.root.create_dir_all(parent)?;
        }
        self.root.rename(&self.path, &self.root, to)
    }
}

/// Rejects a key that would share its file with another key, or with the metadata.
fn checked(key: &str) -> io::Result<&str> {
    if key
        .split('/')
        .any(|segment| matches!(segment, "" | "." | ".." | FOLDER) || segment.contains('\0'))
    {
        return Err(io::Error::new(
            io::ErrorKind::InvalidFilename,
            "it has an empty, `.`, `..` or `.holdfast` segment",
        ));
    }
    Ok(key)
}

fn regular_file(root: &Dir, key: &str) -> io::Result<Metadata> {
    Some(root.symlink_metadata(checked(key)?)?)
        .filter(Metadata::is_file)
        .ok_or(io::ErrorKind::NotFound.into())
}

pub(super) fn modified_ms(file: &Metadata) -> u64 {
    u64::try_from(
        file.mtime()
            .saturating_mul(1000)
            .saturating_add(file.mtime_nsec() / 1_000_000),
    )
    .unwrap_or(0)
}

pub(super) fn tag(file: &Metadata) -> String {
    format!("{}@{}.{:09}", file.len(), file.mtime(), file.mtime_nsec())
}

fn check_tag(file: &File, expected: &str) -> io::Result<()> {
    if tag(&file.metadata()?) != expected {
        return Err(io::Error::new(io::ErrorKind::NotFound, "the file has changed"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn put(store: &Directory, key: &str) -> Result<()> {
        let head = Head {
            size: 4,
            modified_ms: 1500,
            metadata: [("a".into(), "b".into())].into(),
            ..Head::default()
        };
        store.put(key, &head, ReadBody::from_bytes("text".into())).await
    }

    #[tokio::test]
    async fn files_are_listed_in_key_order_and_read_with_their_metadata() {
        let root = tempfile::tempdir().unwrap();
        let store = Directory::new("d".parse().unwrap(), root.path().into());
        let keys = ["a-b", "a/b/c", "a/c", "a0", "b"];
        for key in keys {
            put(&store, key).await.unwrap();
        }
        for (delimiter, expected) in [("", &keys[..]), ("/", &["a-b", "a/b/c", "a0", "b"])] {
            let mut next = Some(String::new());
            let mut listed = Vec::new();
            while let Some(after) = next {
                let page = store
                    .list(&ListQuery {
                        after,
                        delimiter: delimiter.into(),
                        limit: 2,
                        ..Default::default()
                    })
                    .await
                    .unwrap();
                listed.extend(page.entries.into_iter().map(|entry| entry.key));
                next = page.next;
            }
            assert_eq!(listed, expected);
        }
        let head = store.head("a/c").await.unwrap();
        let range = ByteRange::new(1, 2).unwrap();
        assert_eq!((head.modified_ms, head.metadata["a"].as_str()), (1500, "b"));
        assert_eq!(
            store
                .get("a/c", &head.tag, range)
                .await
                .unwrap()
                .collect()
                .await
                .unwrap(),
            "ex"
        );
        std::fs::write(root.path().join("a/c"), "else").unwrap();
        assert!(
            store
                .get("a/c", &head.tag, range)
                .await
                .unwrap_err()
                .is_not_found()
        );
        assert!(store.head("a/c").await.unwrap().metadata.is_empty());
    }

    #[tokio::test]
    async fn delete_spares_a_changed_file() {
        let root = tempfile::tempdir().unwrap();
        let store = Directory::new("d".parse().unwrap(), root.path().into());
        put(&store, "k").await.unwrap();
        assert!(store.delete("k", "other").await.unwrap_err().is_not_found());
        let head = store.head("k").await.unwrap();
        store.delete("k", &head.tag).await.unwrap();
        assert!(!root.path().join("k").exists());
    }

    #[tokio::test]
    async fn locations_see_through_links() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("a")).unwrap();
        std::os::unix::fs::symlink("a", root.path().join("link")).unwrap();
        let outer = Directory::new("outer".parse().unwrap(), root.path().into());
        let inner = Directory::new("inner".parse().unwrap(), root.path().join("link"));
        let linked = inner.location("").await.unwrap().unwrap();
        for (prefix, overlaps) in [("", true), ("a/b", true), ("ab", false)] {
            let location = outer.location(prefix).await.unwrap().unwrap();
            assert_eq!(location.overlaps(&linked), overlaps, "{prefix}");
        }
    }

    #[tokio::test]
    async fn no_key_leads_out_of_the_root() {
        let outside = tempfile::tempdir().unwrap();
        let root = outside.path().join("root");
        std::fs::create_dir(&root).unwrap();
        std::os::unix::fs::symlink(outside.path(), root.join("link")).unwrap();
        let store = Directory::new("d".parse().unwrap(), root);
        put(&store, "file").await.unwrap();
        let absolute = format!("{}/x", outside.path().display());
        for key in [
            "../x",
            &absolute,
            "link/x",
            "a//b",
            ".holdfast/x",
            "file/x",
            &"n".repeat(300),
        ] {
            put(&store, key).await.unwrap_err();
        }
        assert_eq!(std::fs::read_dir(outside.path()).unwrap().count(), 1);
    }
}
