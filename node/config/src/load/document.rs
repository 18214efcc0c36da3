//! Loads the cluster-wide settings from a file or from the document that the cluster stores.

use std::path::{Path, PathBuf};

use figment::Figment;

use crate::build;
use crate::parse::check::Check;
use crate::parse::expand::{Environment, EnvironmentError, process_environment};
use crate::parse::source::{Layer, Unfit};
use crate::problem::{Problem, Problems};
use crate::render::differences::{SettingChange, changes};
use crate::render::document::redacted_document;
use crate::schema::field::FromSection;
use crate::schema::tree::Section;
use crate::schema::{self, RootKeys};
use crate::settings::cluster::ClusterSettings;

/// The name of the document in diagnostics.
pub(super) const NAME: &str = "the cluster's settings";

/// Maximum size of the cluster-wide settings, which are sealed and stored as one value.
const LONGEST: usize = raft_types::limits::SETTINGS_SIZE - node_crypto::SEALED_OVERHEAD;

/// Reports settings that exceed the size limit.
pub(super) fn too_long(length: usize) -> Option<Problem> {
    (length > LONGEST).then(|| {
        let message = format!(
            "the cluster-wide settings take {length} bytes when stored, but the limit is {LONGEST}: \
             configure fewer buckets, keys or users"
        );
        Problem::new("", message)
    })
}

impl ClusterSettings {
    /// The settings as the cluster keeps them, sealed: a text that [`read`](Self::read) understands.
    /// Secret.
    #[must_use]
    pub fn document(&self) -> &[u8] {
        &self.document.0
    }

    /// The document with its secrets redacted.
    ///
    /// # Errors
    /// This release cannot parse the document.
    pub fn shown(&self) -> Result<String, Problems> {
        Ok(redacted_document(self.tree()?))
    }

    /// The keys that differ in `other`, in the order of the reference page.
    ///
    /// # Errors
    /// As [`shown`](Self::shown).
    pub fn changes_to(&self, other: &Self) -> Result<Vec<SettingChange>, Problems> {
        Ok(changes(&self.tree()?, &other.tree()?))
    }

    pub(super) fn tree(&self) -> Result<Section, Problems> {
        let text = std::str::from_utf8(&self.document.0).map_err(|_| Problems::unexplained())?;
        let (root, _) = read_layer(Layer::text(NAME, text), &nothing_set)?;
        Ok(root)
    }

    /// Reads the settings that the cluster keeps.
    ///
    /// # Errors
    /// The keys and values that this release rejects.
    pub fn read(document: &str) -> Result<Self, Problems> {
        // Variables were filled in where the file was read.
        Ok(read_layer(Layer::text(NAME, document), &nothing_set)?.1)
    }

    /// Reads the cluster-wide part of a file, with variables from the environment of this process. What the
    /// file says of its node is not looked for on this machine.
    ///
    /// # Errors
    /// Every problem there is.
    pub fn of_file(path: &Path) -> Result<Self, Problems> {
        Ok(read_adjusted(Layer::file(path), &process_environment, |root, _| {
            *root = root.without_connections();
        })?
        .1)
    }
}

/// The data directory that a file configures. Problems with other keys are ignored.
///
/// # Errors
/// The file is not valid YAML, or `data_dir` is invalid.
pub fn data_dir(path: &Path) -> Result<PathBuf, Problems> {
    let layer = Layer::file(path).map_err(unfit)?;
    let layers = Figment::new().merge(layer);
    let mut check = Check::new(&layers, &process_environment);
    let root = RootKeys::from_section(&check.root(schema::ROOT));
    let mut problems = check.problems;
    problems.retain(|problem| problem.path == "data_dir");
    match (root.data_directory(), Problems::of(problems)) {
        (Some(folder), None) => Ok(folder),
        (_, problems) => Err(problems.unwrap_or_else(Problems::unexplained)),
    }
}

fn unfit(Unfit { problems, .. }: Unfit) -> Problems {
    Problems::of(problems).unwrap_or_else(Problems::unexplained)
}

pub(super) fn nothing_set(_: &str) -> Result<String, EnvironmentError> {
    Err(EnvironmentError::Unset)
}

fn read_layer(
    layer: Result<Layer, Unfit>,
    environment: Environment<'_>,
) -> Result<(Section, ClusterSettings), Problems> {
    read_adjusted(layer, environment, |_, _| {})
}

/// Lets `adjust` change the values, or report problems, before the rules over several keys are checked.
pub(super) fn read_adjusted(
    layer: Result<Layer, Unfit>,
    environment: Environment<'_>,
    adjust: impl FnOnce(&mut Section, &mut Vec<Problem>),
) -> Result<(Section, ClusterSettings), Problems> {
    let layer = layer.map_err(unfit)?;
    let mut warnings = layer.warnings();
    let layers = Figment::new().merge(layer);
    let mut check = Check::new(&layers, environment);
    let mut root = check.root(schema::ROOT);
    adjust(&mut root, &mut check.problems);
    warnings.extend(check.warnings);
    let mut problems = check.problems;
    let (mut settings, found) = build::settings(&root);
    settings.warnings.extend(warnings.iter().map(ToString::to_string));
    problems.extend(found);
    problems.extend(too_long(settings.document().len()));
    match Problems::of(problems) {
        Some(problems) => Err(problems.with_warnings(warnings)),
        None => Ok((root, settings)),
    }
}
