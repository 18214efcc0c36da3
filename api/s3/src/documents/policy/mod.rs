//! Bucket, session and identity policies, and their evaluation.

mod change;
mod identity;
mod outline;
mod parse;
mod prefix;
mod review;
mod session;
mod subjects;

use std::cmp::Reverse;

use serde::Deserialize;

use super::condition::Condition;
use super::condition_key::Scope;
use super::pattern::Pattern;
use super::{ConditionKey, Facts, Invalid, Permission, invalid};
use crate::code::ErrorCode;
pub use change::PolicyChange;
pub use outline::{KeyPattern, StatementOutline};
pub use session::{MAX_SESSION_POLICY_BYTES, SessionPolicy};

const ARN: &str = "arn:aws:s3:::";

/// A parsed policy.
#[derive(Debug)]
pub struct Policy {
    statements: Vec<Statement>,
    has_minio_id: bool,
}

/// The effect of a statement. Deny is the greater one, and wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub enum Effect {
    /// Allows.
    Allow,
    /// Denies.
    Deny,
}

/// An action that only a session policy decides, because it concerns no existing bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServiceAction {
    /// `s3:CreateBucket`
    CreateBucket,
    /// `s3:ListAllMyBuckets`
    ListAllMyBuckets,
}

/// The statements of a policy whose principals and conditions admit one client. A request finds them once, however
/// many keys and permissions it needs.
#[derive(Debug)]
pub struct ClientStatements(Vec<usize>);

#[derive(Debug)]
struct Statement {
    sid: Option<String>,
    effect: Effect,
    /// User names, or `*`.
    principals: Selector,
    permissions: Vec<Permission>,
    /// The owners' permissions that it allows without naming them.
    implied: Vec<Permission>,
    /// Whether it belongs to a user or group.
    is_attached: bool,
    /// Empty in a bucket policy.
    service_actions: Vec<ServiceAction>,
    has_unimplemented_action: bool,
    has_describe_action: bool,
    /// They grant nothing.
    unknown_actions: Vec<String>,
    /// Those of other AWS services.
    foreign_actions: Vec<String>,
    needs_level_7: bool,
    /// Without the `arn:aws:s3:::`.
    resources: Selector,
    /// The compiled resources.
    patterns: Vec<Pattern>,
    conditions: Vec<Condition>,
}

/// An element such as `Resource`, or its negation `NotResource`.
#[derive(Debug)]
struct Selector {
    items: Vec<String>,
    is_negated: bool,
}

impl Selector {
    fn selects(&self, matches: impl Fn(&str) -> bool) -> bool {
        self.items.iter().any(|item| matches(item)) != self.is_negated
    }
}

impl Statement {
    fn is_public(&self) -> bool {
        self.effect == Effect::Allow
            && self.principals.selects(|name| name == "*")
            && !self.conditions.iter().any(Condition::confines)
    }

    fn applies_to_client(&self, facts: &Facts<'_>) -> bool {
        let mut conditions = self
            .conditions
            .iter()
            .filter(|condition| condition.key.scope() == Scope::Client);
        self.principals
            .selects(|name| name == "*" || Some(name) == facts.user)
            && conditions.all(|condition| condition.holds(facts, self.effect))
    }

    fn applies_to_operation(&self, permission: Permission, resource: &str, facts: &Facts<'_>) -> bool {
        self.names_permission(permission) && self.applies_to_resource(resource, facts)
    }

    fn names_permission(&self, permission: Permission) -> bool {
        self.permissions.contains(&permission.granted_by())
            || self.effect == Effect::Deny && self.permissions.contains(&permission)
    }

    fn applies_to_resource(&self, resource: &str, facts: &Facts<'_>) -> bool {
        let mut conditions = self
            .conditions
            .iter()
            .filter(|condition| condition.key.scope() != Scope::Client);
        self.patterns
            .iter()
            .any(|pattern| pattern.matches(resource, facts.user))
            != self.resources.is_negated
            && conditions.all(|condition| self.holds(condition, facts))
    }

