//! Redacts the keys of [`Form::Url`] for display, and restores them in edited settings.
//!
//! A URL in a list is shown as `https://host/<secret>#2`. The number is its item's position, so items with the same host
//! can be reordered or removed. A hash would do that too, but would let a reader test guesses of the token.

use std::collections::HashMap;

use node_common::url_origin;

use crate::REDACTED;
use crate::schema::Form;
use crate::schema::tree::{Section, Value, join};

/// The URL with a placeholder for everything but its origin.
pub(crate) fn redacted(url: &str) -> String {
    let origin = url_origin(url);
    if url.trim_end_matches('/').eq_ignore_ascii_case(&origin) {
        url.to_owned()
    } else {
        format!("{origin}/{REDACTED}")
    }
}

fn redacted_at(url: &str, position: Option<usize>) -> String {
    let shown = redacted(url);
    match position {
        Some(position) if shown != url => format!("{shown}#{position}"),
        _ => shown,
    }
}

/// Redacts every URL of a configuration.
pub(crate) fn redact_all(mut root: Section) -> Section {
    replace_urls(&mut root, None, &mut |found| {
        Value::Text(redacted_at(found.url, found.position))
    });
    root
}

/// Replaces each redacted URL with the one of `current` that is shown that way. Returns the paths of those without one.
pub(crate) fn restore(root: &mut Section, current: &Section) -> Vec<String> {
    let mut known = HashMap::new();
    replace_urls(&mut current.clone(), None, &mut |found| {
        let value = Value::Text(found.url.to_owned());
        known.insert(
            (found.schema_path(), redacted_at(found.url, found.position)),
            value.clone(),
        );
        value
    });
    let mut unknown = Vec::new();
    replace_urls(root, None, &mut |found| {
        if !found.url.contains(REDACTED) {
            return Value::Text(found.url.to_owned());
        }
        let kept = known.get(&(found.schema_path(), found.url.to_owned())).cloned();
        if kept.is_none() {
            unknown.push(join(found.section, found.key));
        }
        kept.unwrap_or(Value::Invalid)
    });
    unknown
}

/// Makes redacted URLs well-formed and keeps them distinct, so that a file can be validated without the cluster.
pub(crate) fn fill_placeholders(root: &mut Section) {
    let numbered = format!("{REDACTED}#");
    replace_urls(root, None, &mut |found| {
        Value::Text(found.url.replace(&numbered, "x").replace(REDACTED, "x"))
    });
}

struct FoundUrl<'a> {
    section: &'a str,
    key: &'static str,
    /// The position of its section in a list, from 1.
    position: Option<usize>,
    url: &'a str,
}

impl FoundUrl<'_> {
    /// Distinguishes keys of the same name in different lists.
    fn schema_path(&self) -> String {
        join(self.section.split('[').next().unwrap_or_default(), self.key)
    }
}

fn replace_urls(
    section: &mut Section,
    position: Option<usize>,
    replace: &mut dyn FnMut(FoundUrl<'_>) -> Value,
) {
    for key in section.keys {
        let Some((value, _)) = section.values.get_mut(key.name) else {
            continue;
        };
        match value {
            Value::Text(url) if matches!(key.form, Form::Url) => {
                *value = replace(FoundUrl {
                    section: &section.path,
                    key: key.name,
                    position,
                    url: url.as_str(),
                });
            }
            Value::Section(below) => replace_urls(below, position, replace),
            Value::Sections(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    replace_urls(item, Some(index + 1), replace);
                }
            }
            _ => {}
        }
    }
}
