//! The tree of parsed, type-checked configuration values.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::schema::{Form, Key, Scope};
use crate::values::forms::{self, ListenAddr};
use crate::values::secret::Secret;

/// A value in the form that its key demands.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    Text(String),
    Secret(Secret),
    Flag(bool),
    Count(u64),
    Ratio(f64),
    Size(u64),
    Time(Duration),
    Address(ListenAddr),
    Choice(&'static str),
    Texts(Vec<String>),
    Section(Section),
    Sections(Vec<Section>),
    /// It was given and is wrong; a problem says so.
    Invalid,
}

/// Where a value comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The file, or a layer above it.
    Given,
    /// The schema.
    Default,
}

/// The values of one section, by the canonical names of its keys.
#[derive(Clone, Debug)]
pub(crate) struct Section {
    pub(crate) keys: &'static [Key],
    pub(crate) path: String,
    pub(crate) values: BTreeMap<&'static str, (Value, Origin)>,
}

impl PartialEq for Section {
    /// The path says which keys there are, so they need no comparison of their own.
    fn eq(&self, other: &Self) -> bool {
        self.path == other.path && self.values == other.values
    }
}

impl Section {
    pub(crate) fn empty(keys: &'static [Key], path: String) -> Self {
        Self {
            keys,
            path,
            values: BTreeMap::new(),
        }
    }

    /// The root section without the backends' keys of [`Scope::Connection`].
    pub(crate) fn without_connections(&self) -> Self {
        let mut root = self.clone();
        if let Some((Value::Sections(backends), _)) = root.values.get_mut("backends") {
            for backend in backends {
                for key in backend.keys.iter().filter(|key| key.scope == Scope::Connection) {
                    backend.values.remove(key.name);
                }
            }
        }
        root
    }

    /// The path of a key of this section.
    pub(crate) fn path_of(&self, key: &str) -> String {
        join(&self.path, key)
    }

    /// The value of `key`; `None` if it is absent or invalid.
    pub(crate) fn value(&self, key: &str) -> Option<&Value> {
        debug_assert!(
            self.keys.iter().any(|known| known.name == key),
            "{} is not in the schema",
            self.path_of(key)
        );
        let (value, _) = self.values.get(key)?;
        (!matches!(value, Value::Invalid)).then_some(value)
    }

    /// Whether the file says something about `key`, right or wrong.
    pub(crate) fn gives(&self, key: &str) -> bool {
        matches!(self.values.get(key), Some((_, Origin::Given)))
    }