    /// The conditions on the object of a multipart upload are decided when the upload is created.
    fn holds(&self, condition: &Condition, facts: &Facts<'_>) -> bool {
        let operation = &facts.request.operation;
        let is_source_of_part = condition.key == ConditionKey::CopySource && operation.copy_source.is_some();
        if facts.request.continues_upload && condition.key.is_about_new_object() && !is_source_of_part {
            // No request has both a part's source and the object's attributes, so a Deny on both goes by the source.
            let tests_source = self
                .conditions
                .iter()
                .any(|other| other.key == ConditionKey::CopySource);
            return self.effect == Effect::Allow || tests_source && operation.copy_source.is_some();
        }
        // A Deny that waited for the completion would miss them.
        let is_last_chance = operation.creates_upload
            && condition.key == ConditionKey::CreatesObject
            && self.effect == Effect::Deny
            && self
                .conditions
                .iter()
                .any(|other| other.key.is_about_new_object());
        is_last_chance || condition.holds(facts, self.effect)
    }
}

/// The effect and index of the first Deny, or else of the first Allow.
fn strongest<'a>(applying: impl Iterator<Item = (usize, &'a Statement)>) -> Option<(Effect, usize)> {
    applying
        .map(|(index, statement)| (statement.effect, index))
        .min_by_key(|(effect, _)| Reverse(*effect))
}

fn malformed<T>(why: &str) -> Result<T, Invalid> {
    invalid(ErrorCode::MalformedPolicy, format!("Invalid policy: {why:.400}."))
}

impl Policy {
    /// Marks a syntax error whose line is counted from the `Statement` element.
    pub const IN_STATEMENT: &'static str = "in Statement:";

    /// Parses the policy of a bucket. A new policy must pass [`review`](Self::review) too.
    ///
    /// # Errors
    ///
    /// It is malformed or uses something that is not supported.
    pub fn parse(text: &str, bucket: &str) -> Result<Self, Invalid> {
        parse::policy(text, parse::Kind::Bucket(bucket)).or_else(|why| malformed(&why))
    }

    /// The effect on a request for `resource`, which is `bucket` or `bucket/key`; `None` if no statement applies.
    #[must_use]
    pub fn evaluate(&self, permission: Permission, resource: &str, facts: &Facts<'_>) -> Option<Effect> {
        self.evaluate_for(&self.for_client(facts), permission, resource, facts)
    }

    /// The first half of [`evaluate`](Self::evaluate), which depends only on the user, the client and the time.
    #[must_use]
    pub fn for_client(&self, facts: &Facts<'_>) -> ClientStatements {
        let numbered = self.statements.iter().enumerate();
        ClientStatements(
            numbered
                .filter(|(_, statement)| statement.applies_to_client(facts))
                .map(|(index, _)| index)
                .collect(),
        )
    }

    /// Like [`for_client`](Self::for_client), without the public Allows.
    #[must_use]
    pub fn private_for_client(&self, facts: &Facts<'_>) -> ClientStatements {
        let mut client = self.for_client(facts);
        client
            .0
            .retain(|index| !self.statements.get(*index).is_some_and(Statement::is_public));
        client
    }

    /// The second half of [`evaluate`](Self::evaluate). `client` must come from this policy.
    #[must_use]
    pub fn evaluate_for(
        &self,
        client: &ClientStatements,
        permission: Permission,
        resource: &str,
        facts: &Facts<'_>,
    ) -> Option<Effect> {
        self.deciding_statement(client, permission, resource, facts)
            .map(|(effect, _)| effect)
    }

    /// Like [`evaluate_for`](Self::evaluate_for), with the index of the first statement that has the effect.
    #[must_use]
    pub fn deciding_statement(
        &self,
        client: &ClientStatements,
        permission: Permission,
        resource: &str,
        facts: &Facts<'_>,
    ) -> Option<(Effect, usize)> {
        let numbered = client
            .0
            .iter()
            .filter_map(|index| Some((*index, self.statements.get(*index)?)));
        strongest(
            numbered.filter(|(_, statement)| statement.applies_to_operation(permission, resource, facts)),
        )
    }

    /// Whether any Deny names a permission, whatever its principals and conditions.
    pub fn may_deny(&self, permission: Permission) -> bool {
        self.statements
            .iter()
            .any(|statement| statement.effect == Effect::Deny && statement.permissions.contains(&permission))
    }

    /// Whether any Allow gives a permission to everyone, whatever its resources and conditions.
    pub fn may_allow_everyone(&self, permission: Permission) -> bool {
        self.statements.iter().any(|statement| {
            statement.effect == Effect::Allow
                && statement.principals.selects(|name| name == "*")
                && statement.permissions.contains(&permission)
        })
    }

    /// Whether it allows something to everyone, from anywhere.
    pub fn is_public(&self) -> bool {
        self.statements.iter().any(Statement::is_public)
    }
}
