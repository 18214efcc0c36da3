//! `holdfast serve DIR`: builds the configuration of a single node from a directory and the environment.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use node_cluster::attachment::standalone_disk::{DISK, MARKER, METADATA, OBJECTS};
use node_config::{Loader, Problem, Secret};
use node_server::lifecycle::AssembleError as Error;
use serde_json::json;

/// The variables of the access key and of its secret. The first pair with any value is used.
const KEY_PAIRS: [[&str; 2]; 3] = [
    ["HOLDFAST_ACCESS_KEY", "HOLDFAST_SECRET_KEY"],
    ["MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"],
    ["MINIO_ACCESS_KEY", "MINIO_SECRET_KEY"],
];
/// Where Docker mounts secrets. Like MinIO, a relative `*_FILE` is looked up there first.
const DOCKER_SECRETS: &str = "/run/secrets";
const MAX_KEY_FILE_BYTES: u64 = 4096;
const BUCKET_LISTS: [&str; 2] = ["HOLDFAST_BUCKETS", "MINIO_DEFAULT_BUCKETS"];

pub(super) struct Standalone {
    /// Refers to the key pair as `${VAR}`, so it holds no secret.
    config: String,
    pair: [KeyVariable; 2],
}

/// The access key or its secret, with the variable that gave it.
#[derive(Clone)]
struct KeyVariable {
    name: String,
    value: Secret,
}

impl Standalone {
    /// Checks the environment, and sets up the directory at the first start.
    pub(super) fn prepare(dir: &Path, address: &str) -> Result<Self, Error> {
        let pair = key_pair()?;
        let root = set_up(dir).map_err(|error| format!("cannot use {}: {error}", dir.display()))?;
        let root = literal(root.to_str().ok_or("the directory's path must be UTF-8")?);
        let (list, names) = BUCKET_LISTS
            .into_iter()
            .find_map(|list| Some((list, variable(list)?)))
            .unwrap_or_default();
        if names.contains(':') {
            return Err(format!(
                "{list}: a suffix such as `:public` is not supported; remove it, and set a bucket policy with an S3 client"
            )
            .into());
        }
        let buckets: Vec<_> = names
            .split([',', ';', ' '])
            .filter(|name| !name.is_empty())
            .map(|name| json!({"name": literal(name)}))
            .collect();
        let [key, secret] = pair.each_ref().map(|part| format!("${{{}}}", part.name));
        let config = json!({
            "server": {"listen_addr": address},
            "data_dir": format!("{root}/{METADATA}"),
            "backends": [{"name": DISK, "path": format!("{root}/{OBJECTS}")}],
            "buckets": buckets,
            "users": [{"name": "root", "access_key_id": key, "secret_access_key": secret, "allowed_buckets": ["*"]}],
            "ui": {"enabled": true, "admin_key": key, "admin_secret": secret},
            "backup": {"enabled": true},
        });
        let node = Self {
            config: config.to_string(),
            pair,
        };
        if let Err(problems) = node.loader().load() {
            let lines: Vec<_> = problems
                .iter()
                .map(|problem| describe(problem, &node.pair, list))
                .collect();
            return Err(lines.join("\n").into());
        }
        Ok(node)
    }

    pub(super) fn loader(&self) -> Loader {
        let pair = self.pair.clone();
        let lookup = move |name: &str| match pair.iter().find(|part| part.name == name) {
            Some(part) => Some(part.value.expose().to_owned()),
            None => variable(name),
        };
        Loader::new()
            .text("the environment", &self.config)
            .environment(lookup)
            .standalone()
    }
}

/// Names the variable or flag behind a problem, instead of the generated key.
fn describe(problem: &Problem, [key, secret]: &[KeyVariable; 2], bucket_list: &str) -> String {
    let source = match problem.path.as_str() {
        "server.listen_addr" => "--address".to_owned(),
        "users[0].access_key_id" => key.name.clone(),
        "users[0].secret_access_key" => secret.name.clone(),
        path if path.starts_with("buckets[") => {
            path.trim_end_matches(".name").replace("buckets", bucket_list)
        }
        _ => return problem.to_string(),
    };
    format!("{source}: {}", problem.message)
}

