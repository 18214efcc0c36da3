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

/// The field `prefix` of a rule, for [`prefix`].
pub(super) fn prefix_input(stored: &str, hint: &str) -> Html {
    html! { (input("Prefix", "prefix", stored, hint)) (hidden("stored_prefix", stored)) }
}

/// The field `prefix` as people type it. A stored prefix is kept, because keys can start with a slash or a space.
pub(super) fn prefix(form: &Params) -> Result<String, Problem> {
    let sent = form.verbatim("prefix");
    if sent == form.verbatim("stored_prefix") {
        return plain("prefix", sent);
    }
    let typed = form.typed_prefix("prefix");
    // A slip must not publish or expire every object.
    if typed.is_empty() && !sent.is_empty() {
        return Err(Problem::field(
            "prefix",
            "enter a folder such as photos/, or leave it empty for the whole bucket.",
        ));
    }
    refuse_dot_segments("prefix", typed)?;
    plain("prefix", typed)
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
            ("prefix=/", None),
            ("prefix=../docs/", None),
        ] {
            let params = Params::parse(form.as_bytes()).unwrap();
            assert_eq!(prefix(&params).ok().as_deref(), expected, "{form}");
        }
    }
}
