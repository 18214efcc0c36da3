//! Compares the references in the metadata with the contents of the backends, key by key.
//!
//! Comparing totals is not enough: an orphan and a dangling reference of the same size would cancel out.

use std::collections::BTreeMap;
use std::path::Path;

use cluster_tests_kit::replica;
use serde::Deserialize;

use crate::backend;

/// Findings that one verdict spells out.
const FINDINGS_SHOWN: usize = 20;

/// What the state of a node refers to, and what it has left to do.
#[derive(Debug, Default, Deserialize)]
pub struct Inventory {
    /// Every backend that it ever had.
    pub backends: Vec<Holdings>,
    /// Attempts that wait for their deletion.
    pub garbage: usize,
    /// Dead contents that wait to be taken apart.
    pub releases: usize,
    /// Rows of missing and suspect copies.
    pub repairs: usize,
    /// Epochs that are not yet swept twice.
    pub epochs: usize,
    /// Finished replicas without a row that sweeps have counted. Earlier versions do not report it.
    #[serde(default)]
    pub kept: usize,
    /// Incidents that nobody has dismissed.
    pub incidents: usize,
    /// Invariants of the state that do not hold.
    pub violations: Vec<String>,
}

/// What a state believes one backend to hold.
#[derive(Debug, Deserialize)]
pub struct Holdings {
    /// Its number, which its identity names too.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// Whether it has left the cluster.
    pub removed: bool,
    /// Its counters of replicas and garbage, together.
    pub counted_attempts: usize,
    /// Their bytes.
    pub counted_bytes: u64,
    /// The replicas whose bytes must be there.
    pub references: Vec<Reference>,
}

/// A replica or shard that is present or suspect.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Reference {
    /// Its key below the backend's prefix.
    pub key: String,
    /// The id of its blob. Earlier versions do not report it.
    #[serde(default)]
    pub blob: String,
    /// Its index, if it is a shard.
    pub shard: Option<u8>,
    /// Its stored bytes.
    pub size: u64,
    /// Whether a read has found it wanting.
    pub suspect: bool,
}

/// How one blob is stored, without its suspects.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Layout {
    replicas: usize,
    /// The index of each shard, in ascending order.
    shards: Vec<u8>,
}

impl Layout {
    /// So many whole replicas, and one shard of each index below `shards`.
    pub fn new(replicas: usize, shards: u8) -> Self {
        Self {
            replicas,
            shards: (0..shards).collect(),
        }
    }
}

impl Inventory {
    /// Looks at the folders of all backends. A backend of which no folder is given must hold nothing.
    ///
    /// # Errors
    /// Orphans, dangling references, counters that differ from what lies there, broken invariants.
    pub fn audit(&self, folders: &[&Path]) -> Result<(), String> {
        let mut findings = self.violations.clone();
        let mut lying: BTreeMap<Option<u32>, BTreeMap<String, u64>> = BTreeMap::new();
        for folder in folders {
            lying
                .entry(backend_id(folder))
                .or_default()
                .extend(sizes_by_key(folder));
        }
        for backend in &self.backends {
            backend.compare(lying.remove(&Some(backend.id)).unwrap_or_default(), &mut findings);
        }
        let unclaimed = lying.values().flat_map(BTreeMap::keys);
        findings.extend(unclaimed.map(|key| format!("orphan {key} on no backend of the state")));
        if findings.is_empty() {
            return Ok(());
        }
        let count = findings.len();
        findings.truncate(FINDINGS_SHOWN);
        Err(format!("{count} findings:\n{}", findings.join("\n")))
    }

    /// The replicas on all backends.
    pub fn references(&self) -> impl Iterator<Item = &Reference> {
        self.backends.iter().flat_map(|backend| &backend.references)
    }

    /// The layout of each blob, by its id.
    pub fn layouts(&self) -> BTreeMap<String, Layout> {
        let mut layouts = BTreeMap::<String, Layout>::new();
        for reference in self.references().filter(|reference| !reference.suspect) {
            let layout = layouts.entry(reference.blob.clone()).or_default();
            layout.replicas += usize::from(reference.shard.is_none());
            layout.shards.extend(reference.shard);
            layout.shards.sort_unstable();
        }
        layouts
    }

    /// The number of blobs with this layout.
    pub fn count(&self, layout: &Layout) -> usize {
        self.layouts().values().filter(|found| *found == layout).count()
    }
}

