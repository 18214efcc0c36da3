//! Parses a policy. It accepts every policy that an earlier release has stored; `review` is stricter with new ones.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::sync::LazyLock;

use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::{ARN, Effect, Policy, Selector, ServiceAction, Statement};
use crate::documents::condition::Condition;
use crate::documents::pattern::{Pattern, check_variables};
use crate::documents::{Audience, Permission};

/// Actions whose operations are refused for everyone, so a Deny of them holds.
const UNIMPLEMENTED_ACTIONS: &[&str] = &[
    "s3:PutAccelerateConfiguration",
    "s3:PutBucketLogging",
    "s3:PutBucketRequestPayment",
];
/// Unimplemented actions that AWS's managed policies select, in lower case. They need feature level 8.
const DESCRIBE_ACTIONS: &[&str] = &["s3:describejob", "s3:describemultiregionaccesspointoperation"];
/// Actions that policies often name, although no bucket's policy decides them.
const SERVICE_ACTIONS: &[(&str, ServiceAction)] = &[
    ("s3:CreateBucket", ServiceAction::CreateBucket),
    ("s3:ListAllMyBuckets", ServiceAction::ListAllMyBuckets),
];

/// What a policy is attached to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind<'a> {
    Bucket(&'a str),
    Session,
}

/// What an `Action` or `NotAction` selects.
struct Actions {
    permissions: Vec<Permission>,
    service: Vec<ServiceAction>,
    has_unimplemented: bool,
    has_describe: bool,
    unknown: Vec<String>,
    foreign: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Document<'a> {
    version: Option<String>,
    #[serde(rename = "Id")]
    _id: Option<String>,
    #[serde(rename = "ID")]
    minio_id: Option<String>,
    #[serde(borrow)]
    statement: &'a serde_json::value::RawValue,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct RawStatement {
    sid: Option<String>,
    effect: Effect,
    principal: Option<Value>,
    not_principal: Option<Value>,
    action: Option<Value>,
    not_action: Option<Value>,
    resource: Option<Value>,
    not_resource: Option<Value>,
    condition: Option<UniqueMap<UniqueMap<Value>>>,
}

/// A JSON object that refuses a repeated name. Keeping only the last one would drop a condition.
struct UniqueMap<T>(BTreeMap<String, T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for UniqueMap<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Entries<T>(PhantomData<T>);
        impl<'de, T: Deserialize<'de>> Visitor<'de> for Entries<T> {
            type Value = UniqueMap<T>;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
                let mut map = BTreeMap::new();
                while let Some((name, value)) = entries.next_entry::<String, T>()? {
                    if map.insert(name.clone(), value).is_some() {
                        return Err(A::Error::custom(format_args!("{name} is given twice")));
                    }
                }
                Ok(UniqueMap(map))
            }
        }
        deserializer.deserialize_map(Entries(PhantomData))
    }
}

/// One scalar or a non-empty list of them.
fn texts(value: Value) -> Result<Vec<String>, String> {
    let text = |value| match value {
        Value::String(text) => Ok(text),
        Value::Bool(_) | Value::Number(_) => Ok(value.to_string()),
        _ => Err("expected a string or a non-empty list of strings".to_owned()),
    };
    match value {
        Value::Array(values) if !values.is_empty() => values.into_iter().map(text).collect(),
        value => Ok(vec![text(value)?]),
    }
}