    /// A text; `None` if the key is absent or invalid.
    pub(crate) fn text(&self, key: &str) -> Option<&str> {
        match self.value(key) {
            Some(Value::Text(text)) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn section(&self, key: &str) -> Section {
        match self.value(key) {
            Some(Value::Section(section)) => section.clone(),
            _ => {
                let children = self
                    .keys
                    .iter()
                    .find(|known| known.name == key)
                    .map_or(&[][..], Key::children);
                Self::empty(children, self.path_of(key))
            }
        }
    }

    pub(crate) fn sections(&self, key: &str) -> &[Section] {
        match self.value(key) {
            Some(Value::Sections(sections)) => sections,
            _ => &[],
        }
    }
}

/// The path of `key` below `path`.
pub(crate) fn join(path: &str, key: &str) -> String {
    if path.is_empty() {
        key.to_owned()
    } else {
        format!("{path}.{key}")
    }
}

/// Reads a text in the given form. Sections and lists are not texts.
pub(crate) fn read(form: Form, text: &str) -> Result<Value, String> {
    let bound = |inside: bool, low: String, high: String| {
        if inside {
            Ok(())
        } else {
            Err(format!("must be between {low} and {high}"))
        }
    };
    let value = match form {
        Form::Text | Form::Url | Form::Secret | Form::Path if text.is_empty() => {
            return Err("must not be empty".to_owned());
        }
        Form::Text | Form::Url | Form::Path if text.chars().any(char::is_control) => {
            return Err("must not contain control characters".to_owned());
        }
        Form::Text | Form::Url => Value::Text(text.to_owned()),
        Form::Json => {
            serde_json::from_str::<serde::de::IgnoredAny>(text)
                .map_err(|error| format!("not JSON: {error}"))?;
            // Valid JSON has these characters only between tokens.
            let line: String = text.split(['\n', '\r', '\t']).map(str::trim).collect();
            read(Form::Text, &line)?
        }
        Form::Secret => Value::Secret(Secret::new(text.to_owned())),
        Form::Path if !text.starts_with('/') => return Err("expected an absolute path".to_owned()),
        Form::Path => Value::Text(text.to_owned()),
        Form::Flag => Value::Flag(forms::parse_flag(text)?),
        Form::Count(low, high) => {
            let count = text.parse::<u64>().map_err(|_| "expected a whole number")?;
            bound((low..=high).contains(&count), low.to_string(), high.to_string())?;
            Value::Count(count)
        }
        Form::Ratio => match text.parse::<f64>() {
            Ok(ratio) if (0.0..=1.0).contains(&ratio) => Value::Ratio(ratio),
            _ => return Err("expected a number from 0 to 1".to_owned()),
        },
        Form::Decimal => match text.parse::<f64>() {
            Ok(number) if (0.0..=1e9).contains(&number) => Value::Ratio(number.abs()),
            _ => return Err(expected(form).to_owned()),
        },
        Form::Size(low, high) => {
            let size = forms::parse_size(text)?;
            bound(
                (low..=high).contains(&size),
                forms::format_size(low),
                forms::format_size(high),
            )?;
            Value::Size(size)
        }
        Form::SizeOrAuto(..) if text.eq_ignore_ascii_case("auto") => Value::Choice("auto"),
        Form::SizeOrAuto(..) if forms::parse_flag(text) == Ok(false) || forms::parse_size(text) == Ok(0) => {
            Value::Size(0)
        }
        Form::SizeOrAuto(low, high) => {
            read(Form::Size(low, high), text).map_err(|why| format!("{why}, or `auto` or `off`"))?
        }
        Form::Time(low, high) => {
            let time = forms::parse_duration(text)?;
            bound(
                (low..=high).contains(&time),
                forms::format_duration(low),
                forms::format_duration(high),
            )?;
            Value::Time(time)
        }
        // `false` too: Helm and other YAML 1.1 tools turn an unquoted `off` into it.
        Form::TimeOrOff(_) if forms::parse_flag(text) == Ok(false) => Value::Time(Duration::ZERO),
        Form::TimeOrOff(high) => {
            read(Form::Time(Duration::ZERO, high), text).map_err(|why| format!("{why}, or `off`"))?
        }
        Form::Address => Value::Address(forms::parse_address(text)?),
        Form::Endpoint => Value::Address(forms::parse_endpoint(text)?),
        Form::Choice(choices) => match choices.iter().find(|choice| choice.eq_ignore_ascii_case(text)) {
            Some(choice) => Value::Choice(choice),
            None => return Err(format!("expected one of {}", choices.join(", "))),
        },
        Form::Texts | Form::Secrets | Form::Section(_) | Form::Sections(_) | Form::Any => {
            return Err(expected(form).to_owned());
        }
    };
    Ok(value)
}

/// What a value of this form looks like, for messages.
pub(crate) fn expected(form: Form) -> &'static str {
    match form {
        Form::Text | Form::Url | Form::Secret => "expected a string; quote numbers and words such as `true`",
        Form::Json => "expected JSON as a string; write `|` after the key, and indent the JSON below it",
        Form::Path => "expected an absolute path",
        Form::Flag => "expected true or false",
        Form::Count(..) => "expected a whole number",
        Form::Ratio => "expected a number from 0 to 1",
        Form::Decimal => "expected a number from 0 to 1000000000, such as 0.09",
        Form::Size(..) => "expected a number of bytes, such as 10737418240, 256MB or 10GiB",
        Form::SizeOrAuto(..) => "expected a size such as 10GiB, `auto` or `off`",
        Form::Time(..) => "expected a duration with a unit, such as 500ms, 30s, 5m or 1h30m",
        Form::TimeOrOff(_) => "expected a duration with a unit, such as 30m, 24h or 7d, or `off`",
        Form::Address => "expected a listen address, such as \":9000\" or \"127.0.0.1:9000\"",
        Form::Endpoint => "expected a host and port, such as \"node-1.example.com:9100\"",
        Form::Choice(_) => "expected a single word; quote numbers",
        Form::Texts | Form::Secrets => "expected a list of strings",
        Form::Section(_) => "expected a section (a mapping of keys)",
        Form::Sections(_) => "expected a list of sections, each starting with `-`",
        Form::Any => "this value is not parsed",
    }
}
