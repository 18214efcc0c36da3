//! Evaluates a policy for all keys under a prefix at once, including those that do not exist yet.

use super::{Effect, Policy, Statement};
use crate::documents::condition_key::Scope;
use crate::documents::pattern::substitute;
use crate::documents::{Facts, Permission};

impl Policy {
    /// Deny if a Deny may apply to some key; otherwise Allow if one Allow applies to every key. `resource` is
    /// `bucket/prefix`, or `bucket` for a listing.
    #[must_use]
    pub fn effect_on_prefix(
        &self,
        permission: Permission,
        resource: &str,
        facts: &Facts<'_>,
    ) -> Option<Effect> {
        let applying = self.statements.iter().filter(|statement| {
            statement.permissions.contains(&permission)
                && statement.applies_to_client(facts)
                && statement.selects_prefix(permission, resource, facts.user)
                && statement.holds_in_worst_case(permission, facts)
        });
        applying.map(|statement| statement.effect).max()
    }
}

impl Statement {
    fn selects_prefix(&self, permission: Permission, resource: &str, user: Option<&str>) -> bool {
        let needs_every_key = (self.effect == Effect::Allow) != self.resources.is_negated;
        let mut patterns = self.resources.items.iter().zip(&self.patterns);
        let is_named = patterns.any(|(text, pattern)| {
            if !permission.is_on_object() {
                pattern.matches(resource, user)
            } else if needs_every_key {
                text.ends_with('*') && pattern.matches(resource, user)
            } else {
                may_match_under(&substitute(text, user.unwrap_or_default()), resource)
            }
        });
        is_named != self.resources.is_negated
    }

    /// A condition on a single object or listing counts against the caller.
    fn holds_in_worst_case(&self, permission: Permission, facts: &Facts<'_>) -> bool {
        self.conditions
            .iter()
            .all(|condition| match condition.key.scope() {
                Scope::Client => true,
                Scope::Operation => condition.holds(facts, self.effect),
                _ => self.effect == Effect::Deny && condition.may_hold_for(permission),
            })
    }
}

fn may_match_under(pattern: &str, prefix: &str) -> bool {
    match pattern.split_once(['*', '?']) {
        Some((start, _)) => start.starts_with(prefix) || prefix.starts_with(start),
        None => pattern.starts_with(prefix),
    }
}