impl Holdings {
    fn compare(&self, mut lying: BTreeMap<String, u64>, findings: &mut Vec<String>) {
        let name = &self.name;
        let counted = (self.counted_attempts, self.counted_bytes);
        let found = (lying.len(), lying.values().sum::<u64>());
        if counted != found {
            findings.push(format!(
                "{name} counts {counted:?} attempts and bytes, and holds {found:?}"
            ));
        }
        for Reference { key, size, .. } in &self.references {
            match lying.remove(key) {
                Some(found) if found == *size => {}
                Some(found) => findings.push(format!("{key} on {name} has {found} of {size} bytes")),
                None => findings.push(format!("dangling reference to {key} on {name}")),
            }
        }
        findings.extend(lying.keys().map(|key| format!("orphan {key} on {name}")));
    }
}

/// The number that the identity in a folder names.
fn backend_id(folder: &Path) -> Option<u32> {
    let identity = std::fs::read_to_string(folder.join(".holdfast/identity")).ok()?;
    identity
        .lines()
        .find_map(|line| line.strip_prefix("backend ")?.parse().ok())
}

fn sizes_by_key(folder: &Path) -> impl Iterator<Item = (String, u64)> {
    let files = backend::attempts(folder)
        .into_iter()
        .chain(backend::unfinished(folder));
    files.map(move |file| {
        let path = file
            .path
            .strip_prefix(folder)
            .expect("a file of the folder")
            .to_string_lossy();
        let is_packed = replica::pack_of(&file.path).is_some();
        let key = match path.split('/').collect::<Vec<_>>()[..] {
            // A directory fans the attempts of an epoch out into folders and packs that are no part of their keys.
            [home, life, epoch, fan, name] if is_packed || name.starts_with(fan) => {
                [home, life, epoch, name].join("/")
            }
            _ => path.to_string(),
        };
        (key, file.size)
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::*;

    const KEY: &str = ".holdfast/life/epoch/0000ab-1";

    fn inventory() -> Inventory {
        let reference = Reference {
            key: KEY.to_owned(),
            size: 5,
            ..Reference::default()
        };
        let holdings = Holdings {
            id: 1,
            name: "a".to_owned(),
            removed: false,
            counted_attempts: 1,
            counted_bytes: 5,
            references: vec![reference],
        };
        Inventory {
            backends: vec![holdings],
            ..Inventory::default()
        }
    }

    fn audit(inventory: &Inventory, backend: u32, file: &str, content: &str) -> Result<(), String> {
        let folder = TempDir::new().unwrap();
        let file = folder.path().join(file);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, content).unwrap();
        fs::write(
            folder.path().join(".holdfast/identity"),
            format!("backend {backend}\n"),
        )
        .unwrap();
        inventory.audit(&[folder.path()])
    }

    #[test]
    fn a_replica_is_found_in_a_bucket_and_in_a_directory() {
        for file in [KEY, ".holdfast/life/epoch/0000ab/0000ab-1"] {
            assert_eq!(audit(&inventory(), 1, file, "bytes"), Ok(()));
        }
    }

    #[test]
    fn an_orphan_does_not_make_up_for_a_dangling_reference() {
        for (backend, file) in [(1, ".holdfast/life/epoch/0000ab-2"), (2, KEY)] {
            let found = audit(&inventory(), backend, file, "bytes").unwrap_err();
            assert!(found.contains("dangling") && found.contains("orphan"), "{found}");
        }
    }

    #[test]
    fn a_coded_blob_has_each_index_once() {
        for (shards, coded) in [
            ([Some(1), Some(0)], 1),
            ([Some(0), Some(0)], 0),
            ([Some(0), None], 0),
        ] {
            let mut inventory = inventory();
            let references = shards.map(|shard| Reference {
                shard,
                ..Reference::default()
            });
            inventory.backends[0].references = references.into();
            assert_eq!(inventory.count(&Layout::new(0, 2)), coded, "{shards:?}");
        }
    }

    #[test]
    fn sizes_and_counters_are_compared() {
        let mut inventory = inventory();
        assert!(
            audit(&inventory, 1, KEY, "byt")
                .unwrap_err()
                .contains("3 of 5 bytes")
        );
        inventory.backends[0].counted_bytes += 1;
        assert!(
            audit(&inventory, 1, KEY, "bytes")
                .unwrap_err()
                .contains("counts (1, 6)")
        );
    }
}