fn variable(name: &str) -> Option<String> {
    let value = std::env::var_os(name).filter(|value| !value.is_empty())?;
    Some(value.to_string_lossy().into_owned())
}

/// Prevents `${VAR}` expansion.
fn literal(text: &str) -> String {
    text.replace('$', "$$")
}

fn key_pair() -> Result<[KeyVariable; 2], Error> {
    let is_set = |name: &&str| variable(name).is_some() || variable(&format!("{name}_FILE")).is_some();
    let pair = KEY_PAIRS
        .into_iter()
        .find(|pair| pair.iter().any(is_set))
        .unwrap_or(KEY_PAIRS[0]);
    let [key, secret] = pair;
    if pair.iter().all(is_set) {
        return Ok([key_variable(key)?, key_variable(secret)?]);
    }
    Err(format!(
        "`serve DIR` needs both {key} and {secret}; generate each with `openssl rand -hex 20`, or use --config FILE"
    )
    .into())
}

/// Reads the variable `NAME`, or the file that `NAME_FILE` names.
fn key_variable(name: &str) -> Result<KeyVariable, Error> {
    let file_variable = format!("{name}_FILE");
    let Some(path) = variable(&file_variable) else {
        let value = std::env::var(name).map_err(|_| format!("{name}: must be UTF-8"))?;
        return Ok(KeyVariable {
            name: name.to_owned(),
            value: Secret::new(value),
        });
    };
    if variable(name).is_some() {
        return Err(format!("both {name} and {file_variable} are set; unset one").into());
    }
    let value = read_key_file(Path::new(&path))
        .map_err(|error| format!("{file_variable}: cannot read {path}: {error}"))?;
    Ok(KeyVariable {
        name: file_variable,
        value,
    })
}

fn read_key_file(path: &Path) -> io::Result<Secret> {
    let mounted = Path::new(DOCKER_SECRETS).join(path);
    let path = if mounted.is_file() { &mounted } else { path };
    let text = node_config::read_text(path, MAX_KEY_FILE_BYTES)?;
    if text.trim().lines().count() != 1 {
        return Err(io::Error::other("it must hold one line of at most 4 KiB"));
    }
    Ok(Secret::new(text.trim().to_owned()))
}

/// Creates the layout in a new or empty directory, and returns the directory's absolute path.
fn set_up(dir: &Path) -> io::Result<PathBuf> {
    if dir.is_file() {
        return Err(io::Error::other(
            "it is a file; pass a configuration with --config",
        ));
    }
    let absolute = std::path::absolute(dir)?;
    let missing = absolute.ancestors().take_while(|path| !path.exists()).count();
    fs::create_dir_all(dir)?;
    let root = dir.canonicalize()?;
    if !root.join(MARKER).try_exists()? {
        require_empty(&root)?;
        File::create(root.join(MARKER))?.sync_all()?;
        for changed in root.ancestors().take(missing + 1) {
            File::open(changed)?.sync_all()?;
        }
    }
    // After the first start, a missing directory means lost objects, which the node must report.
    if !root.join(METADATA).try_exists()? {
        fs::create_dir_all(root.join(OBJECTS))?;
        File::open(&root)?.sync_all()?;
    }
    Ok(root)
}

/// What file systems and NAS devices put on a new volume.
const OF_THE_VOLUME: [&str; 9] = [
    "lost+found",
    ".snapshot",
    ".snapshots",
    ".zfs",
    "#recycle",
    "#snapshot",
    "@eaDir",
    "@Recently-Snapshot",
    "@Recycle",
];

fn require_empty(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        if !OF_THE_VOLUME.iter().any(|known| name == *known) {
            return Err(io::Error::other(format!(
                "it holds files that `serve DIR` did not create, such as {:?}. Choose an empty directory, or use --config for \
         a node that has a configuration. Copy the data of another program through S3",
                name.to_string_lossy()
            )));
        }
    }
    Ok(())
}
