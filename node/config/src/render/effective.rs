//! Prints the effective configuration, with defaults filled in and secrets redacted.

use std::fmt::{self, Write};

use crate::render::urls;
use crate::schema::tree::{Origin, Section, Value};
use crate::schema::{Change, Key, KeySupport, Scope};
use crate::values::forms::{format_duration, format_size};

/// The placeholder for a secret.
pub const REDACTED: &str = "<secret>";

/// Spaces of one level of YAML.
pub(crate) const INDENT: usize = 2;

/// A configuration with every default, to be shown and compared. `Display` writes YAML without
/// secrets.
#[derive(Clone, Debug, PartialEq)]
pub struct Effective {
    /// The values of the file and the defaults of the schema.
    pub(crate) tree: Section,
    /// The section, key and value in effect of keys whose default is decided in code. They apply where the file
    /// does not give them.
    pub(crate) implied: Vec<(&'static str, &'static str, Value)>,
}

/// A key whose value differs between two configurations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// Dotted path of the key; that of the list for anything within a list.
    pub path: String,
    /// When the new value takes effect.
    pub takes_effect: TakesEffect,
}

/// When a changed value takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TakesEffect {
    /// At a reload.
    Now,
    /// At the next start.
    AtRestart,
}

impl Effective {
    /// The tree with the implied values.
    fn with_implied(&self) -> Section {
        let mut tree = self.tree.clone();
        for (section, key, value) in &self.implied {
            if let Some((Value::Section(section), _)) = tree.values.get_mut(section)
                && !section.gives(key)
            {
                section.values.insert(*key, (value.clone(), Origin::Default));
            }
        }
        tree
    }

    /// The keys that differ in `newer`, in the order of the reference page.
    #[must_use]
    pub fn differences(&self, newer: &Self) -> Vec<Difference> {
        let mut found = Vec::new();
        differences(&self.with_implied(), &newer.with_implied(), &mut found);
        found
    }

    /// The node keys that differ in `newer` and take effect only at the next start.
    #[must_use]
    pub fn node_keys_awaiting_restart(&self, newer: &Self) -> Vec<String> {
        // Without the implied values: below feature level 11, spelling one out is a change.
        let mut found = Vec::new();
        differences(&self.tree, &newer.tree, &mut found);
        let waiting = found
            .into_iter()
            .filter(|difference| difference.takes_effect == TakesEffect::AtRestart);
        waiting
            .map(|difference| difference.path)
            .filter(|path| is_node_key(self.tree.keys, path))
            .collect()
    }
}

fn is_node_key(keys: &[Key], path: &str) -> bool {
    let (name, rest) = path.split_once('.').unwrap_or((path, ""));
    let key = keys.iter().find(|key| key.name == name);
    key.is_some_and(|key| key.scope == Scope::Node || is_node_key(key.children(), rest))
}

fn differences(old: &Section, new: &Section, found: &mut Vec<Difference>) {
    for key in old.keys {
        let value = |section: &Section| section.values.get(key.name).map(|(value, _)| value.clone());
        match (value(old), value(new)) {
            (Some(Value::Section(old)), Some(Value::Section(new))) => differences(&old, &new, found),
            // Where a value stands in a list says nothing about what it is compared with.
            (old_value, new_value) if !same(old_value.as_ref(), new_value.as_ref()) => {
                found.push(Difference {
                    path: old.path_of(key.name),
                    takes_effect: match key.change {
                        Change::Reload => TakesEffect::Now,
                        Change::Restart => TakesEffect::AtRestart,
                    },
                });
            }
            _ => {}
        }
    }
}

/// Equal in value, whether given or by default.
fn same(old: Option<&Value>, new: Option<&Value>) -> bool {
    match (old, new) {
        (Some(Value::Sections(old)), Some(Value::Sections(new))) => {
            old.len() == new.len()
                && old.iter().zip(new).all(|(old, new)| {
                    let mut found = Vec::new();
                    differences(old, new, &mut found);
                    found.is_empty()
                })
        }
        (old, new) => old == new,
    }
}

impl fmt::Display for Effective {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::new();
        write_section(&urls::redact_all(self.with_implied()), 0, &mut text)?;
        f.write_str(&text)
    }
}

/// Keys of features that do not exist are shown only where the file names them, and those that go with
/// another key of their section only beside one that does.
fn is_shown(key: &Key, origin: Origin, section: &Section) -> bool {
    match key.standing {
        _ if origin == Origin::Given => true,
        KeySupport::Works | KeySupport::NotBuilt { .. } => true,
        KeySupport::GoesWith(_) => section.keys.iter().any(|other| decides(other, section)),
        KeySupport::NoEffect(_) => false,
    }
}

/// Whether this key was given and switches something on.
fn decides(key: &Key, section: &Section) -> bool {
    key.standing == KeySupport::Works && section.gives(key.name)
}

fn write_section(section: &Section, depth: usize, out: &mut String) -> fmt::Result {
    let indent = " ".repeat(depth * INDENT);
    for key in section.keys {
        let Some((value, origin)) = section.values.get(key.name) else {
            continue;
        };
        if !is_shown(key, *origin, section) {
            continue;
        }
        match value {
            Value::Section(below) => {
                let mut inner = String::new();
                write_section(below, depth + 1, &mut inner)?;
                if !inner.is_empty() {
                    write!(out, "{indent}{}:\n{inner}", key.name)?;
                }
            }
            Value::Sections(items) if items.is_empty() => writeln!(out, "{indent}{}: []", key.name)?,
            Value::Sections(items) => {
                writeln!(out, "{indent}{}:", key.name)?;
                for item in items {
                    let mut inner = String::new();
                    write_section(item, depth + 2, &mut inner)?;
                    // The first key of an item stands behind its dash.
                    let dash = format!("{indent}  - ");
                    out.push_str(&dash);
                    out.push_str(inner.get(dash.len()..).unwrap_or("{}\n"));
                }
            }
            Value::Texts(texts) => {
                let items: Vec<_> = texts.iter().map(|text| quoted(text)).collect();
                writeln!(out, "{indent}{}: [{}]", key.name, items.join(", "))?;
            }
            scalar => writeln!(out, "{indent}{}: {}", key.name, written(scalar))?,
        }
    }
    Ok(())
}

pub(crate) fn written(value: &Value) -> String {
    match value {
        Value::Text(text) => quoted(text),
        Value::Secret(_) => format!("{REDACTED:?}"),
        Value::Flag(flag) => flag.to_string(),
        Value::Count(count) => count.to_string(),
        Value::Ratio(ratio) => ratio.to_string(),
        Value::Size(size) => format_size(*size),
        Value::Time(time) => format_duration(*time),
        Value::Address(address) => quoted(&address.to_string()),
        Value::Choice(choice) => quoted(choice),
        Value::Texts(_) | Value::Section(_) | Value::Sections(_) | Value::Invalid => "null".to_owned(),
    }
}

/// Plain where YAML could not take it for anything but text, else in double quotes. A dollar is
/// doubled, so that what is printed can be read again.
pub(crate) fn quoted(text: &str) -> String {
    const WORDS: [&str; 9] = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.' | b'/');
    let starts_plain = text
        .bytes()
        .next()
        .is_some_and(|byte| byte.is_ascii_alphabetic() || byte == b'/');
    if starts_plain && text.bytes().all(plain) && !WORDS.contains(&text.to_ascii_lowercase().as_str()) {
        return text.to_owned();
    }
    serde_json::Value::from(text.replace('$', "$$")).to_string()
}
