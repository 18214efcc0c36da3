//! Edits a bucket policy that may hold the statements of imported users beside its own.

use std::collections::HashSet;

use api_s3::documents::Policy;
use serde_json::{Value, json};

/// As for PutBucketPolicy, so that an admin can fetch the policy, edit it and put it back.
const MAX_BYTES: usize = 20 << 10;

/// Checks a generated policy as PutBucketPolicy would.
pub(crate) struct PolicyReview {
    pub(crate) users: HashSet<String>,
    pub(crate) has_level_6: bool,
    pub(crate) has_history: bool,
    pub(crate) has_teams: bool,
    pub(crate) has_level_9: bool,
}

impl PolicyReview {
    pub(crate) fn check(&self, text: &str, bucket: &str) -> Result<(), String> {
        let policy = Policy::parse(text, bucket).map_err(|error| error.message)?;
        policy
            .review(|name| self.users.contains(name))
            .map_err(|error| error.message)?;
        if policy.needs_level_9() && !self.has_level_9 {
            return Err(Policy::NEEDS_LEVEL_9.to_owned());
        }
        if policy.needs_level_8() && !self.has_teams {
            return Err(Policy::NEEDS_LEVEL_8.to_owned());
        }
        if policy.needs_level_7() && !self.has_history {
            return Err(
                "an action of the policy requires feature level 7; see `holdfast admin cluster upgrade`"
                    .to_owned(),
            );
        }
        if policy.needs_level_6() && !self.has_level_6 {
            return Err(
                "a condition requires feature level 6; see `holdfast admin cluster upgrade`".to_owned(),
            );
        }
        Ok(())
    }
}

/// The statements of a policy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct BucketPolicy(Vec<Value>);

impl BucketPolicy {
    /// Reads a validated policy. An empty text has no statements.
    pub(crate) fn parse(text: &str) -> Self {
        let mut document: Value = serde_json::from_str(text).unwrap_or_default();
        sort_lists(&mut document);
        Self(items(&document["Statement"]).to_vec())
    }

    /// Empty if there are no statements.
    pub(crate) fn text(&self) -> Result<String, String> {
        if self.0.is_empty() {
            return Ok(String::new());
        }
        let text = json!({"Version": "2012-10-17", "Statement": self.0}).to_string();
        if text.len() > MAX_BYTES {
            return Err(format!(
                "the bucket's policy would exceed {MAX_BYTES} bytes; combine its statements"
            ));
        }
        Ok(text)
    }

    /// Replaces the statements of an imported user. Returns whether they differ.
    pub(crate) fn set_user(&mut self, user: &str, mut statements: Vec<Value>) -> bool {
        let sid = Value::from(format!("{}{user}", Policy::IMPORTED));
        for statement in &mut statements {
            statement["Sid"] = sid.clone();
        }
        let differs = !self.0.iter().filter(|old| old["Sid"] == sid).eq(&statements);
        self.0.retain(|old| old["Sid"] != sid);
        self.0.extend(statements);
        differs
    }

    /// The statements that no import of a user has added.
    pub(super) fn own(&self) -> Vec<&Value> {
        let is_imported = |statement: &Value| {
            statement["Sid"]
                .as_str()
                .is_some_and(|sid| sid.starts_with(Policy::IMPORTED))
        };
        self.0
            .iter()
            .filter(|statement| !is_imported(statement))
            .collect()
    }

    pub(super) fn add_own(&mut self, other: &Self) {
        self.0.extend(other.own().into_iter().cloned());
    }

    /// Whether it allows something to `*`, even if only from one network.
    pub(super) fn admits_anonymous(&self) -> bool {
        self.0.iter().any(|statement| {
            statement["Effect"] == "Allow" && statement["Principal"].to_string().contains('*')
        })
    }
}

/// A policy element is one value or a list.
pub(super) fn items(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(values) => values,
        value => std::slice::from_ref(value),
    }
}

/// Sorts the lists of strings, which MinIO writes in no fixed order.
pub(super) fn sort_lists(value: &mut Value) {
    match value {
        Value::Array(values) => {
            values.iter_mut().for_each(sort_lists);
            values.sort_by(|one, other| one.as_str().cmp(&other.as_str()));
        }
        Value::Object(fields) => fields.values_mut().for_each(sort_lists),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arn_operator_needs_level_8() {
        let condition = json!({"ArnNotEquals": {"s3:x-amz-server-side-encryption-aws-kms-key-id": "acme"}});
        let statement = json!({"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::own/*", "Condition": condition});
        let text = json!({"Statement": statement}).to_string();
        let mut review = PolicyReview {
            users: HashSet::new(),
            has_level_6: true,
            has_history: true,
            has_teams: false,
            has_level_9: false,
        };
        assert_eq!(review.check(&text, "own").unwrap_err(), Policy::NEEDS_LEVEL_8);
        review.has_teams = true;
        review.check(&text, "own").unwrap();
    }
}
