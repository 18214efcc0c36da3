//! `holdfast serve DIR`: builds the configuration of a single node from a directory and the environment.

mod folder;

use std::io;
use std::path::{Path, PathBuf};

pub(super) use folder::restore_secret;
use folder::{Folder, FolderVersion};
use node_cluster::attachment::standalone_disk::{DISK, METADATA, OBJECTS};
use node_config::protection::Protection;
use node_config::{Loader, Problem, Secret, is_host_name, merge};
use node_server::lifecycle::AssembleError as Error;
use serde_json::{Value as Json, json};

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
const MASTER_KEY_FILE: &str = "HOLDFAST_MASTER_KEY_FILE";
/// Sets `server.domain`.
pub(super) const DOMAIN: &str = "MINIO_DOMAIN";

pub(super) struct Standalone {
    /// Refers to the key pair as `${VAR}`, so it holds no secret.
    config: String,
    pair: [KeyVariable; 2],
    /// The variables whose values were copied into `config`.
    pub(super) copied_variables: Vec<&'static str>,
}

/// The access key or its secret, with the variable that gave it.
#[derive(Clone)]
struct KeyVariable {
    name: String,
    value: Secret,
}

impl Standalone {
    /// Checks the environment, and sets up the directory at the first start.
    pub(super) fn prepare(
        dir: &Path,
        address: Option<&str>,
        metrics_address: Option<&str>,
    ) -> Result<Self, Error> {
        let pair = key_pair()?;
        let folder = Folder::open(dir)?;
        let root = literal(folder.path.to_str().ok_or("the directory's path must be UTF-8")?);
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
        let mut config = json!({
            "data_dir": format!("{root}/{METADATA}"),
            "backends": [{"name": DISK, "path": format!("{root}/{OBJECTS}")}],
            "buckets": buckets,
            "users": [{"name": "root", "access_key_id": key, "secret_access_key": secret, "allowed_buckets": ["*"]}],
            "ui": {"enabled": true, "admin_key": key, "admin_secret": secret},
            "backup": {"enabled": true},
        });
        merge(&mut config, &listeners(folder.version, address, metrics_address));
        if folder.version >= FolderVersion::Protected {
            merge(&mut config, &Protection::recommended().into_file());
        }
        config["encryption"] = encryption()?;
        let mut copied_variables = vec![list, MASTER_KEY_FILE];
        // MinIO also takes a list or a port. Such a value gets the warning about unused variables, and the node starts.
        if let Some(domain) = variable(DOMAIN).filter(|domain| is_host_name(domain)) {
            config["server"]["domain"] = domain.to_ascii_lowercase().into();
            copied_variables.push(DOMAIN);
        }
        let node = Self {
            config: config.to_string(),
            pair,
            copied_variables,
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

/// The keys of the S3 and metrics listeners. Metrics have no default port, because several folders may share a machine.
fn listeners(version: FolderVersion, address: Option<&str>, metrics_address: Option<&str>) -> Json {
    let is_private = version >= FolderVersion::Private;
    let default = if is_private { "127.0.0.1:9000" } else { ":9000" };
    let mut keys = json!({"server": {"listen_addr": address.unwrap_or(default)}});
    match metrics_address {
        Some(address) => keys["metrics"] = json!({"address": address}),
        None if is_private => keys["metrics"] = json!({"enabled": false}),
        None => {}
    }
    keys
}

/// A key is never generated: it would be lost with the folder, or be missing from the user's backups of it.
fn encryption() -> Result<Json, Error> {
    let Some(path) = variable(MASTER_KEY_FILE) else {
        return Ok(json!({"enabled": false}));
    };
    let path = std::path::absolute(find_secret(Path::new(&path)))?;
    Ok(json!({"enabled": true, "master_key_file": literal(&path.to_string_lossy())}))
}

/// Names the variable or flag behind a problem, instead of the generated key.
fn describe(problem: &Problem, [key, secret]: &[KeyVariable; 2], bucket_list: &str) -> String {
    let source = match problem.path.as_str() {
        "server.listen_addr" => "--address".to_owned(),
        "metrics.address" => "--metrics-address".to_owned(),
        "encryption.master_key_file" => MASTER_KEY_FILE.to_owned(),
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

fn find_secret(path: &Path) -> PathBuf {
    let mounted = Path::new(DOCKER_SECRETS).join(path);
    if mounted.is_file() {
        mounted
    } else {
        path.to_owned()
    }
}

fn read_key_file(path: &Path) -> io::Result<Secret> {
    let text = node_config::read_text(find_secret(path), MAX_KEY_FILE_BYTES)?;
    if text.trim().lines().count() != 1 {
        return Err(io::Error::other("it must hold one line of at most 4 KiB"));
    }
    Ok(Secret::new(text.trim().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_folder_defaults_to_loopback_without_metrics() {
        let root = tempfile::tempdir().unwrap();
        let keys = |address| listeners(Folder::open(root.path()).unwrap().version, address, None);
        let private = |address| json!({"server": {"listen_addr": address}, "metrics": {"enabled": false}});
        assert_eq!(keys(None), private("127.0.0.1:9000"));
        assert_eq!(keys(Some(":9001")), private(":9001"));
        for marker in ["", "2", "2\n"] {
            std::fs::write(root.path().join("STANDALONE"), marker).unwrap();
            assert_eq!(keys(None), json!({"server": {"listen_addr": ":9000"}}));
        }
    }
}
