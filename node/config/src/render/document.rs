//! Serializes the cluster-wide settings to the document that the cluster stores.

use std::sync::Arc;

use zeroize::Zeroizing;

use crate::render::effective::{INDENT, quoted, written};
use crate::render::statement::{Statement, matters, works};
use crate::render::urls;
use crate::schema::Scope;
use crate::schema::tree::{Section, Value};

/// Whether secrets are written or redacted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Secrets {
    Kept,
    LeftOut,
}

/// YAML of every cluster-wide value that is given and not the default: what the fingerprint is made
/// from, in the form of a file. Secret.
pub(crate) fn document(root: &Section) -> Statement {
    let mut out = Zeroizing::new(String::new());
    section(root, 0, Secrets::Kept, &mut out);
    Statement(Arc::new(Zeroizing::new(out.as_bytes().to_vec())))
}

/// The document with its secrets and URLs redacted.
pub(crate) fn redacted_document(root: Section) -> String {
    let mut out = String::new();
    section(&urls::redact_all(root), 0, Secrets::LeftOut, &mut out);
    out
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
