//! The protection that a new installation gets: encryption, history, metadata backups and scrubbing.
//!
//! From feature level 11, all but encryption are on unless the configuration turns them off. Generated configurations
//! still spell the keys out: removing them would turn history off in a cluster at a lower level.

use std::time::Duration;

use node_common::findings;
use node_common::human::span;
use serde_json::{Value as Json, json};

use crate::{BackupConfig, ClusterSettings, Config, EncryptionMode, Problem, Problems, Warning};

/// Configuration keys, by scope.
#[derive(Debug)]
pub struct Protection {
    /// The keys for each node's file.
    pub node_keys: Json,
    /// The cluster-wide keys.
    pub cluster_keys: Json,
}

impl Protection {
    /// The keys for `init`, a new demo and a new `serve DIR`. The caller supplies the master key.
    ///
    /// Demos and `serve DIR` generate their configuration at each start, so a change here needs a new version of their
    /// folders.
    pub fn recommended() -> Self {
        Self {
            node_keys: json!({"backup": {"enabled": true, "copies": 3, "restore_window": "24h"}}),
            cluster_keys: json!({
                "encryption": {"enabled": true},
                "integrity": {"enabled": true, "scrubber_period": "720h"},
                "history": {"window": "24h"},
                // What is left of the restore window when a disk is removed.
                "garbage": {"min_age": "1h"},
            }),
        }
    }

    /// The keys of both scopes, as one file has them.
    pub fn into_file(mut self) -> Json {
        crate::merge(&mut self.cluster_keys, &self.node_keys);
        self.cluster_keys
    }
}

/// One line that names each protection that is off, and the key that turns it on.
pub fn note(Config { node, cluster }: &Config) -> Option<String> {
    // Pass-through mode has no backends. Nor has a managed node that has yet to fetch the cluster settings.
    let has_settings = !cluster.backends.is_empty();
    if !has_settings && !cluster.file.is_managed() {
        return None;
    }
    let mut state = findings::Protection {
        encrypts: cluster.encryption.mode == EncryptionMode::On,
        history_window: cluster.history_window,
        scrubs: cluster.maintenance.scrub.interval.is_some(),
        restore_window: node.backup.enabled.then_some(node.backup.restore_window),
    };
    if !has_settings {
        // Unknown settings are not reported as off.
        state.encrypts = true;
        state.history_window = Duration::MAX;
        state.scrubs = true;
    }
    state.note().map(|finding| finding.what)
}

/// Reports an `encryption` section that has keys but no `enabled`. Its author probably expects encryption.
pub fn undecided_encryption(config: &Config) -> Option<Warning> {
    let settings = &config.cluster;
    let shared = &settings.file.cluster_keys["encryption"];
    let has_keys = shared.is_object() || settings.file.node_keys["encryption"].is_object();
    let stores_plaintext = !settings.backends.is_empty() && settings.encryption.mode == EncryptionMode::Off;
    (has_keys && shared["enabled"].is_null() && stores_plaintext).then(|| Warning {
        path: "encryption.enabled".to_owned(),
        message:
            "is not set, so the other keys of `encryption` do not turn encryption on; set it to true with a \
                  master key, or to false"
                .to_owned(),
    })
}

