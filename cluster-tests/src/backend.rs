//! Inspects a backend from outside: a directory by walking it, and a real server by listing its bucket.

use std::path::{Path, PathBuf};

use cluster_tests_kit::replica;
use cluster_tests_provider::{BUCKET, RealServer};
use http::Method;

use crate::s3::Client;

/// The folder of the keyrings.
const KEYRINGS: &str = "keyring";
const MARKER: &str = "marker";
/// The folder of what a probe of a provider writes.
const PROBES: &str = "probe";

/// A file or a packed replica under a backend's `.holdfast` folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredFile {
    /// Its path.
    pub path: PathBuf,
    /// Its size in bytes.
    pub size: u64,
}

/// All attempts, including packed ones. On a node disk, read or change them only through [`replica`].
pub fn attempts(root: &Path) -> Vec<StoredFile> {
    let mut found = Vec::new();
    for entry in read(&root.join(".holdfast")) {
        if entry.is_dir() && ![KEYRINGS, MARKER, PROBES, "backups"].contains(&name(&entry).as_str()) {
            walk(&entry, &mut found);
        }
    }
    let mut attempts: Vec<_> = found.iter().flat_map(|file| replica::list(&file.path)).collect();
    attempts.sort();
    attempts
        .into_iter()
        .map(|(path, size)| StoredFile { path, size })
        .collect()
}

/// All packs under a folder, including empty ones.
pub fn packs(root: &Path) -> Vec<PathBuf> {
    let files = all_files(root).into_iter().map(|file| file.path);
    files.filter(|file| replica::is_pack(file)).collect()
}

/// What was left unfinished of the identity and of keyrings, or is on its way there.
pub fn unfinished(root: &Path) -> Vec<StoredFile> {
    let mut found = Vec::new();
    for entry in read(&root.join(".holdfast")) {
        match name(&entry).as_str() {
            KEYRINGS => unfinished_keyrings(&entry, &mut found),
            "identity" => {}
            _ if entry.is_dir() => {}
            _ => note(entry, &mut found),
        }
    }
    found
}

/// What is on its way to the newest keyring holds no more than that does and goes with it.
fn unfinished_keyrings(folder: &Path, found: &mut Vec<StoredFile>) {
    let names: Vec<String> = read(folder).iter().map(|file| name(file)).collect();
    let newest = names.iter().filter(|name| !name.starts_with('.')).max();
    let of_newest = newest.map(|newest| format!(".{newest}."));
    for name in names.iter().filter(|name| name.starts_with('.')) {
        if !of_newest.as_ref().is_some_and(|newest| name.starts_with(newest)) {
            note(folder.join(name), found);
        }
    }
}

/// Every file under a folder, for searches of their bytes.
pub fn all_files(root: &Path) -> Vec<StoredFile> {
    let mut found = Vec::new();
    walk(root, &mut found);
    found
}

/// The files in which `needle` stands.
pub fn files_with(root: &Path, needle: &[u8]) -> Vec<PathBuf> {
    all_files(root)
        .into_iter()
        .map(|file| file.path)
        .filter(|path| {
            let bytes = std::fs::read(path).unwrap_or_default();
            bytes.windows(needle.len()).any(|window| window == needle)
        })
        .collect()
}

/// A client of a real server.
pub fn client_of(server: &RealServer) -> Client {
    Client::new(server.address(), RealServer::ACCESS_KEY, RealServer::SECRET_KEY)
}

/// The key and size of every version of an attempt at a real server, in key order. Delete markers have size 0.
///
/// # Errors
/// The listing is longer than one page.
pub async fn attempt_versions(server: &RealServer) -> Result<Vec<(String, u64)>, String> {
    let (client, path) = (client_of(server), format!("/{BUCKET}"));
    let mut page = client
        .send(Method::GET, &path, &[("versions", "")], &[], "")
        .await;
    // Garage has no versions.
    if page.status == 501 {
        page = client
            .send(Method::GET, &path, &[("list-type", "2")], &[], "")
            .await;
    }
    let page = page.expect(200);
    if page.element("IsTruncated").as_deref() != Some("false") {
        return Err("the bucket holds more than one page of entries".to_owned());
    }
    // Unlike Amazon S3, MinIO lists a size for delete markers too.
    let (keys, sizes) = (page.elements("Key"), page.elements("Size"));
    assert_eq!(keys.len(), sizes.len(), "{}", page.text());
    let sizes = sizes.iter().map(|size| size.parse::<u64>().expect("a size"));
    let mut versions: Vec<_> = keys.into_iter().zip(sizes).collect();
    versions.retain(|(key, _)| {
        !matches!(
            key.split('/').nth(1),
            Some("identity" | KEYRINGS | MARKER | PROBES)
        )
    });
    Ok(versions)
}

/// Writes a real server's identity, and a sparse file for each of its attempts, to the empty folder `root`. The audit
/// reads only folders.
pub async fn mirror(server: &RealServer, root: &Path) {
    let identity = client_of(server)
        .get(&format!("/{BUCKET}/.holdfast/identity"))
        .await;
    std::fs::create_dir_all(root.join(".holdfast")).expect("a folder");
    std::fs::write(root.join(".holdfast/identity"), identity.expect(200).body).expect("the identity");
    for (key, size) in attempt_versions(server).await.expect("a listing") {
        let path = root.join(key);
        std::fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
        let file = std::fs::File::create_new(path).expect("one version of each attempt");
        file.set_len(size).expect("a sparse file");
    }
}

fn walk(folder: &Path, found: &mut Vec<StoredFile>) {
    for path in read(folder) {
        if path.is_dir() && !path.is_symlink() {
            walk(&path, found);
        } else {
            note(path, found);
        }
    }
}

fn note(path: PathBuf, found: &mut Vec<StoredFile>) {
    // A file may be deleted while its folder is walked.
    if let Ok(metadata) = std::fs::symlink_metadata(&path) {
        let size = metadata.len();
        found.push(StoredFile { path, size });
    }
}

fn name(path: &Path) -> String {
    path.file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}

fn read(folder: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(folder) else {
        return Vec::new();
    };
    entries
        .filter_map(|entry| entry.ok().map(|entry| entry.path()))
        .collect()
}
