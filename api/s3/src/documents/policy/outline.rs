//! What the statements of a policy select in one bucket, whatever the request.

use std::collections::BTreeSet;

use super::{Effect, Policy, ServiceAction, Statement};
use crate::documents::Permission;
use crate::documents::pattern::{has_variable, substitute};

/// A set of keys, written with the `*` and `?` of policies.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyPattern(String);

impl KeyPattern {
    /// Matches every key.
    pub fn all() -> Self {
        Self::under("")
    }

    /// Matches the keys that start with `prefix`.
    pub fn under(prefix: &str) -> Self {
        Self(format!("{prefix}*"))
    }

    /// The pattern, with its wildcards.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether it has every key of `other`. False in doubt.
    pub fn covers(&self, other: &Self) -> bool {
        self == other
            || self
                .0
                .strip_suffix('*')
                .is_some_and(|start| other.0.starts_with(start))
    }

    /// Whether it shares a key with `other`. True in doubt.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.start().starts_with(other.start()) || other.start().starts_with(self.start())
    }

    fn start(&self) -> &str {
        self.0.split(['*', '?']).next().unwrap_or_default()
    }
}

/// A statement that concerns one user in one bucket.
#[derive(Debug)]
pub struct StatementOutline<'a> {
    statement: &'a Statement,
    user: Option<&'a str>,
    selects_bucket: bool,
    /// The objects that it selects, apart from `exceptions`.
    objects: Vec<KeyPattern>,
    exceptions: Vec<KeyPattern>,
}

impl Policy {
    /// The statements that select the user, and the bucket or any of its objects. `None` is an anonymous client.
    pub fn outline<'a>(&'a self, bucket: &str, user: Option<&'a str>) -> Vec<StatementOutline<'a>> {
        self.statements
            .iter()
            .filter(|statement| {
                statement
                    .principals
                    .selects(|name| name == "*" || Some(name) == user)
            })
            .map(|statement| StatementOutline::new(statement, bucket, user))
            .filter(|outline| outline.selects_bucket || !outline.objects.is_empty())
            .collect()
    }

    /// Whether an Allow of CreateBucket has a resource that can be a bucket.
    pub fn may_create_buckets(&self) -> bool {
        self.statements.iter().any(|statement| {
            let resources = &statement.resources;
            statement.effect == Effect::Allow
                && statement.service_actions.contains(&ServiceAction::CreateBucket)
                && (resources.is_negated || resources.items.iter().any(|path| !path.contains('/')))
        })
    }
}

impl<'a> StatementOutline<'a> {
    fn new(statement: &'a Statement, bucket: &str, user: Option<&'a str>) -> Self {
        let resources = &statement.resources;
        let names_bucket = statement
            .patterns
            .iter()
            .any(|pattern| pattern.matches(bucket, user));
        let paths = resources.items.iter().filter_map(|path| for_user(path, user));
        let mut named = Vec::from_iter(paths.flat_map(|path| keys_in(&path, bucket)));
        let names_all = named.contains(&KeyPattern::all());
        if names_all {
            named = vec![KeyPattern::all()];
        }
        let (objects, exceptions) = match resources.is_negated {
            false => (named, Vec::new()),
            true if names_all => (Vec::new(), named),
            true => (vec![KeyPattern::all()], named),
        };
        Self {
            statement,
            user,
            selects_bucket: names_bucket != resources.is_negated,
            objects,
            exceptions,
        }
    }

    /// Whether the statement allows or denies.
    pub fn effect(&self) -> Effect {
        self.statement.effect
    }

    /// The keys, or the prefixes of listings, to which it can apply. All keys stand for the bucket itself.
    pub fn keys(&self, permission: Permission) -> Vec<KeyPattern> {
        if !self.statement.names_permission(permission) {
            Vec::new()
        } else if permission.is_on_object() {
            self.objects.clone()
        } else if !self.selects_bucket {
            Vec::new()
        } else if let Some(prefixes) = self.listed_prefixes(permission) {
            let prefixes = prefixes.iter().filter_map(|prefix| for_user(prefix, self.user));
            prefixes.map(KeyPattern).collect()
        } else {
            vec![KeyPattern::all()]
        }
    }

    /// Whether it applies to every request for these keys. False in doubt.
    pub fn always_applies(&self, permission: Permission, keys: &KeyPattern) -> bool {
        let has_exception = permission.is_on_object() && self.exceptions.iter().any(|own| own.overlaps(keys));
        (self.statement.conditions.is_empty() || self.listed_prefixes(permission).is_some())
            && !has_exception
            && self.keys(permission).iter().any(|own| own.covers(keys))
    }

    /// Whether it applies to some request for these keys. True in doubt.
    pub fn may_apply(&self, permission: Permission, keys: &KeyPattern) -> bool {
        let is_excepted = permission.is_on_object() && self.exceptions.iter().any(|own| own.covers(keys));
        !is_excepted && self.keys(permission).iter().any(|own| own.overlaps(keys))
    }

    /// A policy can confine a listing to a folder only with a condition, so such a condition counts as a place.
    fn listed_prefixes(&self, permission: Permission) -> Option<&[String]> {
        match self.statement.conditions.as_slice() {
            [only] if permission.is_listing() => only.prefix_patterns(),
            _ => None,
        }
    }
}

/// Without a user, a pattern with a variable matches nothing.
fn for_user(pattern: &str, user: Option<&str>) -> Option<String> {
    if has_variable(pattern) {
        user.map(|user| substitute(pattern, user))
    } else {
        Some(pattern.to_owned())
    }
}

/// What can remain of a resource's pattern after it has matched `BUCKET/`. A `*` also matches the slash, so
/// splitting the pattern at its first slash would miss keys.
fn keys_in(pattern: &str, bucket: &str) -> Vec<KeyPattern> {
    let mut remainders = BTreeSet::from([pattern]);
    for character in bucket.chars().chain(['/']) {
        let mut next = BTreeSet::new();
        for rest in remainders {
            if rest.starts_with('*') {
                next.insert(rest);
            }
            next.extend(rest.trim_start_matches('*').strip_prefix([character, '?']));
        }
        remainders = next;
    }
    remainders.remove("");
    Vec::from_iter(remainders.into_iter().map(|rest| KeyPattern(rest.to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::documents::pattern::Pattern;

    #[test]
    fn keys_match_like_their_resource() {
        for resource in "* app app/ app/* a?p/x a* ap/* */x/* *-logs/* a**/x app?x other/*".split(' ') {
            let patterns = keys_in(resource, "app");
            for key in ["x", "x/y", "y/x/z", "old-logs/a", "y/x"] {
                let is_listed = patterns
                    .iter()
                    .any(|keys| Pattern::new(keys.as_str()).matches(key, None));
                let matches = Pattern::new(resource).matches(&format!("app/{key}"), None);
                assert_eq!(is_listed, matches, "{resource} {key}");
            }
        }
    }
}
