//! Puts the refusal of a backend's settings into the terms of the form, and marks the field to correct.

use http::StatusCode;
use node_cluster::attachment::trial::DETAILS;

use super::{SECRET, limit_fields};
use crate::params::Params;
use crate::problem::Problem;

/// The other fields, which have the names of their keys, with their labels.
const LABELS: [(&str, &str); 9] = [
    ("provider", "Provider"),
    ("endpoint", "Endpoint"),
    ("bucket", "Bucket"),
    ("region", "Region"),
    ("prefix", "Prefix"),
    ("access_key_id", "Access key"),
    (SECRET, "Secret key"),
    ("node", "Node"),
    ("path", "Directory"),
];

/// Causes that name no key, and the field that they are about.
const UNNAMED_CAUSES: [(&str, &str); 3] = [
    ("the access key may be read-only", "access_key_id"),
    ("it does not respond", "endpoint"),
    ("its data is not there", "bucket"),
];

/// Remedies for a configuration file or a command, and those for the form.
const REMEDIES: [(&str, &str); 4] = [
    (
        "set `force_path_style: true` (--path-style true)",
        "use path-style addresses",
    ),
    ("set `region: ", "set `region` to `"),
    ("unset the key", "leave the field empty"),
    (", or list the operations that this limit counts", ""),
];

/// Pairs of a field's name and its key.
fn keys() -> impl Iterator<Item = (&'static str, &'static str)> {
    let limits = limit_fields().map(|field| (field.name, field.key));
    limits.chain(LABELS.map(|(key, _)| (key, key)))
}

pub(super) fn reword(form: &Params, problem: Problem) -> Problem {
    if !matches!(problem.status, StatusCode::BAD_REQUEST | StatusCode::CONFLICT) {
        return problem;
    }
    let message = problem.message.as_str();
    let found = failed_trial(form, message)
        .or_else(|| invalid_key(message))
        .or_else(|| taken_name(message));
    let Some((name, why)) = found.filter(|(name, _)| form.has(name)) else {
        return problem;
    };
    let mut reworded = Problem::field(name, with_labels(why));
    reworded.status = problem.status;
    reworded
}

/// Names a limit by its label in a warning of the form `backends[N].KEY: TEXT`.
pub(super) fn reword_warning(warning: String) -> String {
    let labelled = |warning: &str| {
        let (_, rest) = warning.strip_prefix("backends[")?.split_once("].")?;
        let (key, text) = rest.split_once(": ")?;
        let field = limit_fields().find(|field| field.key == key)?;
        Some(format!("“{}” {text}", field.label))
    };
    labelled(&warning).unwrap_or(warning)
}

/// The field that the cause names first, and the cause without its details.
fn failed_trial(form: &Params, message: &str) -> Option<(&'static str, String)> {
    let rest = message.strip_prefix("Nothing was changed")?;
    let cause = match rest.split_once("fails with the new settings: ") {
        Some((_, cause)) => cause,
        None => rest.trim_start_matches(", because ").trim_start_matches(": "),
    };
    let cause = cause.split(DETAILS).next()?;
    let position = |key: &str| {
        ["`", ":"]
            .iter()
            .find_map(|end| cause.find(&format!("`{key}{end}")))
    };
    let named = keys()
        .filter_map(|(name, key)| Some((position(key)?, name)))
        .min();
    let unnamed = UNNAMED_CAUSES
        .into_iter()
        .find(|(words, _)| cause.contains(words));
    let name = match named {
        _ if form.has("path") => "path",
        Some((_, name)) => name,
        None => unnamed?.1,
    };
    Some((name, format!("{cause}. Nothing was changed.")))
}

/// The first of the lines `KEY: PROBLEM` that the settings' parser returns.
fn invalid_key(message: &str) -> Option<(&'static str, String)> {
    let (path, why) = message.lines().next()?.split_once(": ")?;
    // A request limit is named by its position in a list, but the problem quotes its class.
    let is_class = |key: &str| {
        let class = key.strip_prefix("request_limits.");
        class.is_some_and(|class| why.starts_with(&format!("\"{class}\"")))
    };
    let (name, _) = keys().find(|&(_, key)| key.eq_ignore_ascii_case(path) || is_class(key))?;
    Some((name, why.to_owned()))
}

fn taken_name(message: &str) -> Option<(&'static str, String)> {
    let is_taken = message.contains(" exists; choose another name");
    is_taken.then(|| ("name", "a backend has this name; choose another.".to_owned()))
}

fn with_labels(mut text: String) -> String {
    for (remedy, in_form) in REMEDIES {
        text = text.replace(remedy, in_form);
    }
    let limits = limit_fields().map(|field| (field.key, field.label));
    for (key, label) in limits.chain(LABELS) {
        text = text.replace(&format!("`{key}`"), &format!("“{label}”"));
    }
    text.replace('`', "")
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAILS: &str = "nothing was changed, because backend cloud fails with the new settings: ";

    fn reworded(message: &str) -> String {
        let form =
            Params::parse(b"name=&endpoint=&region=&secret_access_key=&quota=&class_c_limit=").unwrap();
        reword(&form, Problem::invalid(message)).message
    }

    #[test]
    fn trial_marks_the_first_key_and_drops_the_details() {
        for (cause, expected) in [
            (
                "check `secret_access_key` (details: get `endpoint`)",
                "Invalid secret_access_key: check “Secret key”. Nothing was changed.",
            ),
            (
                "set `region: eu` and use that region's `endpoint`",
                "Invalid region: set “Region” to eu and use that region's “Endpoint”. Nothing was changed.",
            ),
            (
                "it does not respond",
                "Invalid endpoint: it does not respond. Nothing was changed.",
            ),
        ] {
            assert_eq!(reworded(&format!("{FAILS}{cause}")), expected);
        }
    }

    #[test]
    fn key_of_the_settings_becomes_its_field() {
        assert_eq!(
            reworded("quota_bytes: too large\nregion: wrong"),
            "Invalid quota: too large"
        );
        assert_eq!(
            reworded("request_limits[2].operations: \"class_c\" is unknown"),
            "Invalid class_c_limit: \"class_c\" is unknown"
        );
    }

    #[test]
    fn warning_names_the_label_of_a_limit() {
        let about_limit = "backends[1].egress_byte_limit: is 1024 bytes".to_owned();
        assert_eq!(reword_warning(about_limit), "“Egress per month” is 1024 bytes");
        let other = "backends[1].path: is on the system disk";
        assert_eq!(reword_warning(other.to_owned()), other);
    }

    #[test]
    fn refusal_without_a_field_in_the_form_is_kept() {
        assert_eq!(reworded("prefix: is too long"), "Prefix: is too long");
    }
}
