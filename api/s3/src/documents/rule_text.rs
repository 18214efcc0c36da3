//! The limits that notification and replication rules share.

use std::collections::HashSet;

use super::{Invalid, invalid};
use crate::code::ErrorCode;

const MAX_RULES: usize = 100;
const MAX_ID_BYTES: usize = 255;
/// The longest key, and more than any ARN needs.
const MAX_TEXT_BYTES: usize = 1024;

pub(super) fn check_count(rules: usize) -> Result<(), Invalid> {
    if rules > MAX_RULES {
        return invalid(
            ErrorCode::InvalidArgument,
            format!("There may be at most {MAX_RULES} rules."),
        );
    }
    Ok(())
}

/// Refuses a text that is too long, or that a client's XML parser would not return unchanged.
pub(super) fn check_text(element: &str, text: &str) -> Result<(), Invalid> {
    let is_unsafe = |c: char| c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}');
    if text.len() > MAX_TEXT_BYTES || text.contains(is_unsafe) {
        return invalid(
            ErrorCode::InvalidArgument,
            format!("{element} may have at most {MAX_TEXT_BYTES} bytes, without control characters."),
        );
    }
    Ok(())
}

/// Checks the ids of a document's rules, and replaces each empty one with an unused name.
pub(super) fn assign_ids<'a>(ids: impl Iterator<Item = &'a mut String>) -> Result<(), Invalid> {
    let (unnamed, named): (Vec<_>, Vec<_>) = ids.partition(|id| id.is_empty());
    let mut used = HashSet::new();
    for id in &named {
        if id.len() > MAX_ID_BYTES || !used.insert(id.as_str()) {
            return invalid(
                ErrorCode::InvalidArgument,
                format!("A rule's ID must be unique and have at most {MAX_ID_BYTES} bytes."),
            );
        }
        check_text("A rule's ID", id)?;
    }
    let names = (1..=MAX_RULES).map(|number| format!("unnamed-{number}"));
    let unused = names.filter(|name| !used.contains(name.as_str()));
    for (id, name) in unnamed.into_iter().zip(unused) {
        *id = name;
    }
    Ok(())
}
