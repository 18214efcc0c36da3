//! Fields that several forms of a bucket have.

use api_s3::documents::RuleEdit;
use maud::Html;

use crate::html::integer_input;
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
    Err(Problem::invalid(format!(
        "Invalid {name}: use at most {MAX_TEXT} bytes, without control characters."
    )))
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