fn principals(value: Value) -> Result<Vec<String>, String> {
    let by_type = match value {
        Value::String(all) if all == "*" => return Ok(vec![all]),
        Value::Object(by_type)
            if !by_type.is_empty()
                && by_type
                    .keys()
                    .all(|kind| kind == "AWS" || kind == "CanonicalUser") =>
        {
            by_type
        }
        _ => return Err(r#"a principal must be "*" or {"AWS": USER}"#.to_owned()),
    };
    let user = |text: String| {
        let name = match text
            .strip_prefix("arn:aws:iam::")
            .and_then(|rest| rest.split_once(':'))
        {
            Some((account, "root")) => account,
            Some((_, resource)) => resource.strip_prefix("user/").unwrap_or_default(),
            None => &text,
        };
        if text != "*" && (name.is_empty() || name.starts_with("arn:") || name.contains('*')) {
            return Err(format!("{text} is not a user's name or arn:aws:iam:::user/NAME"));
        }
        Ok(name.to_owned())
    };
    let lists = by_type
        .into_iter()
        .map(|(_, names)| texts(names))
        .collect::<Result<Vec<_>, _>>()?;
    lists.into_iter().flatten().map(user).collect()
}

impl Selector {
    fn parse(
        name: &str,
        pair: (Option<Value>, Option<Value>),
        items: fn(Value) -> Result<Vec<String>, String>,
    ) -> Result<Self, String> {
        match pair {
            (Some(value), None) => Ok(Self {
                items: items(value)?,
                is_negated: false,
            }),
            (None, Some(value)) => Ok(Self {
                items: items(value)?,
                is_negated: true,
            }),
            _ => Err(format!("a statement needs either {name} or Not{name}")),
        }
    }
}

/// Whether an action, or the end of an ARN, names another AWS service. Only a session policy may do that.
fn is_foreign(name: &str, kind: Kind<'_>) -> bool {
    let service = name.split_once(':').map_or("", |(service, _)| service);
    let is_name = !service.is_empty()
        && service
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    kind == Kind::Session && is_name && !service.eq_ignore_ascii_case("s3")
}

fn is_read_history(action: &str) -> bool {
    action.eq_ignore_ascii_case(Permission::ReadHistory.name())
}

/// Whether an action selects only permissions that nodes below feature level 7 do not know.
fn is_new_at_level_7(action: &str) -> bool {
    let pattern = Pattern::new(&action.to_ascii_lowercase());
    // The older permissions come first.
    Permission::with_extensions()
        .find(|permission| pattern.matches(&permission.name().to_ascii_lowercase(), None))
        .is_some_and(|permission| !permission.is_known_at_level_6())
}

/// An Allow must name the action, so that no wildcard opens deleted objects.
fn selects_history(actions: &Selector, effect: Effect) -> bool {
    let name = Permission::ReadHistory.name().to_ascii_lowercase();
    match effect {
        Effect::Allow => !actions.is_negated && actions.selects(is_read_history),
        Effect::Deny => {
            actions.selects(|action| Pattern::new(&action.to_ascii_lowercase()).matches(&name, None))
        }
    }
}

/// Each known action's name, and that name in lower case.
static ACTION_NAMES: LazyLock<Vec<(&str, String)>> = LazyLock::new(|| {
    let implemented = Permission::ALL.iter().map(|permission| permission.name());
    implemented
        .chain(UNIMPLEMENTED_ACTIONS.iter().copied())
        .chain(SERVICE_ACTIONS.iter().map(|(name, _)| *name))
        .map(|name| (name, name.to_ascii_lowercase()))
        .collect()
});

/// An unknown action passes only in an Allow's `Action`, where a typo cannot widen access.
fn selected_actions(actions: &Selector, effect: Effect, kind: Kind<'_>) -> Result<Actions, String> {
    let mut unknown = Vec::new();
    let mut named: BTreeSet<&str> = BTreeSet::new();
    let mut has_describe = false;
    for action in &actions.items {
        let pattern = Pattern::new(&action.to_ascii_lowercase());
        let mut matching = ACTION_NAMES
            .iter()
            .filter(|(_, lowercase)| pattern.matches(lowercase, None))
            .peekable();
        if matching.peek().is_none() && !is_foreign(action, kind) && !is_read_history(action) {
            if DESCRIBE_ACTIONS.iter().any(|name| pattern.matches(name, None)) {
                has_describe = true;
            } else if effect == Effect::Allow && !actions.is_negated && action.contains(':') {
                unknown.push(action.clone());
            } else {
                return Err(format!("the action {action} is not supported"));
            }
        }
        named.extend(matching.map(|(name, _)| *name));
    }
    let selects = |name: &str| named.contains(name) != actions.is_negated;
    let permissions = Permission::ALL
        .iter()
        .copied()
        .filter(|permission| selects(permission.name()));
    let service = SERVICE_ACTIONS
        .iter()
        .filter(|(name, _)| kind == Kind::Session && selects(name));
    let mut foreign = actions.items.clone();
    foreign.retain(|action| is_foreign(action, kind));
    Ok(Actions {
        permissions: permissions.collect(),
        service: service.map(|(_, action)| *action).collect(),
        has_describe,
        has_unimplemented: UNIMPLEMENTED_ACTIONS.iter().copied().any(selects) || !foreign.is_empty(),
        unknown,
        foreign,
    })
}

/// A resource without its ARN prefix.
fn path<'r>(resource: &'r str, kind: Kind<'_>) -> Result<&'r str, String> {
    check_variables(resource)?;
    let path = if resource == "*" {
        Some("*")
    } else {
        resource.strip_prefix(ARN)
    };
    let Kind::Bucket(bucket) = kind else {
        return path.ok_or_else(|| format!("the resource {resource} must start with {ARN}"));
    };
    let is_within =
        |path: &&str| Pattern::new(path.split('/').next().unwrap_or_default()).matches(bucket, None);
    path.filter(is_within)
        .ok_or_else(|| format!("the resource {resource} is not {ARN}{bucket} or within it"))
}

fn statement(raw: RawStatement, kind: Kind<'_>) -> Result<Statement, String> {
    let named = match (kind, (raw.principal, raw.not_principal)) {
        (Kind::Bucket(_), named) => named,
        (Kind::Session, (None, None)) => (Some(Value::from("*")), None),
        (Kind::Session, _) => {
            return Err(
                "this policy applies to its own user or session; remove Principal and NotPrincipal"
                    .to_owned(),
            );
        }
    };
    let principals = Selector::parse("Principal", named, principals)?;
    if principals.is_negated && raw.effect == Effect::Allow {
        return Err("NotPrincipal is allowed only with Deny".to_owned());
    }
    let actions = Selector::parse("Action", (raw.action, raw.not_action), texts)?;
    let needs_level_7 = actions.items.iter().any(|action| is_new_at_level_7(action));
    let covers_history = selects_history(&actions, raw.effect);
    if covers_history
        && raw.effect == Effect::Allow
        && kind != Kind::Session
        && principals.selects(|name| name == "*")
    {
        return Err("holdfast:ReadHistory cannot be allowed to \"*\"; name the users".to_owned());
    }
    let names = actions;
    let mut actions = selected_actions(&names, raw.effect, kind)?;
    let mut implied = actions.permissions.clone();
    implied.retain(|permission| {
        let is_literal = |name: &String| name.eq_ignore_ascii_case(permission.name());
        raw.effect == Effect::Allow
            && permission.audience() == Audience::Owners
            && !names.items.iter().any(is_literal)
    });
    actions
        .permissions
        .extend(covers_history.then_some(Permission::ReadHistory));
    let mut resources = Selector::parse("Resource", (raw.resource, raw.not_resource), texts)?;
    resources.items.retain(|resource| {
        !resource
            .strip_prefix("arn:aws:")
            .is_some_and(|rest| is_foreign(rest, kind))
    });
    for resource in &mut resources.items {
        *resource = path(resource, kind)?.to_owned();
    }
    let mut conditions = Vec::new();
    // Other services have condition keys of their own.
    let decides = kind != Kind::Session || !actions.permissions.is_empty() || !actions.service.is_empty();
    for (operator, keys) in raw
        .condition
        .filter(|_| decides)
        .into_iter()
        .flat_map(|operators| operators.0)
    {
        for (key, values) in keys.0 {
            conditions.push(Condition::parse(&operator, &key, texts(values)?)?);
        }
    }
    Ok(Statement {
        sid: raw.sid,
        effect: raw.effect,
        principals,
        permissions: actions.permissions,
        implied,
        is_attached: false,
        service_actions: actions.service,
        has_unimplemented_action: actions.has_unimplemented || actions.has_describe,
        has_describe_action: actions.has_describe,
        unknown_actions: actions.unknown,
        foreign_actions: actions.foreign,
        needs_level_7,
        patterns: resources
            .items
            .iter()
            .map(|resource| Pattern::new(resource))
            .collect(),
        resources,
        conditions,
    })
}

pub(super) fn policy(text: &str, kind: Kind<'_>) -> Result<Policy, String> {
    let document: Document<'_> = serde_json::from_str(text).map_err(|error| error.to_string())?;
    if document
        .version
        .is_some_and(|version| version != "2012-10-17" && version != "2008-10-17")
    {
        return Err("Version must be 2012-10-17".to_owned());
    }
    let list = document.statement.get();
    let raw = if list.starts_with('[') {
        serde_json::from_str(list)
    } else {
        serde_json::from_str(list).map(|one| vec![one])
    };
    let raw = raw.map_err(|error| format!("{} {error}", Policy::IN_STATEMENT))?;
    let statements = raw.into_iter().map(|raw| statement(raw, kind));
    Ok(Policy {
        statements: statements.collect::<Result<_, _>>()?,
        has_minio_id: document.minio_id.is_some(),
    })
}
