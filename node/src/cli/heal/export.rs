//! Writes the versions that a diverged node alone has to a directory.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use node_cluster::attachment::access::BackendAccess;
use node_common::chain;
use node_common::human::counted;
use node_config::Config;
use node_recovery::rebuild::keys_of;
use node_recovery::rebuild::source::Source;
use node_server::lifecycle::AssembleError as Error;
use node_storage::replicas::{AttachedBackend, Backends, OfflineReader};
use node_storage::rows;
use raft::{Divergence, View};
use raft_machine::queries::{self, VersionStart};
use raft_types::records::{MetadataPair, ObjectRecord, VersionEntry};
use serde_json::{Map, Value, json};

use crate::cli::recover::warn;

/// No bucket can have these names.
const INDEX: &str = "_index.jsonl";
const BY_VERSION: &str = "_versions";

pub(super) async fn export(config: &Config, divergence: &Divergence, folder: &Path) -> Result<(), Error> {
    let view = divergence.view();
    let reader = open_reader(config, &view).await?;
    fs::create_dir(folder).map_err(|error| {
        format!(
            "cannot create {}: {error}; name a new directory",
            folder.display()
        )
    })?;
    let mut index = File::create_new(folder.join(INDEX))?;
    let incarnation = queries::identity(&view)?.map(|identity| identity.incarnation.counter);
    let is_lost = |object: &ObjectRecord| {
        !divergence.is_log_complete()
            || (Some(object.version.incarnation) == incarnation && object.version.index > divergence.fork())
    };
    let mut exported = 0_u64;
    let mut failed = 0_u64;
    for (id, bucket) in queries::buckets_after(&view, None, usize::MAX)? {
        let mut previous = None;
        for row in rows::versions(&view, id, VersionStart::Beginning) {
            let (key, entry) = row?;
            let is_current = previous.replace(key.clone()).as_ref() != Some(&key);
            let VersionEntry::Object(object) = entry else {
                continue;
            };
            if !is_lost(&object) {
                continue;
            }
            let name = is_current.then(|| format!("{}/{}", bucket.name, key.as_str()));
            let (path, mut file) = create(folder, name, &object)?;
            if let Err(error) = reader.copy(&object, &mut file).await {
                fs::remove_file(folder.join(path))?;
                warn(format!(
                    "cannot export {} {:?}: {}",
                    bucket.name,
                    key.as_str(),
                    chain(&*error)
                ));
                failed += 1;
                continue;
            }
            writeln!(
                index,
                "{}",
                index_line(&path, bucket.name.as_str(), key.as_str(), &object)
            )?;
            exported += 1;
        }
    }
    // The caller may discard the originals next.
    rustix::fs::syncfs(&index)?;
    eprintln!(
        "holdfast: exported {} to {}; {INDEX} lists each with its metadata",
        counted(exported, "version"),
        folder.display()
    );
    if failed > 0 {
        let versions = counted(failed, "version");
        return Err(format!("{versions} could not be exported, and nothing was discarded").into());
    }
    Ok(())
}

async fn open_reader(config: &Config, view: &View) -> Result<OfflineReader, Error> {
    let access = BackendAccess::new(config)?;
    access.follow(view)?;
    let backends = Backends::default();
    for settings in &config.cluster.backends {
        match Source::open(config, settings, &access).await {
            Ok(source) => backends.insert(AttachedBackend::new(
                source.backend,
                source.prefix,
                source.identity,
            )?),
            Err(error) => warn(chain(&error)),
        }
    }
    let keyring = keys_of(view)?;
    let masters = if keyring.keys.is_empty() {
        Vec::new()
    } else {
        node_identity::master_keys::for_keyring(&config.node, &keyring)?
    };
    OfflineReader::new(view.clone(), backends, &keyring, &masters)
}

/// Creates the file under `name` or, if that is no safe and free path, under its version id.
fn create(folder: &Path, name: Option<String>, object: &ObjectRecord) -> std::io::Result<(PathBuf, File)> {
    let create = |path: PathBuf| {
        let whole = folder.join(&path);
        fs::create_dir_all(whole.parent().unwrap_or(folder))?;
        Ok((path, File::create_new(whole)?))
    };
    let safe = name.filter(|name| name.split('/').all(|part| !["", ".", ".."].contains(&part)));
    match safe.map(|name| create(name.into())) {
        Some(Ok(created)) => Ok(created),
        _ => create(Path::new(BY_VERSION).join(object.version.to_string())),
    }
}

fn index_line(file: &Path, bucket: &str, key: &str, object: &ObjectRecord) -> Value {
    let map = |pairs: &[MetadataPair]| {
        Map::from_iter(pairs.iter().map(|pair| (pair.name.clone(), json!(pair.value))))
    };
    let headers = object.headers.clone().unwrap_or_default();
    json!({
        "file": file,
        "bucket": bucket,
        "key": key,
        "modified_ms": object.modified.0,
        "content_type": headers.content_type,
        "content_encoding": headers.content_encoding,
        "metadata": map(&object.metadata),
        "tags": map(object.tags()),
    })
}
