//! Canonical text of the cluster-wide settings, used to compute their fingerprint.

use std::fmt;
use std::sync::Arc;

use zeroize::Zeroizing;

use crate::schema::tree::{Section, Value, read};
use crate::schema::{Key, KeySupport, Scope};
use crate::values::forms::{format_duration, format_size};

/// The canonical text that a fingerprint is made from; secret.
#[derive(Clone, Default)]
pub(crate) struct Statement(pub(crate) Arc<Zeroizing<Vec<u8>>>);

impl fmt::Debug for Statement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Statement(..)")
    }
}

/// One line per cluster-wide value that is given and not the default, in the order of the keys'
/// names. Defaults are left out so that a key added later changes nothing until it is set.
pub(crate) fn statement(root: &Section) -> Statement {
    let mut out = Zeroizing::new(Vec::new());
    section(root, &mut out);
    Statement(Arc::new(out))
}

fn section(section: &Section, out: &mut Vec<u8>) {
    for (name, (value, _)) in &section.values {
        let Some(key) = section.keys.iter().find(|key| key.name == *name) else {
            continue;
        };
        if !works(key) {
            continue;
        }
        match value {
            Value::Section(below) => self::section(below, out),
            Value::Sections(items) if key.scope != Scope::Node => {
                line(&section.path_of(name), &items.len().to_string(), out);
                items.iter().for_each(|item| self::section(item, out));
            }
            _ if key.scope != Scope::Node && matters(key, value) => {
                let text = Zeroizing::new(text(value));
                line(&section.path_of(name), &text, out);
            }
            _ => {}
        }
    }
}

pub(crate) fn works(key: &Key) -> bool {
    matches!(
        key.standing,
        KeySupport::Works | KeySupport::NotBuilt { .. } | KeySupport::GoesWith(_)
    )
}

pub(crate) fn matters(key: &Key, value: &Value) -> bool {
    !key.default
        .and_then(|text| read(key.form, text).ok())
        .is_some_and(|default| default == *value)
}

/// The length prefix keeps the encoding unambiguous.
fn line(path: &str, text: &str, out: &mut Vec<u8>) {
    out.extend_from_slice(format!("{path}={}:", text.len()).as_bytes());
    out.extend_from_slice(text.as_bytes());
    out.push(b'\n');
}

fn text(value: &Value) -> String {
    match value {
        Value::Text(text) => text.clone(),
        Value::Secret(secret) => secret.expose().to_owned(),
        Value::Flag(flag) => flag.to_string(),
        Value::Count(count) => count.to_string(),
        Value::Ratio(ratio) => ratio.to_string(),
        Value::Size(size) => format_size(*size),
        Value::Time(time) => format_duration(*time),
        Value::Address(address) => address.to_string(),
        Value::Choice(choice) => (*choice).to_owned(),
        Value::Texts(texts) => texts
            .iter()
            .map(|text| format!("{}:{text},", text.len()))
            .collect(),
        Value::Section(_) | Value::Sections(_) | Value::Invalid => String::new(),
    }
}
