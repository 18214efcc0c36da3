//! Parses YAML into figment values, resolves merge keys, and limits nesting and alias expansion.

use std::fmt;
use std::str::Chars;

use figment::value::{Dict, Empty, Tag, Value};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, IgnoredAny, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};

use crate::problem::Problem;
use crate::schema::ROOT;
use crate::schema::tree::join;

/// Maximum nesting of mappings and lists.
const MAX_DEPTH: usize = 32;

/// Maximum size after alias expansion. Each key and value counts as its text, its path and `NODE_BYTES`. The largest
/// settings that a cluster can store fit.
const MAX_EXPANDED_BYTES: usize = 16 << 20;
const NODE_BYTES: usize = 32;

const MERGE_KEY: &str = "<<";

/// Top-level keys with this prefix are ignored, as in Docker Compose, so that they can hold anchors.
const EXTENSION_PREFIX: &str = "x-";

/// Returns the top-level mapping with the problems that still allow it to be checked: duplicate keys, keys that are
/// not strings, tags and invalid merges. `name` identifies the text in messages.
pub(crate) fn parse(name: &str, yaml: &str) -> Result<(Dict, Vec<Problem>), String> {
    if let Some(line) = line_nested_too_deep(yaml) {
        return Err(too_deep(name, line));
    }
    let mut state = State::default();
    let mut root = None;
    for document in yaml_serde::Deserializer::from_str(yaml) {
        let node = Node {
            path: String::new(),
            depth: 0,
            state: &mut state,
        };
        let value = node.deserialize(document);
        match value.map_err(|error| state.explain(name, yaml, &error))? {
            // For example after a trailing `---`.
            Value::Empty(..) => {}
            _ if root.is_some() => {
                return Err(format!(
                    "{name} has more than one YAML document; remove the `---` between them"
                ));
            }
            Value::Dict(_, dict) => root = Some(dict),
            _ => return Err(format!("{name} must be a mapping of sections such as `server:`")),
        }
    }
    let mut root = root.unwrap_or_default();
    root.retain(|key, value| !state.is_template(key, value));
    Ok((root, state.problems))
}

fn too_deep(name: &str, line: usize) -> String {
    format!("{name} is nested more than {MAX_DEPTH} levels deep at line {line}")
}

/// Finds excessive nesting of `[` and `{` before parsing. The parser reads a whole document before `Node` sees any of
/// it, and is very slow on deep nesting. This scan may undercount; `Node` enforces the exact limit.
fn line_nested_too_deep(yaml: &str) -> Option<usize> {
    let mut depth = 0_usize;
    for (number, line) in (1..).zip(yaml.lines()) {
        let mut starts_token = true;
        let mut chars = line.chars();
        while let Some(c) = chars.next() {
            match c {
                '#' if starts_token => break,
                '"' | '\'' if starts_token => skip_quoted(&mut chars, c),
                '[' | '{' if starts_token => depth += 1,
                ']' | '}' => depth = depth.saturating_sub(1),
                _ => {}
            }
            if depth > MAX_DEPTH {
                return Some(number);
            }
            starts_token = c.is_whitespace() || (depth > 0 && matches!(c, '[' | '{' | ',' | ':'));
        }
    }
    None
}

/// Advances past the closing quote.
fn skip_quoted(chars: &mut Chars<'_>, quote: char) {
    while let Some(c) = chars.next() {
        let escapes_next = match quote {
            '"' => c == '\\',
            _ => c == quote && chars.as_str().starts_with(quote),
        };
        if escapes_next {
            chars.next();
        } else if c == quote {
            return;
        }
    }
}

/// State shared by all nodes of a text.
#[derive(Default)]
struct State {
    problems: Vec<Problem>,
    /// The mappings that merge keys refer to.
    merged: Vec<Dict>,
    expanded_bytes: usize,
    too_deep: bool,
}

impl State {
    fn report(&mut self, path: &str, message: &str) {
        self.problems.push(Problem::new(path, message));
    }

    fn charge<E: Error>(&mut self, bytes: usize) -> Result<(), E> {
        self.expanded_bytes += bytes;
        if self.expanded_bytes > MAX_EXPANDED_BYTES {
            return Err(E::custom("expansion limit exceeded"));
        }
        Ok(())
    }

