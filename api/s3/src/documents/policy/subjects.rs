//! The users, prefixes and condition keys that a policy mentions.

use std::collections::BTreeSet;

use super::{Effect, Policy, ServiceAction};
use crate::documents::pattern::{has_variable, substitute};
use crate::documents::{ConditionKey, Permission};

impl Policy {
    /// Starts the `Sid` of an imported user's statements. The user's name follows.
    pub const IMPORTED: &'static str = "imported-user:";

    /// Whether the `Sid` of the statement at `index` marks it as written by an import.
    pub fn is_imported(&self, index: usize) -> bool {
        let sid = self
            .statements
            .get(index)
            .and_then(|statement| statement.sid.as_deref());
        sid.is_some_and(|sid| sid.starts_with(Self::IMPORTED) || sid == "MinioImport")
    }

    /// The principals of all statements.
    pub fn principals(&self) -> impl Iterator<Item = &String> {
        self.statements
            .iter()
            .flat_map(|statement| &statement.principals.items)
    }

    pub(super) fn names_user(&self, name: &str) -> bool {
        self.statements.iter().any(|statement| {
            let required = statement
                .conditions
                .iter()
                .flat_map(|condition| condition.required_users());
            statement
                .principals
                .items
                .iter()
                .chain(required)
                .any(|item| item == name)
        })
    }

    /// The key prefixes, up to the first wildcard, of the Allows that name this user.
    pub fn prefixes_shared_with(&self, user: &str) -> BTreeSet<String> {
        let allows = self.statements.iter().filter(|statement| {
            statement.effect == Effect::Allow
                && !statement.resources.is_negated
                && statement.principals.items.iter().any(|item| item == user)
        });
        let prefix = |resource: &String| {
            let keys = resource
                .split_once('/')
                .map_or("", |(_, keys)| keys)
                .replace("${aws:username}", user);
            keys.split(['*', '?']).next().unwrap_or_default().to_owned()
        };
        allows
            .flat_map(|statement| &statement.resources.items)
            .map(prefix)
            .collect()
    }

    /// The resources of all statements, without the `arn:aws:s3:::`.
    pub fn resource_paths(&self) -> impl Iterator<Item = &String> {
        self.statements
            .iter()
            .flat_map(|statement| &statement.resources.items)
    }

    /// The resources with a variable, for this user and up to their first wildcard. `None` if the user's name also
    /// selects objects in another way, such as by a tag.
    pub fn user_folders(&self, user: &str) -> Option<Vec<String>> {
        let mut folders = Vec::new();
        for path in self.resource_paths().filter(|path| has_variable(path)) {
            folders.push(substitute(
                path.split(['*', '?']).next().unwrap_or_default(),
                user,
            ));
        }
        let is_confined = self
            .conditions()
            .all(|condition| condition.key == ConditionKey::Prefix || !condition.depends_on_user(user));
        (is_confined && !folders.is_empty()).then_some(folders)
    }

    /// Whether a condition tests the tags of an existing object.
    pub fn tests_object_tags(&self) -> bool {
        self.conditions()
            .any(|condition| condition.key == ConditionKey::ExistingTag)
    }

    /// The keys that the statements on CreateBucket test.
    pub fn keys_tested_at_creation(&self) -> impl Iterator<Item = ConditionKey> {
        self.statements
            .iter()
            .filter(|statement| statement.service_actions.contains(&ServiceAction::CreateBucket))
            .flat_map(|statement| &statement.conditions)
            .map(|condition| condition.key)
    }

    /// The keys that the statements on a permission test.
    pub fn tested_keys(&self, permission: Permission) -> impl Iterator<Item = ConditionKey> {
        let names = move |named: &Permission| [permission, permission.granted_by()].contains(named);
        let statements = self
            .statements
            .iter()
            .filter(move |statement| statement.permissions.iter().any(names));
        statements
            .flat_map(|statement| &statement.conditions)
            .map(|condition| condition.key)
    }
}
