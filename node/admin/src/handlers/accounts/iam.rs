//! Parses MinIO's user policies, and projects them onto one bucket.

use std::collections::BTreeSet;

use api_s3::documents::{Audience, Permission};
use serde_json::Value;

use super::bucket_policy::{items, sort_lists};

pub(super) const ARN: &str = "arn:aws:s3:::";
pub(super) const CREATE_BUCKET: &str = "s3:CreateBucket";
const MAX_BYTES: usize = 128 << 10;
const MAX_PATTERN: usize = 1024;
const ELEMENTS: [&str; 6] = ["Sid", "Effect", "Action", "NotAction", "Resource", "Condition"];

pub(super) type Actions = BTreeSet<&'static str>;

/// A statement of a user policy.
pub(super) struct Statement {
    pub(super) is_deny: bool,
    pub(super) actions: Actions,
    /// Patterns, without the `arn:aws:s3:::`.
    pub(super) resources: Vec<String>,
    pub(super) condition: Option<Value>,
}

/// What a statement says about one bucket, or about some of its objects.
#[derive(Clone)]
pub(super) struct Rule {
    pub(super) is_deny: bool,
    pub(super) actions: Actions,
    /// A pattern of keys; `None` for the bucket itself.
    pub(super) keys: Option<String>,
    pub(super) condition: Option<Value>,
}

/// Parses policies whose statements add up. An unsupported Allow goes to `left_out`; an unsupported Deny is an error.
pub(super) fn parse(
    policies: &[String],
    user: &str,
    left_out: &mut BTreeSet<String>,
) -> Result<Vec<Statement>, String> {
    if policies.iter().map(String::len).sum::<usize>() > MAX_BYTES {
        return Err(format!("its policies exceed {MAX_BYTES} bytes"));
    }
    let mut statements = Vec::new();
    for text in policies {
        let text = text
            .replace("${aws:username}", user)
            .replace("${aws:userid}", user);
        let mut document: Value =
            serde_json::from_str(&text).map_err(|error| format!("a policy is not JSON: {error}"))?;
        sort_lists(&mut document);
        for raw in items(&document["Statement"]) {
            match Statement::parse(raw, left_out) {
                Ok(statement) if statement.actions.is_empty() => {}
                Ok(statement) => statements.push(statement),
                Err(why) if raw["Effect"] == "Allow" => {
                    left_out.insert(format!("an Allow {why}"));
                }
                Err(why) => return Err(format!("a Deny {why}")),
            }
        }
    }
    let allows = |action: &str| {
        statements
            .iter()
            .any(|own| !own.is_deny && own.actions.contains(action))
    };
    if allows("s3:PutObject") && !allows("s3:PutObjectTagging") {
        left_out.insert("uploads with tags; allow s3:PutObjectTagging if it sends any".to_owned());
    }
    Ok(statements)
}

impl Statement {
    fn parse(raw: &Value, left_out: &mut BTreeSet<String>) -> Result<Self, String> {
        let fields = raw.as_object().ok_or("is not a JSON object")?;
        if let Some(name) = fields.keys().find(|name| !ELEMENTS.contains(&name.as_str())) {
            return Err(format!("has the unsupported element {name}"));
        }
        let condition = fields.get("Condition").filter(|value| !value.is_null()).cloned();
        // A service account may get another user name here.
        if condition.as_ref().is_some_and(tests_user) {
            return Err("has a condition on the user's name".to_owned());
        }
        let named = patterns(&raw["Action"])?;
        let excepted = patterns(&raw["NotAction"])?;
        let is_deny = raw["Effect"] != "Allow";
        let covered = if is_deny { selected } else { granted };
        let mut actions: Actions = named.iter().copied().flat_map(covered).collect();
        if named.is_empty() && !excepted.is_empty() {
            actions = selected("*");
        }
        let exempt = if is_deny { granted } else { selected };
        for pattern in excepted {
            actions = &actions - &exempt(pattern);
        }
        let mut resources = Vec::new();
        if !actions.is_empty() {
            for pattern in patterns(&raw["Resource"])? {
                let path = pattern.strip_prefix(ARN).or((pattern == "*").then_some(pattern));
                let path = path.filter(|path| !path.contains("${"));
                resources.push(
                    path.ok_or_else(|| format!("has the unsupported resource {pattern}"))?
                        .to_owned(),
                );
            }
        }
        let reserved = reserved();
        let unsupported: Vec<_> = named
            .into_iter()
            .filter(|pattern| *pattern != "s3:ListAllMyBuckets" && selected(pattern).is_subset(&reserved))
            .collect();
        if !is_deny && !unsupported.is_empty() {
            left_out.insert(format!(
                "these actions are not granted: {}",
                unsupported.join(", ")
            ));
        }
        Ok(Self {
            is_deny,
            actions,
            resources,
            condition,
        })
    }

