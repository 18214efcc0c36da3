//! Compares a new bucket policy with the stored one, so that statements which have gone stale block no other change.

use serde_json::{Value, json};

use super::Policy;
use crate::documents::Invalid;

/// The difference between two valid policies.
#[derive(Debug)]
pub struct PolicyChange {
    added: Vec<Value>,
    removed: Vec<Value>,
}

impl Policy {
    /// The statements of a valid policy of any kind, as they were written.
    pub fn json_statements(text: &str) -> Vec<Value> {
        let mut document: Value = serde_json::from_str(text).unwrap_or_default();
        match document.get_mut("Statement").map(Value::take) {
            Some(Value::Array(list)) => list,
            single => Vec::from_iter(single),
        }
    }
}

/// Whether `new` is `old` with fewer principals, actions or resources.
fn is_part_of(new: &Value, old: &Value) -> bool {
    let mut widened = new.clone();
    for path in ["/Principal/AWS", "/Action", "/Resource"] {
        if let (Some(part), Some(Value::Array(all))) = (widened.pointer_mut(path), old.pointer(path)) {
            let items = part.as_array().map_or(std::slice::from_ref(part), Vec::as_slice);
            if items.iter().all(|item| all.contains(item)) {
                *part = all.clone().into();
            }
        }
    }
    widened == *old
}

impl PolicyChange {
    /// An empty text has no statements.
    pub fn between(old: &str, new: &str) -> Self {
        let old = Policy::json_statements(old);
        let new = Policy::json_statements(new);
        let only_in = |one: &[Value], other: &[Value]| {
            one.iter()
                .filter(|found| !other.contains(found))
                .cloned()
                .collect()
        };
        Self {
            added: only_in(&new, &old),
            removed: only_in(&old, &new),
        }
    }

    /// Whether it removes or shortens an Allow or adds a Deny, and does nothing else.
    pub fn only_narrows(&self) -> bool {
        let is_deny = |statement: &Value| statement["Effect"] == "Deny";
        let is_empty = self.added.is_empty() && self.removed.is_empty();
        let narrows = |new: &Value| is_deny(new) || self.removed.iter().any(|old| is_part_of(new, old));
        !is_empty && self.added.iter().all(narrows) && !self.removed.iter().any(is_deny)
    }

    /// Like [`Policy::review`] of `new`, but accepts the deleted users and the defects that `old` has.
    pub fn review(
        &self,
        bucket: &str,
        old: Option<&Policy>,
        new: &Policy,
        has_user: impl Fn(&str) -> bool,
    ) -> Result<(), Invalid> {
        let is_known = |name: &str| has_user(name) || old.is_some_and(|old| old.names_user(name));
        let was_defective = old.is_some_and(|old| old.review(is_known).is_err());
        if was_defective && (self.added.is_empty() || new.excess_cost().is_none()) {
            return Policy::parse(&json!({"Statement": self.added}).to_string(), bucket)?.review(is_known);
        }
        new.review(is_known)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(statements: &[(&str, &[&str])]) -> String {
        let statement = |(effect, users): &(&str, &[&str])| json!({"Effect": effect, "Principal": {"AWS": users}, "Action": "s3:GetObject", "Resource": "*"});
        json!({"Statement": Vec::from_iter(statements.iter().map(statement))}).to_string()
    }

    #[test]
    fn a_deleted_user_blocks_no_change() {
        let stale = ("Allow", &["gone", "ann"][..]);
        let old = text(&[stale, ("Allow", &["*"])]);
        for (new, narrows, is_valid) in [
            (text(&[stale]), true, true),
            (text(&[stale, ("Deny", &["ann"])]), true, true),
            (text(&[("Allow", &["gone"])]), true, true),
            (text(&[("Allow", &["gone", "typo"])]), false, false),
            (text(&[stale, ("Deny", &["typo"])]), true, false),
        ] {
            let change = PolicyChange::between(&old, &new);
            let parse = |text| Policy::parse(text, "bucket").unwrap();
            let review = change.review("bucket", Some(&parse(&old)), &parse(&new), |name| name == "ann");
            assert_eq!(
                (change.only_narrows(), review.is_ok()),
                (narrows, is_valid),
                "{new}"
            );
        }
    }
}
