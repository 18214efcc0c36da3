//! What a policy means apart from any request: its dead statements, its cost, and the users that it depends on.

use super::{ARN, Effect, Policy, Statement, malformed};
use crate::documents::condition::Condition;
use crate::documents::pattern::{Cost, Pattern, has_variable};
use crate::documents::{ConditionKey, Invalid, Permission};

const MAX_COMPARISONS: usize = 1000;
const MAX_SEARCHES: usize = 10;

impl Policy {
    /// The error for a policy that uses syntax of feature level 8 below that level.
    pub const NEEDS_LEVEL_8: &'static str = "`ID`, `s3:Describe*` and the Arn operators require feature level 8; see `holdfast admin cluster upgrade`";

    /// The error for a policy that uses syntax of feature level 9 below that level.
    pub const NEEDS_LEVEL_9: &'static str = "an unknown action in an Allow requires feature level 9, at a paired site too; remove it, or see `holdfast admin cluster upgrade`";

    /// Checks a new policy.
    ///
    /// # Errors
    ///
    /// It names an unknown user, or has a [`defect`](Self::defect).
    pub fn review(&self, has_user: impl Fn(&str) -> bool) -> Result<(), Invalid> {
        self.check_user_ids(&has_user)?;
        let unknown = self.find(|statement| statement.unknown_user(&has_user));
        unknown
            .or_else(|| self.defect(has_user))
            .map_or(Ok(()), |why| malformed(&why))
    }

    /// Refuses a condition on a `UserId` of the IAM API, which no request has.
    pub fn check_user_ids(&self, has_user: impl Fn(&str) -> bool) -> Result<(), Invalid> {
        let problem = self.find(|statement| {
            let mut ids = statement.conditions.iter().flat_map(Condition::iam_user_ids);
            let id = ids.find(|id| !has_user(id))?;
            Some(format!(
                "tests aws:userid for the id {id}, but that key has the user's name. Give the name"
            ))
        });
        problem.map_or(Ok(()), |why| malformed(&why))
    }

    /// Describes the parts of an accepted policy that have no effect.
    pub fn warnings(&self, has_user: impl Fn(&str) -> bool) -> Vec<String> {
        let mut warnings = Vec::new();
        for (number, statement) in (1..).zip(&self.statements) {
            let ignored = match statement.effect {
                Effect::Allow => &statement.unknown_actions,
                Effect::Deny => &statement.foreign_actions,
            };
            if !ignored.is_empty() {
                let names = Vec::from_iter(ignored.iter().map(|name| shown(name))).join(", ");
                warnings.push(format!(
                    "statement {number} names actions that Holdfast does not have; check their spelling: {names}"
                ));
            }
            if !statement.permissions.is_empty()
                && let Some(why) = statement.why_dead(&has_user)
            {
                warnings.push(format!("statement {number} {why}"));
            }
        }
        warnings
    }

    /// Describes a Deny that does not protect what it names, or a cost above the limits.
    pub fn defect(&self, has_user: impl Fn(&str) -> bool) -> Option<String> {
        let dead = self.find(|statement| match statement.effect {
            Effect::Allow => None,
            Effect::Deny => statement.why_dead(&has_user),
        });
        dead.or_else(|| self.excess_cost())
    }

    /// Whether a node at feature level 5 could not parse it.
    #[must_use]
    pub fn needs_level_6(&self) -> bool {
        self.conditions().any(Condition::needs_level_6)
    }

    /// Whether a node at feature level 6 could not parse it.
    #[must_use]
    pub fn needs_level_7(&self) -> bool {
        self.statements.iter().any(|statement| statement.needs_level_7)
    }

    /// Whether a node at feature level 7 could not parse it.
    pub fn needs_level_8(&self) -> bool {
        let mut statements = self.statements.iter();
        self.has_minio_id
            || statements.any(|statement| statement.has_describe_action)
            || self.conditions().any(|condition| condition.has_arn_operator)
    }

    /// Whether a node at feature level 8 could not parse it.
    pub fn needs_level_9(&self) -> bool {
        self.statements
            .iter()
            .any(|statement| !statement.unknown_actions.is_empty())
    }

    /// Whether it names this user in an Allow, or as an exception from a Deny.
    #[must_use]
    pub fn favors_user(&self, name: &str) -> bool {
        self.statements.iter().any(
            |Statement {
                 effect, principals, ..
             }| {
                (*effect == Effect::Allow || principals.is_negated)
                    && principals.items.iter().any(|item| item == name)
            },
        )
    }

    /// Whether a variable or a condition treats a user of this name in its own way.
    #[must_use]
    pub fn depends_on_user(&self, name: &str) -> bool {
        let mut resources = self
            .statements
            .iter()
            .flat_map(|statement| &statement.resources.items);
        resources.any(|resource| has_variable(resource))
            || self.conditions().any(|condition| condition.depends_on_user(name))
    }

