//! Process configuration: one YAML file, fully validated before anything starts.
//!
//! ```text
//!  YAML files ──▶ source (figment layers) ──▶ check (schema: forms, ${VAR}, unknown keys)
//!                                                │ tree: values in the form that their key demands
//!                                                ▼
//!                                     build (rules over several keys) ──▶ Config { node, cluster }
//! ```
//!
//! This crate defines the keys and their meaning. It binds no ports and creates no directories: its only I/O
//! is reading the files that a configuration refers to and inspecting its directories ([`Places`]).
//!
//! [`Loader`] reads the layers and returns [`Loaded`] or all problems at once. [`Config`] is the result,
//! split into node-local and cluster-wide parts. [`reference_page`] generates
//! `docs/reference/configuration.md`.

mod backend_secrets;
mod build;
mod check;
mod cluster;
mod console;
mod differences;
mod document;
mod effective;
mod expand;
mod field;
mod forms;
mod key_scope;
mod limits;
mod managed;
mod master_key;
mod nearest;
mod node;
mod oidc;
mod peers;
mod places;
mod problem;
mod provider;
mod reference;
mod revision;
mod schema;
mod secret;
mod source;
mod statement;
#[cfg(test)]
mod tests;
mod text;
pub mod tls;
mod tree;
mod urls;
mod yaml;

use std::path::Path;

use figment::Figment;

pub use backend_secrets::BackendSecrets;
pub use cluster::{
    AllowedBuckets, BackendKind, BucketCreation, ClusterSettings, CredentialSettings, EncryptionMode,
    Fingerprint, NO_NODE, OPERATOR, Sharing,
};
pub use console::ConsoleConfig;
pub use differences::SettingChange;
pub use document::data_dir;
pub use effective::{Difference, Effective, REDACTED, TakesEffect};
pub use forms::{ListenAddr, ListenHost};
pub use forms::{format_size, is_host_name, parse_duration, parse_size};
pub use key_scope::{KeyScope, split_scope};
pub use limits::RequestLimits;
pub use managed::{FileSource, SavedCluster};
pub use master_key::{MasterKeySource, VaultConfig};
pub use node::{
    HttpProtocols, LogFormat, LogLevel, MetricsConfig, NodeConfig, Remote, RequestLabels, RootAnswer,
    TlsVersion,
};
pub use node_backend::breaker::BreakerSettings;
pub use node_common::{
    Billing, BucketOverrides, BucketPolicy, Budget, BudgetSettings, MaintenanceSettings, ReplicationSettings,
    Shortage, UsageFlush,
};
pub use node_planner::RoutingStrategy;
pub use oidc::{ClaimCondition, IssuerSettings, OidcSettings, RoleSettings};
pub use peers::{DiscoveryConfig, JoinConfig, PeerConfig, TokenSource};
pub use places::Places;
pub use problem::{Problem, Problems, Warning};
pub use reference::reference_page;
pub use revision::{SettingsFile, merge};
pub use schema::access::{BucketSettings, UserSettings};
pub use schema::backup::BackupConfig;
pub use schema::cache::CacheConfig;
pub use schema::cluster::ClusterConfig;
pub use schema::jobs::{GarbageSettings, SessionSettings, UploadSettings};
pub use schema::metadata::MetadataConfig;
pub use schema::pass_through::{AccountConfig, PassThroughConfig};
pub use schema::server::{ServerConfig, TlsConfig};
pub use schema::storage::{BackendSettings, EncryptionSettings};
pub use schema::telemetry::{LoggingConfig, TracingConfig};
pub use secret::Secret;

use check::Check;
use expand::{EnvironmentError, process_environment};
use source::{Exposure, Layer, Unfit};

/// A whole, checked configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// What concerns this node alone.
    pub node: NodeConfig,
    /// What every node must agree on.
    pub cluster: ClusterSettings,
}

/// A configuration that can be started with.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The configuration.
    pub config: Config,
    /// Keys that are accepted and do less than one might think.
    pub warnings: Vec<Warning>,
    /// Everything with defaults filled in, to be shown and compared.
    pub effective: Effective,
}

/// Reads layers, each over the one before, and checks them as one.
///
/// ```
/// let loaded = node_config::Loader::new()
///     .text("example", "backends: [{name: disk, path: /srv/holdfast}]")
///     .load()
///     .map_err(|problems| problems.to_string())?;
/// assert_eq!(loaded.config.cluster.backends.len(), 1);
/// # Ok::<(), String>(())
/// ```
pub struct Loader {
    layers: Figment,
    /// Files that everybody on the machine may read, with their permission bits.
    open: Vec<(String, u32)>,
    problems: Vec<Problem>,
    warnings: Vec<Warning>,
    /// A layer could not be read at all.
    incomplete: bool,
    is_standalone: bool,
    environment: Variables,
}

/// What a configuration meets on this machine.
#[derive(Default)]
struct Found {
    problems: Vec<Problem>,
    warnings: Vec<Warning>,
}

/// Most bytes of cluster-wide settings: what the cluster keeps of them is sealed as a whole.
const LONGEST: usize = raft_types::limits::SETTINGS_SIZE - node_crypto::SEALED_OVERHEAD;

/// What is wrong with settings of so many bytes: the cluster would not take them.
fn too_long(length: usize) -> Option<Problem> {
    (length > LONGEST).then(|| {
        let message = format!(
            "the cluster-wide settings take {length} bytes when stored, but the limit is {LONGEST}: \
             configure fewer buckets, keys or users"
        );
        Problem::new("", message)
    })
}