    /// Adds the keys that `dict` lacks from a mapping, or from a list of mappings in which the first has precedence.
    fn merge(&mut self, dict: &mut Dict, sources: Value, path: &str) {
        let sources = match sources {
            Value::Array(_, sources) => sources,
            source => vec![source],
        };
        for source in sources {
            let Value::Dict(_, source) = source else {
                let message = "expected a mapping or a list of mappings, as in `<<: *defaults`";
                self.report(&join(path, MERGE_KEY), message);
                return;
            };
            for (key, value) in &source {
                dict.entry(key.clone()).or_insert_with(|| value.clone());
            }
            self.merged.push(source);
        }
    }

    /// Whether a top-level key exists only to hold anchors. An unknown key that is not merged anywhere is kept, so
    /// that it is reported.
    fn is_template(&self, key: &str, value: &Value) -> bool {
        let is_known = ROOT.iter().any(|known| known.is_called(key));
        key.starts_with(EXTENSION_PREFIX)
            || (!is_known && value.as_dict().is_some_and(|dict| self.merged.contains(dict)))
    }

    fn explain(&self, name: &str, yaml: &str, error: &yaml_serde::Error) -> String {
        if self.expanded_bytes > MAX_EXPANDED_BYTES {
            let limit = MAX_EXPANDED_BYTES >> 20;
            return format!("{name} expands to more than {limit} MiB; use fewer aliases or values");
        }
        match error.location() {
            Some(at) if self.too_deep => too_deep(name, at.line()),
            Some(at) if yaml.as_bytes().get(at.index()) == Some(&b'\t') => {
                format!("line {} of {name} is indented with a tab; use spaces", at.line())
            }
            _ => format!("{name} is not valid YAML: {error}"),
        }
    }
}

/// Deserializes the value at one position in a document.
struct Node<'a> {
    path: String,
    /// Number of enclosing mappings and lists.
    depth: usize,
    state: &'a mut State,
}

impl Node<'_> {
    fn child(&mut self, path: String) -> Node<'_> {
        Node {
            path,
            depth: self.depth + 1,
            state: self.state,
        }
    }
}

impl<'de> DeserializeSeed<'de> for Node<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        if self.depth > MAX_DEPTH {
            self.state.too_deep = true;
            return Err(D::Error::custom("depth limit exceeded"));
        }
        self.state.charge::<D::Error>(NODE_BYTES + self.path.len())?;
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Node<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a configuration value")
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        Ok(Value::from(value))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Value, E> {
        Ok(Value::from(value))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Value, E> {
        Ok(Value::from(value))
    }

    fn visit_i128<E: Error>(self, value: i128) -> Result<Value, E> {
        Ok(Value::from(value))
    }

    fn visit_u128<E: Error>(self, value: u128) -> Result<Value, E> {
        Ok(Value::from(value))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        Ok(Value::from(value))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Value, E> {
        self.state.charge::<E>(value.len())?;
        Ok(Value::from(value))
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Empty(Tag::Default, Empty::Unit))
    }

    fn visit_none<E: Error>(self) -> Result<Value, E> {
        self.visit_unit()
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Value, A::Error> {
        let mut values: Vec<Value> = Vec::new();
        loop {
            let path = format!("{}[{}]", self.path, values.len());
            match items.next_element_seed(self.child(path))? {
                Some(value) => values.push(value),
                None => return Ok(Value::from(values)),
            }
        }
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut entries: A) -> Result<Value, A::Error> {
        let mut dict = Dict::new();
        while let Some(key) = entries.next_key_seed(self.child(self.path.clone()))? {
            let Value::String(_, key) = key else {
                self.state
                    .report(&self.path, "a key in this section is not a string; quote it");
                entries.next_value::<IgnoredAny>()?;
                continue;
            };
            let path = join(&self.path, &key);
            if dict.contains_key(&key) {
                self.state.report(&path, "is a duplicate key");
            }
            let value = entries.next_value_seed(self.child(path))?;
            dict.insert(key, value);
        }
        if let Some(sources) = dict.remove(MERGE_KEY) {
            self.state.merge(&mut dict, sources, &self.path);
        }
        Ok(Value::from(dict))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<Value, A::Error> {
        self.state
            .report(&self.path, "YAML tags (!name) are not supported");
        let (_, content) = tagged.variant::<IgnoredAny>()?;
        content.newtype_variant::<IgnoredAny>()?;
        Ok(Value::Empty(Tag::Default, Empty::Unit))
    }
}
