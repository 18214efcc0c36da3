//! The conditions of policy statements.

use std::cmp::Ordering;
use std::net::IpAddr;

use ipnet::IpNet;
use percent_encoding::percent_decode_str;
use raft_types::records::{AclPermission, VersionName};

use super::condition_key::{ConditionKey as Key, Domain};
use super::pattern::{Cost, Pattern, check_variables, has_variable, substitute};
use super::{Effect, Facts, Permission, grant_header, grantee_text, parse_time};
use crate::context::key_name;

/// A longer value is not parsed as a number, time or address.
const LONGEST_SCALAR: usize = 64;

#[derive(Debug)]
pub(super) struct Condition {
    pub(super) key: Key,
    /// What follows the slash of a tag key.
    tag: String,
    test: Test,
    is_negated: bool,
    if_exists: bool,
    pub(super) has_arn_operator: bool,
    /// `Some(true)` for `ForAllValues`, `Some(false)` for `ForAnyValue`.
    for_all: Option<bool>,
    /// Normalized like the request's.
    values: Vec<String>,
}

/// An operator with its compiled values.
#[derive(Debug)]
enum Test {
    Equals(Vec<Pattern>),
    EqualsIgnoreCase,
    Like(Vec<Pattern>),
    /// Holds if the request's value compares to the policy's in one of these ways.
    Numeric(&'static [Ordering], Vec<f64>),
    Date(&'static [Ordering], Vec<u64>),
    Ip(Vec<IpNet>),
    Bool(Vec<bool>),
    Null(Vec<bool>),
}

fn network(text: &str) -> Option<IpNet> {
    text.parse()
        .ok()
        .or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}

fn time(text: &str) -> Option<u64> {
    parse_time(text).or_else(|| text.parse::<u64>().ok()?.checked_mul(1000))
}

fn number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

fn boolean(text: &str) -> Option<bool> {
    text.to_ascii_lowercase().parse().ok()
}

fn parse_all<T>(operator: &str, values: &[String], parse: fn(&str) -> Option<T>) -> Result<Vec<T>, String> {
    let parse =
        |value: &String| parse(value).ok_or_else(|| format!("{value} is not a valid value for {operator}"));
    values.iter().map(parse).collect()
}

/// Turns a value that is written like a header into the form of the facts.
fn normalize(key: Key, value: String) -> Vec<String> {
    match key.domain() {
        Domain::Path => {
            let path = value.strip_prefix('/').unwrap_or(&value);
            let decoded = percent_decode_str(path).decode_utf8_lossy();
            // An escaped character must not turn into a wildcard or a variable.
            let specials = |text: &str| text.matches(['*', '?', '$']).count();
            let is_other_form = decoded != path && specials(&decoded) == specials(path);
            [path.to_owned()]
                .into_iter()
                .chain(is_other_form.then(|| decoded.into_owned()))
                .collect()
        }
        Domain::Grantee => match grant_header(&value, AclPermission::Read) {
            Ok(grants) => grants
                .iter()
                .filter_map(|grant| grantee_text(&grant.grantee))
                .collect(),
            Err(_) => vec![value.replace('"', "")],
        },
        _ if key == Key::KmsKey => vec![key_name(&value).to_owned()],
        _ if key == Key::IfMatch => vec![value.replace('"', "")],
        _ => vec![value],
    }
}

impl Test {
    /// `name` is `operator` without its prefix and suffix.
    fn parse(operator: &str, name: &str, values: &[String]) -> Result<Self, String> {
        use Ordering::{Equal, Greater, Less};
        let unknown = || format!("the condition operator {operator} is not supported");
        let order = |name: &str| match name {
            "Equals" | "NotEquals" => Ok(&[Equal][..]),
            "LessThan" => Ok(&[Less][..]),
            "LessThanEquals" => Ok(&[Less, Equal][..]),
            "GreaterThan" => Ok(&[Greater][..]),
            "GreaterThanEquals" => Ok(&[Greater, Equal][..]),
            _ => Err(unknown()),
        };
        let texts = values.iter().map(String::as_str);
        Ok(match name {
            "StringEquals" | "StringNotEquals" => Self::Equals(texts.map(Pattern::literal).collect()),
            "StringEqualsIgnoreCase" | "StringNotEqualsIgnoreCase" => Self::EqualsIgnoreCase,
            "StringLike" | "StringNotLike" | "ArnEquals" | "ArnNotEquals" | "ArnLike" | "ArnNotLike" => {
                Self::Like(texts.map(Pattern::new).collect())
            }
            "IpAddress" | "NotIpAddress" => Self::Ip(parse_all(operator, values, network)?),
            "Bool" => Self::Bool(parse_all(operator, values, boolean)?),
            "Null" => Self::Null(parse_all(operator, values, boolean)?),
            _ if let Some(rest) = name.strip_prefix("Numeric") => {
                Self::Numeric(order(rest)?, parse_all(operator, values, number)?)
            }
            _ if let Some(rest) = name.strip_prefix("Date") => {
                Self::Date(order(rest)?, parse_all(operator, values, time)?)
            }
            _ => return Err(unknown()),
        })
    }
}

impl Condition {
    pub(super) fn parse(operator: &str, full_key: &str, values: Vec<String>) -> Result<Self, String> {
        let (for_all, name) = match operator.split_once(':') {
            Some(("ForAllValues", name)) => (Some(true), name),
            Some(("ForAnyValue", name)) => (Some(false), name),
            _ => (None, operator),
        };
        let plain_name = name.strip_suffix("IfExists").unwrap_or(name);
        let (key, tag) =
            Key::parse(full_key).ok_or_else(|| format!("the condition key {full_key} is not supported"))?;
        values.iter().try_for_each(|value| check_variables(value))?;
        let values: Vec<_> = values
            .into_iter()
            .flat_map(|value| normalize(key, value))
            .collect();
        Ok(Self {
            key,
            tag: tag.to_owned(),
            test: Test::parse(operator, plain_name, &values)?,
            is_negated: name.contains("Not"),
            if_exists: plain_name != name,
            has_arn_operator: name.starts_with("Arn"),
            for_all,
            values,
        })
    }

    /// Whether a value of the request passes the test for one of the policy's, before any negation.
    fn matches(&self, found: &str, user: Option<&str>) -> bool {
        match &self.test {
            Test::Equals(patterns) | Test::Like(patterns) => {
                patterns.iter().any(|pattern| pattern.matches(found, user))
            }
            Test::EqualsIgnoreCase => self.values.iter().any(|wanted| match has_variable(wanted) {
                true => user.is_some_and(|user| substitute(wanted, user).eq_ignore_ascii_case(found)),
                false => wanted.eq_ignore_ascii_case(found),
            }),
            _ if found.len() > LONGEST_SCALAR => false,
            Test::Numeric(order, wanted) => number(found).is_some_and(|found| {
                wanted
                    .iter()
                    .filter_map(|wanted| found.partial_cmp(wanted))
                    .any(|result| order.contains(&result))
            }),
            Test::Date(order, wanted) => time(found)
                .is_some_and(|found| wanted.iter().any(|wanted| order.contains(&found.cmp(wanted)))),
            Test::Ip(networks) => found
                .parse::<IpAddr>()
                .is_ok_and(|found| networks.iter().any(|network| network.contains(&found))),
            Test::Bool(wanted) | Test::Null(wanted) => {
                boolean(found).is_some_and(|found| wanted.contains(&found))
            }
        }
    }

    fn holds_if_absent(&self) -> bool {
        match &self.test {
            Test::Null(wanted) => wanted.contains(&true),
            _ => self.if_exists || self.for_all.unwrap_or(self.is_negated),
        }
    }

    /// `effect` is that of its statement.
    pub(super) fn holds(&self, facts: &Facts<'_>, effect: Effect) -> bool {
        let found = facts.values(self.key, &self.tag);
        if let Test::Null(wanted) = &self.test {
            return wanted.contains(&found.is_empty());
        }
        let denies = effect == Effect::Deny;
        let matches = |value: &str| self.matches(value, facts.user);
        // The values that a condition forbids are also forbidden under another spelling.
        let forbids_values = denies != self.is_negated;
        if forbids_values && facts.implied_values(self.key).into_iter().any(matches) {
            return denies;
        }
        // A list of permitted ACLs must also cover what the request makes public in another way.
        if !forbids_values && !facts.implied_public_values(self.key).into_iter().all(matches) {
            return denies;
        }
        if found.is_empty() {
            return self.holds_if_absent();
        }
        // One grantee is enough for a Deny, and an Allow must cover all of them.
        let needs_all = self.for_all.unwrap_or(match self.key.domain() {
            Domain::Grantee => !denies,
            _ => self.is_negated,
        });
        let mut results = found.iter().map(|value| matches(value) != self.is_negated);
        if needs_all {
            results.all(|passes| passes)
        } else {
            results.any(|passes| passes)
        }
    }

    /// Whether it can hold for a permission, given that the key may have no value for it.
    pub(super) fn may_hold_for(&self, permission: Permission) -> bool {
        self.key.is_known_for(permission) || self.holds_if_absent()
    }

    /// Whether it holds for some value that its key can have, or for none.
    pub(super) fn is_satisfiable(&self) -> bool {
        if self.is_negated || self.holds_if_absent() && !self.key.is_always_set() {
            return true;
        }
        let any_value = |is_possible: fn(&str) -> bool| self.values.iter().any(|value| is_possible(value));
        match (self.key.domain(), &self.test) {
            (_, Test::Null(wanted)) => wanted.contains(&false),
            (Domain::OneOf(possible), _) => possible.iter().any(|value| self.matches(value, None)),
            (Domain::Text, Test::Ip(_)) => false,
            (Domain::Text, _)
            | (Domain::Number, Test::Numeric(..) | Test::Date(..))
            | (Domain::Time, Test::Date(..))
            | (Domain::Address, Test::Ip(_)) => true,
            (_, Test::Numeric(..) | Test::Date(..) | Test::Ip(_) | Test::Bool(_)) => false,
            (Domain::Address, _) => any_value(|value| !value.contains('/')),
            (Domain::Path, _) => any_value(|value| {
                value.contains(['/', '*']) && !value.starts_with("arn:") && !value.contains("versionId=")
            }),
            (_, Test::Like(_)) if any_value(|value| value.contains(['*', '?'])) => true,
            (Domain::Number, _) => any_value(|value| number(value).is_some()),
            (Domain::Time, _) => false,
            (Domain::Version, Test::EqualsIgnoreCase) => true,
            (Domain::Version, _) => any_value(|value| value.parse::<VersionName>().is_ok()),
            (Domain::Grantee, _) => any_value(|value| value.starts_with("id=") || value.starts_with("uri=")),
        }
    }

    pub(super) fn cost(&self) -> Cost {
        match &self.test {
            Test::Equals(patterns) | Test::Like(patterns) => patterns.iter().map(Pattern::cost).sum(),
            _ => Cost {
                comparisons: self.values.len(),
                searches: self.values.iter().map(|value| value.matches("${").count()).sum(),
            },
        }
    }

    /// Whether a node at feature level 5 could not parse it.
    pub(super) fn needs_level_6(&self) -> bool {
        let has_fraction = matches!(self.test, Test::Numeric(..))
            && self.values.iter().any(|value| value.parse::<i64>().is_err());
        self.key.needs_level_6() || has_fraction
    }

    /// Whether its result can depend on the caller having this name.
    pub(super) fn depends_on_user(&self, name: &str) -> bool {
        let names_user = matches!(self.key, Key::UserId | Key::UserName) && self.matches(name, None);
        names_user || self.values.iter().any(|value| has_variable(value))
    }

    /// Its values for `aws:userid` that have the form of the IAM API's ids. AWS's examples append `:*` to those.
    pub(super) fn iam_user_ids(&self) -> impl Iterator<Item = &str> {
        let is_on_id = self.key == Key::UserId;
        self.values
            .iter()
            .map(|value| value.trim_end_matches(":*"))
            .filter(move |id| is_on_id && id.len() == 20 && id.bytes().all(|byte| byte.is_ascii_hexdigit()))
    }

    /// The patterns of which a listing's prefix must match one, if that is what it tests.
    pub(super) fn prefix_patterns(&self) -> Option<&[String]> {
        let is_like = matches!(self.test, Test::Like(_)) && !self.is_negated;
        (self.key == Key::Prefix && is_like).then_some(self.values.as_slice())
    }

    /// The names of which the caller must have one.
    pub(super) fn required_users(&self) -> &[String] {
        if self.key != Key::SourceIp && self.confines() {
            &self.values
        } else {
            &[]
        }
    }

    /// Whether it confines a statement to known users or networks.
    pub(super) fn confines(&self) -> bool {
        let is_narrow =
            |network: &IpNet| network.prefix_len() >= if network.addr().is_ipv4() { 8 } else { 32 };
        let is_required = !self.is_negated && !self.if_exists && self.for_all != Some(true);
        is_required
            && match (&self.test, self.key) {
                (Test::Ip(networks), Key::SourceIp) => networks.iter().all(is_narrow),
                (Test::Equals(_), Key::UserId | Key::UserName) => {
                    !self.values.iter().any(|value| has_variable(value))
                }
                _ => false,
            }
    }
}