/// What feature level 11 turns on for these settings and backup keys, each with its cost and the key that declines.
pub fn turned_on(settings: &ClusterSettings, backup: &BackupConfig) -> Vec<String> {
    const MONTH: Duration = Duration::from_hours(30 * 24);
    let length = |time: Duration| span(time.as_millis() as u64);
    let former = settings.clone().without_default_protection();
    let mut lines = Vec::new();
    if settings.history_window != former.history_window {
        lines.push(format!(
            "history, which keeps deleted and overwritten objects on the backends for {} (off: `history.window: 0s`)",
            length(settings.history_window)
        ));
    }
    if backup.is_enabled_by_default {
        lines.push(format!(
            "metadata backups, with up to {} PUTs and as many GETs for each of {} copies in a busy month, fewer under a \
             request budget (off: `backup.enabled: false` on every node)",
            MONTH.as_secs() / backup.log_interval.as_secs().max(1),
            backup.copies
        ));
    }
    if backup.enabled && backup.has_default_window {
        lines.push(format!(
            "a restore window, which keeps deleted data on the backends for {}, at the same time as history (off: \
             `backup.restore_window: 0s` on every node)",
            length(backup.restore_window)
        ));
    }
    if let Some(interval) = settings.maintenance.scrub.interval
        && settings.maintenance.scrub != former.maintenance.scrub
    {
        let amount = match settings.background.scrub_period {
            Some(period) => format!("every replica once in {}", length(period)),
            None => format!(
                "{} blobs every {}",
                settings.maintenance.scrub.batch_size,
                length(interval)
            ),
        };
        lines.push(format!(
            "scrubbing, which reads {amount}, by default only a sample where egress may be billed (off: \
             `integrity.enabled: false`)"
        ));
    }
    lines
}

/// Refuses the keys that lose data, and that are valid only so that existing clusters start.
///
/// # Errors
/// A lifecycle prefix matches several buckets, or a database server is named and `data_dir` is not.
pub fn refuse_hazards(config: &Config) -> Result<(), Problems> {
    let file = &config.cluster.file;
    let mut problems = Vec::new();
    if let Some(warning) = &file.data_dir_warning {
        problems.push(Problem::new(warning.path.clone(), warning.message.clone()));
    }
    // The rules of managed settings are no fault of a file that lacks them.
    if !file.saved.is_founded || file.cluster_keys["lifecycle"]["rules"].is_array() {
        for (index, _) in config.cluster.automation.open_prefixes() {
            problems.push(Problem::new(
                format!("lifecycle.rules[{index}].prefix"),
                "has no slash, so it would expire every bucket whose name starts with it; write `BUCKET/`, with one \
                 rule for each bucket",
            ));
        }
    }
    Problems::of(problems).map_or(Ok(()), Err)
}

/// Why this configuration must not create a cluster. A file without `data_dir` may be that of a program that Holdfast
/// replaces, which need not decide on encryption.
pub fn founding_refusal(config: &Config) -> Option<String> {
    if let Err(problems) = refuse_hazards(config) {
        let reasons = Vec::from_iter(problems.iter().map(ToString::to_string));
        return Some(format!("no cluster was created: {}", reasons.join("; ")));
    }
    let has_data_dir = config.cluster.file.node_keys.get("data_dir").is_some();
    let warning = undecided_encryption(config).filter(|_| has_data_dir)?;
    Some(format!("no cluster was created: {warning}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Loader;

    fn load(keys: &str) -> Config {
        let loader = Loader::new().text("base", "backends: [{name: disk, path: /srv/objects}]");
        loader.text("test", keys).load().unwrap().config
    }

    #[test]
    fn the_recommended_keys_leave_nothing_off() {
        let mut keys = Protection::recommended().into_file();
        keys["encryption"]["master_key_seed"] = "a-seed-0123456789".into();
        assert_eq!(note(&load(&keys.to_string())), None);
        keys["backup"]["restore_window"] = "0s".into();
        assert!(
            note(&load(&keys.to_string()))
                .unwrap()
                .contains("backup.restore_window")
        );
    }

    #[test]
    fn encryption_keys_need_a_decision() {
        for (keys, warns, refuses) in [
            ("{data_dir: /srv/metadata}", false, false),
            (
                "{data_dir: /srv/metadata, encryption: {rotate_every: 1h}}",
                true,
                true,
            ),
            (
                "{data_dir: /srv/metadata, encryption: {chunk_size: 64KiB}}",
                true,
                true,
            ),
            (
                "{data_dir: /srv/metadata, encryption: {rotate_every: 1h, enabled: false}}",
                false,
                false,
            ),
            ("{encryption: {rotate_every: 1h}}", true, false),
        ] {
            let config = load(keys);
            assert_eq!(undecided_encryption(&config).is_some(), warns, "{keys}");
            assert_eq!(founding_refusal(&config).is_some(), refuses, "{keys}");
        }
    }
}
