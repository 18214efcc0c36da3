//! Process configuration: one YAML file, fully validated before anything starts.
//!
//! Each layer imports only those below it:
//!
//! | Layer | Purpose |
//! |---|---|
//! | `protection` | The keys that protect a new installation, what a configuration lacks of them, and the keys that it must not have |
//! | `load` | Runs `parse` and then `build`, on files or on the settings that the cluster stores |
//! | `build`, `places` | Builds the settings from a tree; checks rules over several keys, and directories |
//! | `settings` | The typed result |
//! | `parse`, `render`, [`tls`] | YAML to a tree of checked values; a tree to text; certificate files |
//! | `schema` | The declaration of every key, and the tree |
//! | `values`, `problem`, `text` | Value types, diagnostics and text decoding |
//!
//! This crate defines the keys and their meaning. It binds no ports and creates no directories: its only I/O
//! is reading the files that a configuration refers to and inspecting its directories ([`Places`]).
//!
//! [`Loader`] reads the files and returns [`Loaded`] or all problems at once. [`Config`] is the result,
//! split into node-local and cluster-wide parts. [`reference_page`] generates
//! `docs/reference/configuration.md`.

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests may read the machine's clocks")
)]

mod build;
mod load;
mod parse;
mod places;
mod problem;
pub mod protection;
mod render;
mod schema;
mod settings;
#[cfg(test)]
mod tests;
mod text;
pub mod tls;
mod values;

pub use load::document::data_dir;
pub use load::file_edit::FileEdit;
pub use load::key_limits::access_keys;
pub use load::revision::{SettingsFile, merge};
pub use load::three_way::merge_changes;
pub use load::{Loaded, Loader};
pub use places::Places;
pub use problem::{Problem, Problems, Warning};
pub use render::differences::SettingChange;
pub use render::effective::{Difference, Effective, REDACTED, TakesEffect};
pub use render::kit::KitSelections;
pub use render::reference::reference_page;
pub use schema::access::{BucketSettings, UserSettings};
pub use schema::backup::BackupConfig;
pub use schema::cache::{CacheConfig, parse_cache_size, set_cache_size};
pub use schema::cluster::ClusterConfig;
pub use schema::jobs::{GarbageSettings, SessionSettings, UploadSettings};
pub use schema::metadata::MetadataConfig;
pub use schema::pass_through::{AccountConfig, PassThroughConfig};
pub use schema::server::{ServerConfig, TlsConfig, WebsiteConfig};
pub use schema::storage::{BackendSettings, EncryptionSettings};
pub use schema::telemetry::{LoggingConfig, TracingConfig};
pub use settings::Config;
pub use settings::cluster::{ClusterSettings, Fingerprint, NO_NODE, OPERATOR};
pub use settings::console::ConsoleConfig;
pub use settings::key_scope::{KeyScope, split_scope};
pub use settings::limits::RequestLimits;
pub use settings::managed::{FileSource, SavedCluster};
pub use settings::master_key::{MasterKeySource, VaultConfig};
pub use settings::node::{MetricsConfig, NodeConfig, Remote, RequestLabels};
pub use settings::oidc::{ClaimCondition, IssuerSettings, OidcSettings, RoleSettings};
pub use text::{MAX_TOKEN_FILE_BYTES, decode_text, read_text};
pub use values::access::{AllowedBuckets, BucketCreation, CredentialSettings};
pub use values::backend_secrets::BackendSecrets;
pub use values::forms::{ListenAddr, ListenHost};
pub use values::forms::{format_size, is_host_name, parse_duration, parse_size};
pub use values::logging::{LogFormat, LogLevel};
pub use values::peers::{DiscoveryConfig, JoinConfig, PeerConfig, TokenSource};
pub use values::secret::Secret;
pub use values::server::{HttpProtocols, RootAnswer, TlsVersion};
pub use values::storage::{BackendKind, EncryptionMode, Sharing};
