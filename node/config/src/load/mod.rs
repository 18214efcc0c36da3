//! Entry points that parse and build: for a node's files, the cluster's document, and revisions of that document.

mod credentials;
pub(crate) mod document;
pub(crate) mod file_edit;
pub(crate) mod key_limits;
mod managed;
pub(crate) mod revision;
pub(crate) mod three_way;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use figment::Figment;

use self::document::too_long;
use crate::parse::check::Check;
use crate::parse::expand::{EnvironmentError, process_environment};
use crate::parse::source::{Exposure, Layer, Unfit};
use crate::schema::tree::Value;
use crate::{Config, Effective, NodeConfig, Places, Problem, Problems, Warning, build, schema};

/// A valid configuration and its warnings.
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
    demo_settings_file: Option<PathBuf>,
    environment: Variables,
}

/// Diagnostics from inspecting this machine.
#[derive(Default)]
struct Found {
    problems: Vec<Problem>,
    warnings: Vec<Warning>,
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
            demo_settings_file: None,
            environment: Box::new(process_environment),
        }
    }

    /// Adds a YAML file as the top layer: sections are merged, lists and scalars replaced.
    #[must_use]
    pub fn file(self, path: &Path) -> Self {
        self.layer(Layer::file(path))
    }

    /// Adds YAML text as the top layer; `name` identifies it in messages.
    #[must_use]
    pub fn text(self, name: &str, yaml: &str) -> Self {
        self.layer(Layer::text(name, yaml))
    }

    /// As [`file`](Self::file), but buckets and users are added to the existing ones, replacing any of the same name.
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
    #[must_use]
    pub fn standalone(mut self) -> Self {
        self.is_standalone = true;
        self
    }

    /// Marks the configuration as a demo's, which is checked as a complete file but has managed settings.
    #[must_use]
    pub fn demo(mut self, settings_file: PathBuf) -> Self {
        self.demo_settings_file = Some(settings_file);
        self
    }

    /// Checks everything.
    ///
    /// # Errors
    /// All problems. If a file is not valid YAML, no keys are checked: its missing keys would cause spurious errors.
    pub fn load(self) -> Result<Loaded, Problems> {
        self.load_with(|_| Found::default())
    }

    /// As [`load`](Self::load), but also checks the backend directories on this machine and runs the checks in `more`.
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
        let variables = RefCell::new(BTreeSet::<String>::new());
        let lookup = self.environment.as_ref();
        let environment = |name: &str| {
            variables.borrow_mut().insert(name.to_owned());
            lookup(name)
        };
        let mut check = Check::new(&self.layers, &environment);
        let root = check.root(schema::ROOT);
        let mut problems = self.problems;
        let mut warnings = self.warnings;
        warnings.extend(check.warnings);
        // Report a key only once if it is invalid both as YAML and as a setting.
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
                problems = managed::complete(
                    config,
                    &root,
                    self.is_standalone,
                    self.demo_settings_file,
                    variables.take(),
                    &mut warnings,
                )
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
                effective: Effective {
                    tree: root,
                    implied: implied_values(&config),
                },
                config,
                warnings,
            }),
            (Some(problems), _) => Err(problems.with_warnings(warnings)),
            // `build` reports a problem whenever it returns nothing. Fail even if it did not.
            (None, None) => Err(Problems::unexplained()),
        }
    }
}

/// The values in effect for history, backups and scrubbing. Those of a managed node come from its saved settings.
fn implied_values(Config { node, cluster }: &Config) -> Vec<(&'static str, &'static str, Value)> {
    let interval = cluster.maintenance.scrub.interval;
    let period = cluster.background.scrub_period;
    let mut values = vec![
        ("history", "window", Value::Time(cluster.history_window)),
        ("backup", "enabled", Value::Flag(node.backup.enabled)),
        (
            "backup",
            "restore_window",
            Value::Time(node.backup.restore_window),
        ),
        ("integrity", "enabled", Value::Flag(interval.is_some())),
    ];
    values.extend(interval.map(|time| ("integrity", "scrubber_interval", Value::Time(time))));
    values.extend(period.map(|time| ("integrity", "scrubber_period", Value::Time(time))));
    values
}
