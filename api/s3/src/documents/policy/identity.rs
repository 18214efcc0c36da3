//! The policies of users and groups. They have the syntax of session policies, but their Allows grant access.

use super::session::check_size;
use super::{Effect, Policy, ServiceAction, SessionPolicy, Statement};
use crate::documents::pattern::{Cost, substitute};
use crate::documents::{Facts, Invalid, MAX_POLICY_BYTES, Permission};

const MAX_TOTAL_COMPARISONS: usize = 4000;
const MAX_TOTAL_SEARCHES: usize = 40;

impl SessionPolicy {
    /// Parses a stored policy. No wildcard allows an owner's action, with which the holder could take any other right.
    pub fn parse_identity(text: &str) -> Result<Self, Invalid> {
        let mut parsed = Self::compile(text)?;
        for statement in &mut parsed.policy.statements {
            statement.is_attached = true;
            let implied = &statement.implied;
            statement.permissions.retain(|found| !implied.contains(found));
        }
        Ok(parsed)
    }

    /// Checks the size, syntax, Denies and cost of a new policy.
    pub fn check_identity(text: &str) -> Result<(), Invalid> {
        check_size(text, MAX_POLICY_BYTES as usize)?;
        Self::parse_identity(text)?.policy.review(|_| true)
    }

    /// The owners' actions that its wildcards match, and that no statement allows or denies.
    pub fn withheld_actions(text: &str) -> Vec<&'static str> {
        let parsed = Self::parse_identity(text);
        let all = || parsed.iter().flat_map(|parsed| &parsed.policy.statements);
        Permission::with_extensions()
            .filter(|found| all().any(|statement| statement.implied.contains(found)))
            .filter(|found| !all().any(|statement| statement.permissions.contains(found)))
            .map(Permission::name)
            .collect()
    }

    /// Checks the cost of all policies of one user or role.
    pub fn check_total_cost<'a>(holder: &str, all: impl Iterator<Item = &'a Self>) -> Result<(), String> {
        let cost: Cost = all.map(|one| one.policy.cost()).sum();
        if cost.comparisons > MAX_TOTAL_COMPARISONS || cost.searches > MAX_TOTAL_SEARCHES {
            return Err(format!(
                "the policies and grants of {holder} would have more than {MAX_TOTAL_COMPARISONS} resources and condition \
                 values, or {MAX_TOTAL_SEARCHES} searches between two `*`s, which is the limit; remove some"
            ));
        }
        Ok(())
    }

    /// The parsed statements.
    pub fn as_policy(&self) -> &Policy {
        &self.policy
    }

    /// The index of the first statement that has this effect on a request.
    pub fn find(
        &self,
        effect: Effect,
        permission: Permission,
        resource: &str,
        facts: &Facts<'_>,
    ) -> Option<usize> {
        self.policy.statements.iter().position(|statement| {
            statement.effect == effect
                && statement.applies_to_operation(permission, resource, facts)
                && statement.applies_to_client(facts)
        })
    }

    /// Whether it has an Allow of CreateBucket, for whatever names.
    pub fn allows_creation(&self) -> bool {
        self.policy.statements.iter().any(|statement| {
            statement.effect == Effect::Allow
                && statement.service_actions.contains(&ServiceAction::CreateBucket)
        })
    }

    /// Whether an Allow names the bucket without a wildcard.
    pub fn names_literally(&self, bucket: &str) -> bool {
        let statements = self.policy.statements.iter();
        statements
            .filter(|statement| statement.opens_buckets() && !statement.resources.is_negated)
            .flat_map(|statement| &statement.resources.items)
            .any(|path| path.split('/').next() == Some(bucket))
    }

    /// The literal starts of the keys that its Allows name in a bucket.
    pub fn allowed_prefixes(&self, bucket: &str, user: &str) -> Vec<String> {
        let statements = self.policy.statements.iter().zip(&self.buckets);
        statements
            .filter(|(statement, _)| statement.opens_buckets() && !statement.resources.is_negated)
            .filter(|(statement, _)| statement.permissions.iter().any(|found| found.is_on_object()))
            .flat_map(|(statement, buckets)| statement.resources.items.iter().zip(buckets))
            .filter(|(path, buckets)| path.contains(['/', '*']) && buckets.matches(bucket, Some(user)))
            .map(|(path, _)| path.split_once('/').map_or("", |(_, keys)| keys))
            .map(|keys| substitute(keys.split(['*', '?']).next().unwrap_or_default(), user))
            .collect()
    }
}