/// Where `${VAR}` is looked up.
type Variables = Box<dyn Fn(&str) -> Result<String, EnvironmentError>>;

impl Default for Loader {
    fn default() -> Self {
        Self::new()
    }
}

impl Loader {
    /// A loader without layers, over the process's environment.
    #[must_use]
    pub fn new() -> Self {
        Self {
            layers: Figment::new(),
            open: Vec::new(),
            problems: Vec::new(),
            warnings: Vec::new(),
            incomplete: false,
            is_standalone: false,
            environment: Box::new(process_environment),
        }
    }

    /// Lays a YAML file over what is there: sections are merged, lists and scalars replaced.
    #[must_use]
    pub fn file(self, path: &Path) -> Self {
        self.layer(Layer::file(path))
    }

    /// Lays YAML text over what is there; `name` stands for it in messages.
    #[must_use]
    pub fn text(self, name: &str, yaml: &str) -> Self {
        self.layer(Layer::text(name, yaml))
    }

    /// As [`file`](Self::file), but the buckets and users that are there stay: those of the file are
    /// added, and one of the same name takes the place of the one that was there.
    #[must_use]
    pub fn overlay(self, path: &Path) -> Self {
        let added = |layer: Layer| layer.beside_items_of(&self.layers, &["buckets", "users"]);
        let layer = Layer::file(path)
            .map(added)
            .map_err(|Unfit { problems, rest }| Unfit {
                problems,
                rest: rest.map(added),
            });
        self.layer(layer)
    }

    fn layer(mut self, layer: Result<Layer, Unfit>) -> Self {
        let layer = layer.map(Some).unwrap_or_else(|unfit| {
            self.problems.extend(unfit.problems);
            unfit.rest
        });
        let Some(layer) = layer else {
            self.incomplete = true;
            return self;
        };
        if let Exposure::Open(mode) = layer.exposure() {
            self.open.push((layer.name().to_owned(), mode));
        }
        self.warnings.extend(layer.warnings());
        self.layers = self.layers.merge(layer);
        self
    }

    /// Takes `${VAR}` from `variables` instead of the process's environment.
    #[must_use]
    pub fn environment(mut self, variables: impl Fn(&str) -> Option<String> + 'static) -> Self {
        self.environment = Box::new(move |name| variables(name).ok_or(EnvironmentError::Unset));
        self
    }

    /// Marks the configuration as the one that `holdfast serve DIR` generates.
    #[doc(hidden)]
    #[must_use]
    pub fn standalone(mut self) -> Self {
        self.is_standalone = true;
        self
    }

    /// Checks everything.
    ///
    /// # Errors
    /// Every problem there is. Where a file is no YAML, those of the other layers are not looked
    /// for, since what is missing from it would show up as problems of its own.
    pub fn load(self) -> Result<Loaded, Problems> {
        self.load_with(|_| Found::default())
    }

    /// As [`load`](Self::load), for a node that is to start here and now: looks at the folders of its backends, too,
    /// and at what `more` finds on this machine.
    ///
    /// # Errors
    /// As [`load`](Self::load), and what keeps the node from starting here.
    pub fn load_here(self, more: impl FnOnce(&NodeConfig) -> Vec<Problem>) -> Result<Loaded, Problems> {
        self.load_with(|config| {
            let places = Places::of(&config.cluster);
            let mut problems = places.fatal();
            problems.extend(more(&config.node));
            Found {
                problems,
                warnings: places.as_warnings(),
            }
        })
    }

    fn load_with(self, look_around: impl FnOnce(&Config) -> Found) -> Result<Loaded, Problems> {
        if self.incomplete {
            return Err(Problems::of(self.problems).unwrap_or_else(Problems::unexplained));
        }
        let mut check = Check::new(&self.layers, self.environment.as_ref());
        let root = check.root(schema::ROOT);
        let mut problems = self.problems;
        let mut warnings = self.warnings;
        warnings.extend(check.warnings);
        // What is wrong with a key as YAML may make it wrong as a setting, too: said once.
        let as_yaml = problems.len();
        for problem in check.problems {
            if problems[..as_yaml].iter().all(|said| said.path != problem.path) {
                problems.push(problem);
            }
        }
        for (layer, mode) in &self.open {
            if let Some(path) = check.secrets.get(layer) {
                warnings.push(Warning {
                    path: path.clone(),
                    message: format!(
                        "is in a world-readable file (mode {mode:04o} of {layer}): chmod it to 0600 or \
                         0640, or read secrets from the environment with \
                         ${{VAR}}"
                    ),
                });
            }
        }
        let (mut config, mut problems, more) = build::build(&root, problems);
        warnings.extend(more);
        if let Some(config) = &mut config {
            if problems.is_empty() {
                problems = managed::complete(config, &root, self.is_standalone)
                    .err()
                    .unwrap_or_default();
            }
            problems.extend(too_long(config.cluster.document().len()));
            let around = look_around(config);
            problems.extend(around.problems);
            warnings.extend(around.warnings);
        }
        match (Problems::of(problems), config) {
            (None, Some(config)) => Ok(Loaded {
                config,
                warnings,
                effective: Effective(root),
            }),
            (Some(problems), _) => Err(problems.with_warnings(warnings)),
            // Whoever builds nothing says why; were that forgotten, starting would still be wrong.
            (None, None) => Err(Problems::unexplained()),
        }
    }
}
pub use text::{MAX_TOKEN_FILE_BYTES, decode_text, read_text};
