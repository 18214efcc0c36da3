//! Serializes the cluster-wide settings to the document that the cluster stores, and parses it back.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use figment::Figment;
use zeroize::Zeroizing;

use super::check::Check;
use super::cluster::{ClusterSettings, Statement};
use super::differences::{SettingChange, changes};
use super::effective::{INDENT, quoted, written};
use super::expand::{Environment, EnvironmentError, process_environment};
use super::field::FromSection;
use super::problem::{Problem, Problems};
use super::schema::{self, RootKeys, Scope};
use super::source::{Layer, Unfit};
use super::statement::{matters, works};
use super::tree::{Section, Value};
use super::{build, too_long, urls};

/// What the text is called in problems.
pub(super) const NAME: &str = "the cluster's settings";

/// What to write where a secret stands.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Secrets {
    Kept,
    LeftOut,
}

/// YAML of every cluster-wide value that is given and not the default: what the fingerprint is made
/// from, in the form of a file. Secret.
pub(super) fn document(root: &Section) -> Statement {
    let mut out = Zeroizing::new(String::new());
    section(root, 0, Secrets::Kept, &mut out);
    Statement(Arc::new(Zeroizing::new(out.as_bytes().to_vec())))
}

fn section(section: &Section, depth: usize, secrets: Secrets, out: &mut String) {
    let indent = " ".repeat(depth * INDENT);
    for key in section.keys.iter().filter(|key| works(key)) {
        let Some((value, _)) = section.values.get(key.name) else {
            continue;
        };
        let is_shared = key.scope != Scope::Node;
        match value {
            Value::Section(below) => {
                let mut inner = Zeroizing::new(String::new());
                self::section(below, depth + 1, secrets, &mut inner);
                if !inner.is_empty() {
                    out.push_str(&format!("{indent}{}:\n{}", key.name, *inner));
                }
            }
            Value::Sections(items) if is_shared => list(key.name, items, depth, secrets, out),
            Value::Texts(texts) if is_shared && matters(key, value) => {
                let texts: Vec<_> = texts.iter().map(|text| quoted(text)).collect();
                out.push_str(&format!("{indent}{}: [{}]\n", key.name, texts.join(", ")));
            }
            Value::Secret(secret) if is_shared && secrets == Secrets::Kept => {
                let text = Zeroizing::new(quoted(secret.expose()));
                out.push_str(&format!("{indent}{}: {}\n", key.name, *text));
            }
            _ if is_shared && matters(key, value) => {
                out.push_str(&format!("{indent}{}: {}\n", key.name, written(value)));
            }
            _ => {}
        }
    }
}

fn list(name: &str, items: &[Section], depth: usize, secrets: Secrets, out: &mut String) {
    let indent = " ".repeat(depth * INDENT);
    if items.is_empty() {
        out.push_str(&format!("{indent}{name}: []\n"));
        return;
    }
    out.push_str(&format!("{indent}{name}:\n"));
    for item in items {
        let mut inner = Zeroizing::new(String::new());
        section(item, depth + 2, secrets, &mut inner);
        // The first key of an item stands behind its dash.
        let dash = format!("{indent}  - ");
        out.push_str(&dash);
        out.push_str(inner.get(dash.len()..).unwrap_or("{}\n"));
    }
}

impl ClusterSettings {
    /// The settings as the cluster keeps them, sealed: a text that [`read`](Self::read) understands.
    /// Secret.
    #[must_use]
    pub fn document(&self) -> &[u8] {
        &self.document.0
    }

    /// The same for people: without secrets.
    ///
    /// # Errors
    /// This release does not understand them, which whoever has made them would have noticed.
    pub fn shown(&self) -> Result<String, Problems> {
        let mut out = String::new();
        section(&urls::redact_all(self.tree()?), 0, Secrets::LeftOut, &mut out);
        Ok(out)
    }

    /// What `other` says otherwise, in the order of the reference page.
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
    /// What this release does not understand of them.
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

/// The folder of the metadata of the node that is started with a file. Whatever else is wrong with the file, or
/// needs variables that are not set, is of no interest.
///
/// # Errors
/// The file is no YAML, or does not say.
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