impl Statement {
    /// A user's `s3:ListAllMyBuckets` alone must not reveal the buckets of other tenants.
    pub(super) fn opens_buckets(&self) -> bool {
        self.effect == Effect::Allow && !(self.is_attached && self.permissions.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn owners_actions_must_be_named() {
        for (element, action, is_allowed) in [
            ("Action", "s3:*", false),
            ("Action", "s3:PutBucketPolic?", false),
            ("NotAction", "s3:GetObject", false),
            ("Action", "s3:putbucketpolicy", true),
        ] {
            let text =
                json!({"Statement": {"Effect": "Allow", element: action, "Resource": "*"}}).to_string();
            let parsed = SessionPolicy::parse_identity(&text).unwrap();
            assert_eq!(
                parsed.policy.may_allow_everyone(Permission::PutBucketPolicy),
                is_allowed
            );
            assert_ne!(
                SessionPolicy::withheld_actions(&text).contains(&"s3:PutBucketPolicy"),
                is_allowed
            );
        }
    }

    #[test]
    fn creation_needs_an_allow_of_it() {
        for (effect, action, expected) in [
            ("Allow", "s3:CreateBucket", true),
            ("Deny", "s3:CreateBucket", false),
            ("Allow", "s3:PutObject", false),
        ] {
            let policy = json!({"Statement": {"Effect": effect, "Action": action, "Resource": "*"}});
            let parsed = SessionPolicy::parse_identity(&policy.to_string()).unwrap();
            assert_eq!(parsed.allows_creation(), expected, "{policy}");
        }
    }

    #[test]
    fn deny_of_all_other_buckets_is_accepted() {
        let own = ["arn:aws:s3:::own", "arn:aws:s3:::own/*"];
        let policy = json!({"Statement": {"Effect": "Deny", "Action": "s3:*", "NotResource": own}});
        SessionPolicy::check_identity(&policy.to_string()).unwrap();
    }

    #[test]
    fn aws_managed_policies_are_accepted() {
        let text = |effect: &str, actions: &str| {
            let actions = Vec::from_iter(actions.split(' '));
            json!({"Statement": [{"Effect": effect, "Action": actions, "Resource": "*"}]}).to_string()
        };
        let read_only = "s3:Get* s3:List* s3:Describe* s3-object-lambda:Get* s3-object-lambda:List*";
        for (actions, reads, writes, is_new) in [
            (read_only, true, false, true),
            ("s3:* s3-object-lambda:*", true, true, false),
            ("s3:DescribeJob", false, false, true),
        ] {
            SessionPolicy::check_identity(&text("Deny", actions)).unwrap();
            SessionPolicy::check_identity(&text("Allow", actions)).unwrap();
            let parsed = SessionPolicy::parse_identity(&text("Allow", actions)).unwrap();
            assert_eq!(parsed.policy.may_allow_everyone(Permission::GetObject), reads);
            assert_eq!(parsed.policy.may_allow_everyone(Permission::PutObject), writes);
            assert_eq!(parsed.policy.needs_level_8(), is_new);
        }
        SessionPolicy::check_identity(&text("Deny", "s3:Delte*")).unwrap_err();
    }

    #[test]
    fn unknown_actions_pass_only_where_they_grant_nothing() {
        let text = |effect: &str, element: &str| {
            json!({"Statement": {"Effect": effect, element: "s3:HeadBucket", "Resource": "*"}}).to_string()
        };
        for (effect, element) in [("Deny", "Action"), ("Deny", "NotAction"), ("Allow", "NotAction")] {
            SessionPolicy::check_identity(&text(effect, element)).unwrap_err();
        }
        SessionPolicy::check_identity(&text("Allow", "Action")).unwrap();
        let policy = SessionPolicy::parse_identity(&text("Allow", "Action"))
            .unwrap()
            .policy;
        assert!(!Permission::with_extensions().any(|permission| policy.may_allow_everyone(permission)));
        assert!(policy.needs_level_9());
        assert!(policy.warnings(|_| true)[0].contains("s3:HeadBucket"));
    }

    #[test]
    fn an_iam_user_id_is_refused_unless_it_is_a_name() {
        let condition = json!({"StringLike": {"aws:userid": "0123456789ABCDEF0123"}});
        let statement = json!({"Effect": "Deny", "Action": "s3:*", "Resource": "*", "Condition": condition});
        let parsed = SessionPolicy::parse_identity(&json!({"Statement": statement}).to_string()).unwrap();
        parsed.policy.review(|_| false).unwrap_err();
        parsed.policy.review(|_| true).unwrap();
    }

    #[test]
    fn cost_adds_up_across_policies() {
        let policy =
            json!({"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::*a*"}});
        let parsed = SessionPolicy::parse_identity(&policy.to_string()).unwrap();
        let check = |count| SessionPolicy::check_total_cost("ann", std::iter::repeat_n(&parsed, count));
        check(MAX_TOTAL_SEARCHES).unwrap();
        check(MAX_TOTAL_SEARCHES + 1).unwrap_err();
    }

    #[test]
    fn minio_id_and_arn_operators_need_level_8() {
        for (id, operator, is_new) in [
            ("Id", "StringLike", false),
            ("ID", "StringLike", true),
            ("Id", "ArnNotEqualsIfExists", true),
        ] {
            let condition = json!({operator: {"s3:x-amz-server-side-encryption-aws-kms-key-id": "acme"}});
            let statement = json!({"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "*", "Condition": condition});
            let text = json!({id: "name", "Statement": statement}).to_string();
            assert_eq!(Policy::parse(&text, "own").unwrap().needs_level_8(), is_new);
        }
    }
}
