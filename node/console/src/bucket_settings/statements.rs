//! Adds and removes statements of a bucket policy, and keeps the others.

use api_s3::documents::Policy;
use serde_json::{Map, Value, json};

use super::fields::plain;
use crate::problem::Problem;

pub(super) const READ: &[&str] = &["s3:GetObject"];
pub(super) const READ_WRITE: &[&str] = &[
    "s3:GetObject",
    "s3:PutObject",
    "s3:DeleteObject",
    "s3:AbortMultipartUpload",
    "s3:ListMultipartUploadParts",
];

pub(super) struct Statements {
    /// `Version` and `Id`.
    header: Map<String, Value>,
    pub(super) list: Vec<Value>,
}

/// Access to the objects under a prefix.
pub(super) struct Grant<'a> {
    /// `None` for everyone.
    pub(super) user: Option<&'a str>,
    pub(super) prefix: &'a str,
    pub(super) actions: &'a [&'a str],
    pub(super) allows_listing: bool,
}

impl Statements {
    pub(super) fn parse(stored: &str) -> Result<Self, Problem> {
        let text = if stored.is_empty() {
            r#"{"Version": "2012-10-17"}"#
        } else {
            stored
        };
        let mut header: Map<String, Value> = serde_json::from_str(text).map_err(|_| {
            Problem::invalid("The policy is not a JSON object. Change it in the policy editor.")
        })?;
        let list = match header.remove("Statement") {
            Some(Value::Array(list)) => list,
            single => Vec::from_iter(single),
        };
        Ok(Self { header, list })
    }

    /// Empty if no statement is left.
    pub(super) fn into_text(mut self) -> String {
        if self.list.is_empty() {
            return String::new();
        }
        self.header
            .insert("Statement".to_owned(), Value::Array(self.list));
        Value::Object(self.header).to_string()
    }

    /// The text without the public statements; `None` if there are none to remove.
    pub(super) fn without_public(mut self, bucket: &str) -> Option<String> {
        let count = self.list.len();
        self.list.retain(|statement| !is_public(statement, bucket));
        (self.list.len() < count).then(|| self.into_text())
    }

    pub(super) fn grant(&mut self, bucket: &str, grant: &Grant<'_>) -> Result<(), Problem> {
        let prefix = plain("prefix", grant.prefix)?;
        if prefix.contains(['*', '?']) || prefix.contains("${") {
            return Err(Problem::invalid(
                "Invalid prefix: a policy reads *, ? and ${ as patterns. Leave them out, or use the policy editor.",
            ));
        }
        // In an ARN, a user named `*` is an error instead of everyone.
        let principal = match grant.user {
            Some(user) => json!({"AWS": format!("arn:aws:iam:::user/{user}")}),
            None => json!("*"),
        };
        let allow = |actions: &[&str], resource: String| json!({"Effect": "Allow", "Principal": principal, "Action": actions, "Resource": resource});
        self.add(allow(grant.actions, format!("arn:aws:s3:::{bucket}/{prefix}*")));
        if grant.allows_listing {
            let mut listing = allow(&["s3:ListBucket"], format!("arn:aws:s3:::{bucket}"));
            if !prefix.is_empty() {
                listing["Condition"] = json!({"StringLike": {"s3:prefix": format!("{prefix}*")}});
            }
            self.add(listing);
        }
        Ok(())
    }

    /// While public access is blocked, one public statement voids every grant of the policy.
    pub(super) fn require_private(&self, bucket: &str) -> Result<(), Problem> {
        if self.list.iter().any(|statement| is_public(statement, bucket)) {
            return Err(Problem::invalid(
                "Public access is blocked, so a policy with a public statement allows nothing. Remove the block or the public statements first.",
            ));
        }
        Ok(())
    }

    fn add(&mut self, statement: Value) {
        if !self.list.contains(&statement) {
            self.list.push(statement);
        }
    }
}

pub(super) fn is_public(statement: &Value, bucket: &str) -> bool {
    let alone = json!({"Statement": [statement]}).to_string();
    Policy::parse(&alone, bucket).is_ok_and(|policy| policy.is_public())
}

#[cfg(test)]
mod tests {
    use super::*;

    const DENY: &str = r#"{"Id":"mine","Statement":{"Effect":"Deny","Principal":"*","Action":"s3:PutObject","Resource":"*"}}"#;

    fn granted(stored: &str, user: Option<&str>, prefix: &str) -> Result<String, Problem> {
        let mut statements = Statements::parse(stored)?;
        let grant = Grant {
            user,
            prefix,
            actions: READ,
            allows_listing: true,
        };
        statements.grant("files", &grant)?;
        Ok(statements.into_text())
    }

    #[test]
    fn grants_keep_other_statements() {
        let shared = granted(DENY, Some("bob"), "").unwrap();
        let text = granted(&shared, None, "www/").unwrap();
        assert_eq!(granted(&text, None, "www/").unwrap(), text);

        let statements = Statements::parse(&text).unwrap();
        assert_eq!(statements.header["Id"], "mine");
        assert_eq!(statements.list.len(), 5);
        assert_eq!(statements.list[0]["Effect"], "Deny");
        assert_eq!(statements.without_public("files"), Some(shared));
    }

    #[test]
    fn private_policy_is_not_rewritten() {
        for stored in ["", DENY] {
            assert_eq!(Statements::parse(stored).unwrap().without_public("files"), None);
        }
    }

    #[test]
    fn a_public_statement_voids_a_share() {
        let check = |text: &str| Statements::parse(text).unwrap().require_private("files");
        let shared = granted(DENY, Some("bob"), "").unwrap();
        assert!(check(&shared).is_ok());
        assert!(check(&granted(&shared, None, "www/").unwrap()).is_err());
    }

    #[test]
    fn patterns_cannot_widen_a_grant() {
        for prefix in ["*", "a?", "${aws:username}"] {
            assert!(granted("", None, prefix).is_err(), "{prefix}");
        }
        for user in ["*", ""] {
            assert!(Policy::parse(&granted("", Some(user), "").unwrap(), "files").is_err());
        }
    }
}
