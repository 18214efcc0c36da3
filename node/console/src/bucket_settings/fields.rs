//! Fields that several forms of a bucket have.

use api_s3::documents::RuleEdit;
use maud::{Html, html};

use crate::html::{hidden, input, integer_input};
use crate::objects::refuse_dot_segments;
use crate::params::Params;
use crate::problem::Problem;

/// The length of the longest key.
const MAX_TEXT: usize = 1024;

pub(super) fn number_input(label: &str, name: &str, value: Option<u32>, hint: &str) -> Html {
    let value = value.map(|value| value.to_string()).unwrap_or_default();
    integer_input(label, name, &value, hint)
}

/// S3 clients read these numbers as signed 32-bit integers.
pub(super) fn number(form: &Params, name: &str) -> Result<Option<u32>, Problem> {
    form.parsed(name, |text| {
        let number = text
            .parse::<i32>()
            .ok()
            .and_then(|number| u32::try_from(number).ok());
        number.ok_or("enter a whole number without a sign, up to 2,147,483,647.")
    })
}

/// Whether a text passes through an input field and XML unchanged.
pub(super) fn is_plain(text: &str) -> bool {
    text.len() <= MAX_TEXT
        && !text
            .chars()
            .any(|c| c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}'))
}

pub(super) fn plain(name: &str, text: &str) -> Result<String, Problem> {
    if is_plain(text) {
        return Ok(text.to_owned());
    }
    Err(Problem::field(
        name,
        format!("use at most {MAX_TEXT} bytes, without control characters."),
    ))
}

/// A field with a key or a prefix, for [`path`].
pub(super) fn path_input(label: &str, name: &str, stored: &str, hint: &str) -> Html {
    let hint = if has_unusual_start(stored) {
        hint.to_owned()
    } else {
        format!("{hint} A leading slash is dropped.")
    };
    html! { (input(label, name, stored, &hint)) (hidden(&format!("stored_{name}"), stored)) }
}

fn has_unusual_start(path: &str) -> bool {
    path.starts_with(|c: char| c == '/' || c.is_whitespace())
}

/// A key or a prefix as people type it. Keys can start with a slash or a space, so an unchanged value is kept, and so
/// is the start of a value that replaces such a key.
pub(super) fn path(form: &Params, name: &str) -> Result<String, Problem> {
    let sent = form.verbatim(name);
    let stored = form.verbatim(&format!("stored_{name}"));
    if sent == stored {
        return plain(name, sent);
    }
    let typed = if has_unusual_start(stored) {
        sent.trim_end()
    } else {
        form.typed_prefix(name)
    };
    refuse_dot_segments(name, typed)?;
    plain(name, typed)
}

/// Like [`path`] for the field `prefix`. Trimming must not make a rule publish or expire more objects.
pub(super) fn prefix(form: &Params) -> Result<String, Problem> {
    let sent = form.verbatim("prefix");
    let prefix = path(form, "prefix")?;
    if prefix.is_empty() && !sent.is_empty() {
        return Err(Problem::field(
            "prefix",
            "enter a folder such as photos/, or leave it empty for the whole bucket.",
        ));
    }
    if !sent.ends_with(&prefix) && !prefix.ends_with('/') {
        return Err(Problem::field(
            "prefix",
            "remove the space at its end. For a prefix that ends in one, use an S3 client.",
        ));
    }
    Ok(prefix)
}

/// The position of the rule to remove.
pub(super) fn position(form: &Params) -> Result<usize, Problem> {
    let index = form.parsed("rule", str::parse::<usize>)?;
    index.ok_or_else(|| Problem::invalid("The form names no rule. Reload the page."))
}

pub(super) fn add_or_replace<T>(form: &Params, fields: T) -> Result<RuleEdit<T>, Problem> {
    Ok(match form.parsed("rule", str::parse::<usize>)? {
        Some(index) => RuleEdit::Replace(index, fields),
        None => RuleEdit::Add(fields),
    })
}

/// Such as `1 day` or `2 days`.
pub(super) fn amount(number: u32, unit: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {unit}{plural}")
}

#[cfg(test)]
mod tests {
    use super::{Params, prefix};

    #[test]
    fn prefix_is_read_as_typed_unless_it_is_stored() {
        for (form, expected) in [
            ("prefix=+/docs/+", Some("docs/")),
            ("prefix=", Some("")),
            ("prefix=&stored_prefix=a/", Some("")),
            ("prefix=/logs/+&stored_prefix=/logs/+", Some("/logs/ ")),
            ("prefix=/logs/old/&stored_prefix=/logs/", Some("/logs/old/")),
            ("prefix=Draft+", None),
            ("prefix=/", None),
            ("prefix=../docs/", None),
        ] {
            let params = Params::parse(form.as_bytes()).unwrap();
            assert_eq!(prefix(&params).ok().as_deref(), expected, "{form}");
        }
    }
}
