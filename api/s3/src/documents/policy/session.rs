//! The inline policy of temporary credentials.

use super::parse::{self, Kind};
use super::{Effect, Policy, ServiceAction, Statement, malformed, strongest};
use crate::documents::pattern::Pattern;
use crate::documents::{Facts, Invalid, Permission};

/// Maximum size in bytes of a session policy.
pub const MAX_SESSION_POLICY_BYTES: usize = 2048;

/// A policy without principals, for any bucket. That of a session grants nothing: a request needs its Allow and the
/// rights of the session's parent.
#[derive(Debug)]
pub struct SessionPolicy {
    pub(super) policy: Policy,
    /// For each statement, the part of each resource that names buckets.
    pub(super) buckets: Vec<Vec<Pattern>>,
}

impl SessionPolicy {
    /// Parses and checks a session policy.
    ///
    /// # Errors
    ///
    /// It is too long, malformed or too costly, or has a Deny that can never apply.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        check_size(text, MAX_SESSION_POLICY_BYTES)?;
        let parsed = Self::compile(text)?;
        parsed.policy.review(|_| true)?;
        Ok(parsed)
    }

    pub(super) fn compile(text: &str) -> Result<Self, Invalid> {
        let policy = parse::policy(text, Kind::Session).or_else(|why| malformed(&why))?;
        let buckets = policy.statements.iter().map(bucket_patterns).collect();
        Ok(Self { policy, buckets })
    }

    /// Like [`Policy::deciding_statement`].
    #[must_use]
    pub fn deciding_statement(
        &self,
        permission: Permission,
        resource: &str,
        facts: &Facts<'_>,
    ) -> Option<(Effect, usize)> {
        let numbered = self.policy.statements.iter().enumerate();
        strongest(numbered.filter(|(_, statement)| {
            statement.applies_to_operation(permission, resource, facts) && statement.applies_to_client(facts)
        }))
    }

    /// Whether it allows a permission on every key under a prefix.
    #[must_use]
    pub fn allows_prefix(&self, permission: Permission, resource: &str, facts: &Facts<'_>) -> bool {
        self.policy.effect_on_prefix(permission, resource, facts) == Some(Effect::Allow)
    }

    /// The effect on an action that no bucket policy decides. `bucket` is empty for the listing of buckets.
    #[must_use]
    pub fn service_effect(&self, action: ServiceAction, bucket: &str, facts: &Facts<'_>) -> Option<Effect> {
        let applying = self.policy.statements.iter().filter(|statement| {
            statement.service_actions.contains(&action)
                && statement.applies_to_resource(bucket, facts)
                && statement.applies_to_client(facts)
        });
        applying.map(|statement| statement.effect).max()
    }

    /// Whether an Allow names the bucket or something in it.
    #[must_use]
    pub fn names_bucket(&self, bucket: &str, facts: &Facts<'_>) -> bool {
        let matches =
            |patterns: &[Pattern]| patterns.iter().any(|pattern| pattern.matches(bucket, facts.user));
        let mut statements = self.policy.statements.iter().zip(&self.buckets);
        statements.any(|(statement, buckets)| {
            let is_named = if statement.resources.is_negated {
                !matches(&statement.patterns)
            } else {
                matches(buckets)
            };
            is_named && statement.opens_buckets() && statement.applies_to_client(facts)
        })
    }
}

pub(super) fn check_size(text: &str, limit: usize) -> Result<(), Invalid> {
    let size = text.len();
    if size > limit {
        return malformed(&format!(
            "it has {size} bytes, and the limit is {limit}; remove whitespace or statements"
        ));
    }
    Ok(())
}

fn bucket_patterns(statement: &Statement) -> Vec<Pattern> {
    let paths = statement.resources.items.iter();
    paths
        .map(|path| Pattern::new(path.split('/').next().unwrap_or_default()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::port::RequestContext;

    fn parsed(statements: &str) -> Result<SessionPolicy, Invalid> {
        SessionPolicy::parse(&format!(r#"{{"Statement": [{statements}]}}"#))
    }

    #[test]
    fn reports_the_deciding_statement() {
        let policy = parsed(
            r#"{"Effect": "Allow", "Action": "s3:*", "Resource": ["arn:aws:s3:::one/*", "arn:aws:s3:::new-*"]},
               {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::one/secret"},
               {"Effect": "Deny", "Action": "s3:CreateBucket", "Resource": "arn:aws:s3:::new-b"}"#,
        )
        .unwrap();
        let request = RequestContext::default();
        let facts = Facts {
            user: Some("ann"),
            request: &request,
            prefix: None,
            existing_tags: &[],
        };
        let get = |resource| policy.deciding_statement(Permission::GetObject, resource, &facts);
        assert_eq!(get("one/key"), Some((Effect::Allow, 0)));
        assert_eq!(get("one/secret"), Some((Effect::Deny, 1)));
        assert_eq!(get("two/key"), None);
        let create = |bucket| policy.service_effect(ServiceAction::CreateBucket, bucket, &facts);
        assert_eq!(create("new-a"), Some(Effect::Allow));
        assert_eq!(create("new-b"), Some(Effect::Deny));
        assert_eq!(create("one"), None);
        assert!(policy.names_bucket("one", &facts));
        assert!(!policy.names_bucket("ones", &facts));
    }

    #[test]
    fn refusals_name_their_cause() {
        let long = " ".repeat(MAX_SESSION_POLICY_BYTES);
        for (statement, cause) in [
            (long.as_str(), "the limit is 2048"),
            (
                r#"{"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*"}"#,
                "remove Principal",
            ),
            (
                r#"{"Effect": "Allow", "Action": "*", "Resource": "one/*"}"#,
                "must start with",
            ),
            (
                r#"{"Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::one"}"#,
                "none of its resources",
            ),
        ] {
            let message = parsed(statement).unwrap_err().message;
            assert!(message.contains(cause), "{message}");
        }
    }
}
