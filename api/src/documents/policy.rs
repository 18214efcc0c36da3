//! Bucket policies.

use std::collections::BTreeMap;
use std::marker::PhantomData;

use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::condition::{Condition, Facts, check_variables};
use super::{Invalid, Permission, invalid, wildcard};
use crate::s3::ErrorCode;

const ARN: &str = "arn:aws:s3:::";

/// Actions of AWS that policies often name and that no request needs here. Other unknown actions are refused, because
/// a misspelled one in a Deny would protect nothing.
const UNUSED_ACTIONS: &[&str] = &[
    "s3:CreateBucket",
    "s3:DeleteBucketWebsite",
    "s3:GetObjectAttributes",
    "s3:GetObjectVersionAttributes",
    "s3:ListAllMyBuckets",
    "s3:PutAccelerateConfiguration",
    "s3:PutBucketLogging",
    "s3:PutBucketNotification",
    "s3:PutBucketRequestPayment",
    "s3:PutBucketWebsite",
    "s3:PutReplicationConfiguration",
    "s3:RestoreObject",
];

/// Actions that are authorized without reading the object's tags.
const UNTAGGED: [&str; 3] = ["s3:PutObject", "s3:DeleteObject", "s3:DeleteObjectVersion"];

/// A parsed policy.
#[derive(Debug)]
pub struct Policy {
    statements: Vec<Statement>,
}

/// The effect of a statement. Deny is the greater one, and wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub enum Effect {
    /// Allows.
    Allow,
    /// Denies.
    Deny,
}

#[derive(Debug)]
struct Statement {
    effect: Effect,
    /// User names, or `*`.
    principals: Selector,
    permissions: Vec<Permission>,
    /// Without the `arn:aws:s3:::`.
    resources: Selector,
    conditions: Vec<Condition>,
}

/// An element such as `Resource`, or its negation `NotResource`.
#[derive(Debug)]
struct Selector {
    items: Vec<String>,
    is_negated: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Document<'a> {
    version: Option<String>,
    #[serde(rename = "Id")]
    _id: Option<String>,
    #[serde(borrow)]
    statement: &'a serde_json::value::RawValue,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct RawStatement {
    #[serde(rename = "Sid")]
    _sid: Option<String>,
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

    fn selects(&self, matches: impl Fn(&str) -> bool) -> bool {
        self.items.iter().any(|item| matches(item)) != self.is_negated
    }
}

impl Statement {
    fn parse(raw: RawStatement, bucket: &str) -> Result<Self, String> {
        let principals = Selector::parse("Principal", (raw.principal, raw.not_principal), principals)?;
        if principals.is_negated && raw.effect == Effect::Allow {
            return Err("NotPrincipal is allowed only with Deny".to_owned());
        }
        let actions = Selector::parse("Action", (raw.action, raw.not_action), texts)?;
        let names = |pattern: &str, action: &str| {
            wildcard(&pattern.to_ascii_lowercase(), &action.to_ascii_lowercase())
        };
        let known = || {
            Permission::ALL
                .iter()
                .map(|permission| permission.name())
                .chain(UNUSED_ACTIONS.iter().copied())
        };
        if let Some(unknown) = actions
            .items
            .iter()
            .find(|pattern| !known().any(|action| names(pattern, action)))
        {
            return Err(format!("the action {unknown} is not supported"));
        }
        let mut resources = Selector::parse("Resource", (raw.resource, raw.not_resource), texts)?;
        for resource in &mut resources.items {
            check_variables(resource)?;
            let path = if resource == "*" {
                Some("*")
            } else {
                resource.strip_prefix(ARN)
            };
            let path = path.filter(|path| wildcard(path.split('/').next().unwrap_or_default(), bucket));
            *resource = path
                .ok_or_else(|| format!("the resource {resource} is not {ARN}{bucket} or within it"))?
                .to_owned();
        }
        let mut conditions = Vec::new();
        for (operator, keys) in raw.condition.into_iter().flat_map(|operators| operators.0) {
            for (key, values) in keys.0 {
                if raw.effect == Effect::Deny
                    && key.to_ascii_lowercase().starts_with("s3:existingobjecttag/")
                    && let Some(action) = UNTAGGED
                        .iter()
                        .find(|action| actions.selects(|name| name.eq_ignore_ascii_case(action)))
                    && !actions.is_negated
                {
                    return Err(format!(
                        "{key} is not known for {action}; protect objects by prefix or with Object Lock"
                    ));
                }
                conditions.push(Condition::parse(&operator, &key, texts(values)?)?);
            }
        }
        let permissions: Vec<_> = Permission::ALL
            .iter()
            .copied()
            .filter(|permission| actions.selects(|pattern| names(pattern, permission.name())))
            .collect();
        let may_match = |permission: &Permission| {
            resources
                .items
                .iter()
                .any(|resource| match permission.is_on_object() {
                    true => resource.contains(['/', '*']),
                    false => !resource.contains('/'),
                })
        };
        if raw.effect == Effect::Deny
            && !resources.is_negated
            && !permissions.is_empty()
            && !permissions.iter().any(may_match)
        {
            return Err(format!(
                "a Deny applies to none of its resources; objects are {ARN}{bucket}/*, and the bucket is {ARN}{bucket}"
            ));
        }
        Ok(Self {
            effect: raw.effect,
            principals,
            permissions,
            resources,
            conditions,
        })
    }

    fn applies(&self, permission: Permission, resource: &str, facts: &Facts<'_>) -> bool {
        // CreateMultipartUpload has already passed the conditions on its headers.
        let holds =
            |condition: &Condition| match facts.request.continues_upload && condition.is_about_new_object() {
                true => self.effect == Effect::Allow,
                false => condition.holds(facts),
            };
        self.permissions.contains(&permission)
            && self
                .principals
                .selects(|name| name == "*" || Some(name) == facts.user)
            && self.resources.selects(|pattern| {
                facts
                    .substitute(pattern)
                    .is_some_and(|pattern| wildcard(&pattern, resource))
            })
            && self.conditions.iter().all(holds)
    }
}

impl Policy {
    /// Parses the policy of a bucket.
    ///
    /// # Errors
    /// It is malformed or uses something that is not supported.
    pub fn parse(text: &str, bucket: &str) -> Result<Self, Invalid> {
        let parse = || {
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
            raw.map_err(|error| format!("in Statement: {error}"))?
                .into_iter()
                .map(|raw| Statement::parse(raw, bucket))
                .collect()
        };
        parse()
            .map(|statements| Self { statements })
            .or_else(|why: String| {
                invalid(ErrorCode::MalformedPolicy, format!("Invalid policy: {why:.300}."))
            })
    }

    /// The effect on a request for `resource`, which is `bucket` or `bucket/key`; `None` if no statement applies.
    pub fn evaluate(&self, permission: Permission, resource: &str, facts: &Facts<'_>) -> Option<Effect> {
        self.statements
            .iter()
            .filter(|statement| statement.applies(permission, resource, facts))
            .map(|statement| statement.effect)
            .max()
    }

    /// Whether any Deny names a permission, whatever its principals and conditions.
    pub fn may_deny(&self, permission: Permission) -> bool {
        self.statements
            .iter()
            .any(|statement| statement.effect == Effect::Deny && statement.permissions.contains(&permission))
    }

    /// Whether it allows something to everyone, from anywhere.
    pub fn is_public(&self) -> bool {
        self.statements.iter().any(|statement| {
            statement.effect == Effect::Allow
                && statement.principals.selects(|name| name == "*")
                && !statement.conditions.iter().any(Condition::confines)
        })
    }
}