    pub(super) fn rules(&self, bucket: &str) -> Vec<Rule> {
        let folder = format!("{bucket}/");
        let mut targets = BTreeSet::new();
        for resource in &self.resources {
            // In MinIO, `bucket/*` also names the bucket itself.
            if resource == bucket || matches(resource, &folder) {
                targets.insert(None);
            }
            targets.extend(
                remainders(resource, &folder)
                    .into_iter()
                    .filter(|keys| !keys.is_empty())
                    .map(Some),
            );
        }
        let rules = targets.into_iter().map(|keys: Option<&str>| Rule {
            is_deny: self.is_deny,
            actions: &self.actions & &actions_on(keys),
            keys: keys.map(str::to_owned),
            condition: self.condition.clone(),
        });
        rules.filter(|rule| !rule.actions.is_empty()).collect()
    }
}

fn tests_user(condition: &Value) -> bool {
    let text = condition.to_string().to_ascii_lowercase();
    text.contains("aws:username") || text.contains("aws:userid")
}

fn patterns(element: &Value) -> Result<Vec<&str>, String> {
    let texts = items(element)
        .iter()
        .map(|item| item.as_str().filter(|text| text.len() <= MAX_PATTERN));
    let texts: Option<Vec<_>> = texts.collect();
    texts.ok_or_else(|| {
        format!("has an action or resource that is not a string of at most {MAX_PATTERN} bytes")
    })
}

fn names(keep: impl Fn(Permission) -> bool) -> Actions {
    Permission::ALL
        .iter()
        .copied()
        .filter(|permission| keep(*permission))
        .map(Permission::name)
        .collect()
}

/// All actions on objects, or without `keys` on a bucket.
pub(super) fn actions_on(keys: Option<&str>) -> Actions {
    names(|permission| permission.is_on_object() == keys.is_some())
}

/// The owner's actions and changes of ACLs. With them, a restricted user could lift its restriction or publish objects.
pub(super) fn reserved() -> Actions {
    names(|permission| {
        permission.audience() == Audience::Owners
            || matches!(
                permission,
                Permission::DeleteBucket | Permission::PutObjectAcl | Permission::PutObjectVersionAcl
            )
    })
}

/// The actions that a pattern names. In MinIO, an action covers old versions too.
pub(super) fn selected(pattern: &str) -> Actions {
    let mut actions = Actions::new();
    for permission in Permission::ALL
        .iter()
        .filter(|permission| matches(pattern, permission.name()))
    {
        let of_versions = match permission {
            Permission::ListBucket => Permission::ListBucketVersions,
            other => other.of_version(true),
        };
        actions.extend([permission.name(), of_versions.name()]);
    }
    // MinIO takes this name for both actions.
    actions.extend((pattern == Permission::GetObjectVersion.name()).then_some(Permission::GetObject.name()));
    actions.extend(matches(pattern, CREATE_BUCKET).then_some(CREATE_BUCKET));
    actions
}

/// The actions that an Allow of this pattern grants. MinIO checks an action on a version under its plain name.
fn granted(pattern: &str) -> Actions {
    let mut actions = selected(pattern);
    for permission in Permission::ALL {
        if !actions.contains(permission.name()) {
            actions.remove(permission.of_version(true).name());
        }
    }
    actions
}

fn matches(pattern: &str, text: &str) -> bool {
    remainders(pattern, text)
        .iter()
        .any(|rest| rest.trim_start_matches('*').is_empty())
}

/// The suffixes of a wildcard pattern that can be left once it has matched `start`.
fn remainders<'a>(pattern: &'a str, start: &str) -> BTreeSet<&'a str> {
    let mut rests = BTreeSet::from([pattern]);
    for character in start.chars() {
        for rest in std::mem::take(&mut rests) {
            if rest.starts_with('*') {
                rests.insert(rest);
            }
            rests.extend(rest.trim_start_matches('*').strip_prefix([character, '?']));
        }
    }
    rests
}