    pub(super) fn conditions(&self) -> impl Iterator<Item = &Condition> {
        self.statements.iter().flat_map(|statement| &statement.conditions)
    }

    /// The first problem, with the number and `Sid` of its statement.
    fn find(&self, problem: impl Fn(&Statement) -> Option<String>) -> Option<String> {
        (1..).zip(&self.statements).find_map(|(number, statement)| {
            let problem = problem(statement)?;
            let sid = statement.sid.as_ref().map(|sid| format!(" ({})", shown(sid)));
            Some(format!("statement {number}{} {problem}", sid.unwrap_or_default()))
        })
    }

    pub(super) fn cost(&self) -> Cost {
        let resources = self.statements.iter().flat_map(|statement| &statement.patterns);
        resources
            .map(Pattern::cost)
            .chain(self.conditions().map(Condition::cost))
            .sum()
    }

    pub(super) fn excess_cost(&self) -> Option<String> {
        let Cost {
            comparisons,
            searches,
        } = self.cost();
        if comparisons > MAX_COMPARISONS {
            return Some(format!(
                "it has {comparisons} resources, condition values, `?`s and variables, and the limit is {MAX_COMPARISONS}"
            ));
        }
        (searches > MAX_SEARCHES).then(|| format!(
            "its patterns need {searches} searches, and the limit is {MAX_SEARCHES}. Text between two `*`s is one \
             search, or four per 64 characters if it has a `?` or a variable; match by prefix or suffix instead"
        ))
    }
}

/// A tenant's text, short and safe for a terminal.
fn shown(text: &str) -> String {
    format!("{text:.64}").escape_debug().to_string()
}

impl Statement {
    fn unknown_user(&self, has_user: impl Fn(&str) -> bool) -> Option<String> {
        let unknown = self
            .principals
            .items
            .iter()
            .find(|name| *name != "*" && !has_user(name))?;
        Some(format!(
            "names the principal {}, which is not a user. Give the exact name of a user, without a path",
            shown(unknown)
        ))
    }

    fn why_dead(&self, has_user: impl Fn(&str) -> bool) -> Option<String> {
        if !self.principals.is_negated
            && let Some(unknown) = self.unknown_user(&has_user)
        {
            return Some(unknown);
        }
        if self.principals.is_negated && self.principals.items.iter().any(|name| name == "*") {
            return Some("excludes every principal".to_owned());
        }
        if self.permissions.is_empty() {
            return (!self.has_unimplemented_action && self.service_actions.is_empty())
                .then(|| "names no action that a bucket policy decides".to_owned());
        }
        let mut permissions = self.permissions.clone();
        permissions.retain(|permission| self.has_resource_for(*permission));
        if permissions.is_empty() {
            return Some(format!(
                "applies to none of its resources; objects are {ARN}BUCKET/*, and the bucket is {ARN}BUCKET"
            ));
        }
        for condition in &self.conditions {
            let key = condition.key.name().trim_end_matches('/');
            if let Some(unknown) = condition.required_users().iter().find(|name| !has_user(name)) {
                return Some(format!("tests {key} for {}, which is not a user", shown(unknown)));
            }
            if !condition.is_satisfiable() {
                return Some(format!(
                    "can never apply: no value of {key} passes its condition. Check the operator and the spelling"
                ));
            }
            if condition.key == ConditionKey::ExistingTag
                && let Some(permission) = permissions.iter().find(|permission| permission.can_destroy())
            {
                return Some(format!(
                    "tests {key}, which is not known for {}; protect objects by prefix or with Object Lock",
                    permission.name()
                ));
            }
            let example = permissions.first()?.name();
            permissions.retain(|permission| condition.may_hold_for(*permission));
            if permissions.is_empty() {
                return Some(format!(
                    "can never apply: {key} has no value for its actions, such as {example}"
                ));
            }
        }
        None
    }

    fn has_resource_for(&self, permission: Permission) -> bool {
        let mut resources = self.resources.items.iter();
        match (self.resources.is_negated, permission.is_on_object()) {
            (false, true) => resources.any(|path| {
                path.split_once('/').map_or(path.contains('*'), |(bucket, key)| {
                    !key.is_empty() || bucket.contains('*')
                })
            }),
            (false, false) => resources.any(|path| !path.contains('/')),
            (true, _) if self.is_attached => resources.all(|path| path != "*"),
            (true, true) => !resources.any(|path| {
                path.split_once('/')
                    .map_or(path.ends_with('*'), |(_, key)| key == "*")
            }),
            (true, false) => resources.all(|path| path.contains('/')),
        }
    }
}
