//! Intersects Allows by action and resource, and grants by place.
//!
//! An Allow gives each of its actions on each of its resources. Two Allows with equal principals and conditions therefore
//! both give their common actions on their common resources. Patterns that merely overlap count as disjoint.

use std::collections::BTreeSet;

use api_s3::documents::{Audience, Permission};
use node_config::split_scope;
use raft_types::teams::PlaceGrant;
use serde_json::{Value, json};

/// Whether the first pattern gives all that the second one gives.
type Covers = fn(&str, &str) -> bool;

/// An Allow without `NotAction` or `NotResource`.
pub(super) struct Allow<'a> {
    statement: &'a Value,
    actions: Vec<&'a str>,
    resources: Vec<&'a str>,
}

impl<'a> Allow<'a> {
    pub(super) fn parse(statement: &'a Value) -> Option<Self> {
        let allow = Self {
            statement,
            actions: texts(&statement["Action"])?,
            resources: texts(&statement["Resource"])?,
        };
        (!super::is_deny(statement)).then_some(allow)
    }

    fn comparable<'b>(&self, statements: &'b [Value]) -> Vec<Allow<'b>> {
        statements
            .iter()
            .filter(|other| other["Condition"] == self.statement["Condition"])
            .filter(|other| other["Principal"] == self.statement["Principal"])
            .filter_map(Allow::parse)
            .collect()
    }

    /// Each action with the resources on which `others` do not give all of it.
    pub(super) fn uncovered(&self, others: &[Value]) -> Vec<(&'a str, Vec<&'a str>)> {
        let others = self.comparable(others);
        let mut uncovered = Vec::new();
        for &action in &self.actions {
            let mut resources = self.resources.clone();
            for other in &others {
                if is_covered(action, &other.actions, covers_action) {
                    resources.retain(|resource| !is_covered(resource, &other.resources, covers_resource));
                }
            }
            if !resources.is_empty() {
                uncovered.push((action, resources));
            }
        }
        uncovered
    }

    /// Statements for the part of it that `others` give too.
    pub(super) fn within(&self, others: &[Value]) -> Vec<Value> {
        if self.uncovered(others).is_empty() {
            return vec![self.statement.clone()];
        }
        let mut seen = BTreeSet::new();
        let mut parts = Vec::new();
        for other in self.comparable(others) {
            let actions = common(&self.actions, &other.actions, covers_action);
            let resources = common(&self.resources, &other.resources, covers_resource);
            if actions.is_empty() || resources.is_empty() {
                continue;
            }
            let mut part = self.statement.clone();
            part["Action"] = json!(actions);
            part["Resource"] = json!(resources);
            if seen.insert((actions, resources)) {
                parts.push(part);
            }
        }
        parts
    }
}

fn texts(element: &Value) -> Option<Vec<&str>> {
    match element {
        Value::Array(items) => items.iter().map(Value::as_str).collect(),
        single => Some(vec![single.as_str()?]),
    }
}

fn is_covered(pattern: &str, others: &[&str], covers: Covers) -> bool {
    others.iter().any(|other| covers(other, pattern))
}

/// The patterns of either list that the other one covers.
fn common<'a>(ours: &[&'a str], theirs: &[&'a str], covers: Covers) -> Vec<&'a str> {
    let mut kept = ours.to_vec();
    kept.retain(|own| is_covered(own, theirs, covers));
    for &other in theirs {
        if is_covered(other, ours, covers) && !is_covered(other, &kept, covers) {
            kept.push(other);
        }
    }
    kept
}

/// A `$` before the `*` is literal, whereas in `narrow` it may begin a variable.
fn covers_by_wildcard(wide: &str, narrow: &str) -> bool {
    wide.strip_suffix('*')
        .is_some_and(|start| narrow.starts_with(start) && !start.ends_with('$'))
}

fn covers_action(wide: &str, narrow: &str) -> bool {
    let wide = wide.to_ascii_lowercase();
    let narrow = narrow.to_ascii_lowercase();
    wide == narrow || (covers_by_wildcard(&wide, &narrow) && is_given_by_wildcards(&narrow))
}

/// An owner's action must be named. An unknown action is left out too, because the restored feature level may not
/// accept it. `action` is in lower case.
fn is_given_by_wildcards(action: &str) -> bool {
    Permission::ALL
        .iter()
        .filter(|permission| permission.audience() != Audience::Owners)
        .map(|permission| permission.name())
        .chain(["s3:CreateBucket", "s3:ListAllMyBuckets"])
        .map(str::to_ascii_lowercase)
        .any(|name| match action.split_once('*') {
            Some((start, end)) => name.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
            None => name == action,
        })
}

/// `None` for a resource of another service.
fn path(resource: &str) -> Option<&str> {
    match resource {
        "*" => Some(resource),
        _ => resource.strip_prefix("arn:aws:s3:::"),
    }
}

fn covers_resource(wide: &str, narrow: &str) -> bool {
    let paths = path(wide).zip(path(narrow));
    wide == narrow || paths.is_some_and(|(wide, narrow)| covers_by_wildcard(wide, narrow))
}

fn covers_place(wide: &str, narrow: &str) -> bool {
    let (wide_bucket, wide_prefix) = split_scope(wide);
    let (bucket, prefix) = split_scope(narrow);
    (wide_bucket == bucket || covers_by_wildcard(wide_bucket, bucket)) && prefix.starts_with(wide_prefix)
}

pub(super) fn is_granted(grant: &PlaceGrant, others: &[PlaceGrant]) -> bool {
    others
        .iter()
        .any(|other| (other.write || !grant.write) && covers_place(&other.place, &grant.place))
}

/// The access that both lists give, with one grant for each place.
pub(super) fn common_grants(ours: &[PlaceGrant], theirs: &[PlaceGrant]) -> Vec<PlaceGrant> {
    let mut kept = ours.to_vec();
    kept.retain(|own| is_granted(own, theirs));
    for grant in ours.iter().chain(theirs) {
        for write in [true, false] {
            let place = grant.place.clone();
            let part = PlaceGrant { place, write };
            if is_granted(&part, ours) && is_granted(&part, theirs) && !is_granted(&part, &kept) {
                kept.retain(|other| other.place != part.place);
                kept.push(part);
            }
        }
    }
    kept
}
