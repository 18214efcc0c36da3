use std::fmt;

use serde::Serialize;

/// The cluster-wide settings, without their secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Settings {
    /// Index of the log entry that committed these settings.
    pub revision: u64,
    /// When they were committed, in milliseconds since 1970.
    pub taken_ms: u64,
    /// The node whose configuration file they came from, or through which an admin applied them.
    pub taken_by: String,
    /// What differs from the defaults, as YAML.
    pub yaml: String,
}

/// A settings key whose value differs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// Dotted path; list items are identified by name.
    pub key: String,
    /// The old value; `None` if unset. Never a secret.
    pub before: Option<String>,
    /// The new value.
    pub after: Option<String>,
}

/// Whether to preview or apply settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ApplyMode {
    /// Report the changes without applying them.
    #[default]
    Preview,
    /// Replace the current settings.
    Replace,
}

/// A request to replace the settings.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ApplySettings {
    /// The cluster-wide part of a configuration as YAML, including secrets, with variables expanded.
    pub yaml: String,
    /// The revision that the admin has seen.
    pub seen: u64,
    /// Whether to preview or apply the settings.
    pub mode: ApplyMode,
    /// How long to wait for the nodes to apply the settings, in milliseconds.
    pub wait_ms: u64,
}

impl fmt::Debug for ApplySettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ApplySettings")
            .field("seen", &self.seen)
            .field("mode", &self.mode)
            .finish_non_exhaustive()
    }
}

/// Result of applying or previewing settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct SettingsApplied {
    /// Revision of the current settings.
    pub revision: u64,
    /// What was changed, or would be.
    pub changes: Vec<Difference>,
    /// Changed keys that take effect at a node's next restart.
    pub at_restart: Vec<String>,
    /// Nodes that have not applied the settings yet.
    pub waiting_for: Vec<String>,
}
