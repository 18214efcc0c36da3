//! The protection that a new installation gets: encryption, history, metadata backups and scrubbing.
//!
//! These keys are written into generated configurations. They are not defaults, which an upgrade would also apply to
//! existing clusters.

use serde_json::{Value as Json, json};

/// Configuration keys, by scope.
#[derive(Debug)]
pub struct Protection {
    pub node_keys: Json,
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
