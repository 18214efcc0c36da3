//! The conditions of policy statements.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::net::IpAddr;

use ipnet::IpNet;
use raft_types::records::MetadataPair;

use super::{parse_time, wildcard};
use crate::port::RequestContext;

/// Headers of a write that are the condition key `s3:` and their name.
pub(crate) const HEADER_KEYS: &[&str] = &[
    "x-amz-acl",
    "x-amz-copy-source",
    "x-amz-grant-full-control",
    "x-amz-grant-read",
    "x-amz-grant-read-acp",
    "x-amz-grant-write",
    "x-amz-grant-write-acp",
    "x-amz-metadata-directive",
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-storage-class",
];

/// The other keys, in lower case. [`Facts::values`] has their meaning.
const KEYS: &[&str] = &[
    "aws:currenttime",
    "aws:epochtime",
    "aws:referer",
    "aws:securetransport",
    "aws:sourceip",
    "aws:useragent",
    "aws:userid",
    "aws:username",
    "s3:delimiter",
    "s3:if-match",
    "s3:if-none-match",
    "s3:max-keys",
    "s3:object-lock-legal-hold",
    "s3:object-lock-mode",
    "s3:objectcreationoperation",
    "s3:prefix",
    "s3:requestobjecttagkeys",
    "s3:versionid",
];
const EXISTING_TAG: &str = "s3:existingobjecttag";
const REQUEST_TAG: &str = "s3:requestobjecttag";
const USER_VARIABLES: [&str; 2] = ["${aws:username}", "${aws:userid}"];

/// What conditions can test of a request.
#[derive(Debug, Clone, Copy)]
pub struct Facts<'a> {
    /// `None` for an anonymous request.
    pub user: Option<&'a str>,
    /// The request.
    pub request: &'a RequestContext,
    /// The prefix of a listing.
    pub prefix: Option<&'a str>,
    /// The tags of the object that exists.
    pub existing_tags: &'a [MetadataPair],
}

#[derive(Debug)]
pub(super) struct Condition {
    test: Test,
    is_negated: bool,
    if_exists: bool,
    /// `Some(true)` for `ForAllValues`, `Some(false)` for `ForAnyValue`.
    for_all: Option<bool>,
    key: String,
    /// What follows the slash of a tag key.
    tag: String,
    values: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Test {
    Equals,
    EqualsIgnoreCase,
    Like,
    /// Holds if the request's value compares to the policy's in one of these ways.
    Numeric(&'static [Ordering]),
    Date(&'static [Ordering]),
    Bool,
    Ip,
    Null,
}

fn network(text: &str) -> Option<IpNet> {
    text.parse()
        .ok()
        .or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}

fn time(text: &str) -> Option<u64> {
    parse_time(text).or_else(|| text.parse::<u64>().ok()?.checked_mul(1000))
}

/// Refuses policy variables other than the user's name.
pub(super) fn check_variables(text: &str) -> Result<(), String> {
    if USER_VARIABLES
        .iter()
        .fold(text.to_owned(), |text, known| text.replace(known, ""))
        .contains("${")
    {
        return Err(format!(
            "{text} has an unknown variable; only {} are supported",
            USER_VARIABLES.join(" and ")
        ));
    }
    Ok(())
}

impl Facts<'_> {
    /// Replaces the variables. `None` if they have no value, or one that would act as a wildcard.
    pub(super) fn substitute<'t>(&self, text: &'t str) -> Option<Cow<'t, str>> {
        if !text.contains("${") {
            return Some(text.into());
        }
        let user = self.user.filter(|user| !user.contains(['*', '?', '$']))?;
        Some(
            USER_VARIABLES
                .iter()
                .fold(text.to_owned(), |text, variable| text.replace(variable, user))
                .into(),
        )
    }

    fn values(&self, key: &str, tag: &str) -> Vec<String> {
        let (request, now) = (self.request, jiff::Timestamp::now());
        let tagged = |tags: &[MetadataPair]| {
            tags.iter()
                .find(|pair| pair.name == tag)
                .map(|pair| pair.value.clone())
        };
        let value = match key {
            "aws:currenttime" => Some(now.to_string()),
            "aws:epochtime" => Some(now.as_second().to_string()),
            "aws:securetransport" => Some(request.connection.is_https.to_string()),
            "aws:sourceip" => request.connection.address.map(|address| address.to_string()),
            "aws:userid" | "aws:username" => self.user.map(str::to_owned),
            "s3:prefix" => self.prefix.map(str::to_owned),
            "s3:object-lock-legal-hold" => request.attributes.legal_hold.then(|| "ON".to_owned()),
            "s3:object-lock-mode" => request
                .attributes
                .retention
                .map(|retention| super::mode_name(retention.mode).to_owned()),
            "s3:objectcreationoperation" => Some(request.creates_object.to_string()),
            "s3:requestobjecttagkeys" => {
                return request
                    .attributes
                    .tags
                    .iter()
                    .map(|pair| pair.name.clone())
                    .collect();
            }
            EXISTING_TAG => tagged(self.existing_tags),
            REQUEST_TAG => tagged(&request.attributes.tags),
            _ => key
                .split_once(':')
                .and_then(|(_, name)| request.value(name))
                .map(str::to_owned),
        };
        value.into_iter().collect()
    }
}

impl Condition {
    pub(super) fn parse(operator: &str, full_key: &str, values: Vec<String>) -> Result<Self, String> {
        use Ordering::{Equal, Greater, Less};
        let unknown = || format!("the condition operator {operator} is not supported");
        let (for_all, name) = match operator.split_once(':') {
            Some(("ForAllValues", name)) => (Some(true), name),
            Some(("ForAnyValue", name)) => (Some(false), name),
            _ => (None, operator),
        };
        let (if_exists, name) = name
            .strip_suffix("IfExists")
            .map_or((false, name), |name| (true, name));
        let order = |name: &str| match name {
            "Equals" | "NotEquals" => Ok(&[Equal][..]),
            "LessThan" => Ok(&[Less][..]),
            "LessThanEquals" => Ok(&[Less, Equal][..]),
            "GreaterThan" => Ok(&[Greater][..]),
            "GreaterThanEquals" => Ok(&[Greater, Equal][..]),
            _ => Err(unknown()),
        };
        let test = match name {
            "StringEquals" | "StringNotEquals" => Test::Equals,
            "StringEqualsIgnoreCase" | "StringNotEqualsIgnoreCase" => Test::EqualsIgnoreCase,
            "StringLike" | "StringNotLike" => Test::Like,
            "IpAddress" | "NotIpAddress" => Test::Ip,
            "Bool" => Test::Bool,
            "Null" => Test::Null,
            _ if let Some(rest) = name.strip_prefix("Numeric") => Test::Numeric(order(rest)?),
            _ => Test::Date(order(name.strip_prefix("Date").ok_or_else(unknown)?)?),
        };
        let (key, tag) = full_key.split_once('/').unwrap_or((full_key, ""));
        let key = key.to_ascii_lowercase();
        let is_known = match tag {
            "" => {
                KEYS.contains(&&*key)
                    || key
                        .strip_prefix("s3:")
                        .is_some_and(|name| HEADER_KEYS.contains(&name))
            }
            _ => [EXISTING_TAG, REQUEST_TAG].contains(&&*key),
        };
        if !is_known {
            return Err(format!("the condition key {full_key} is not supported"));
        }
        for value in &values {
            check_variables(value)?;
            let is_valid = match test {
                Test::Numeric(_) => value.parse::<i64>().is_ok(),
                Test::Date(_) => time(value).is_some(),
                Test::Ip => network(value).is_some(),
                Test::Bool | Test::Null => ["true", "false"]
                    .iter()
                    .any(|word| value.eq_ignore_ascii_case(word)),
                Test::Equals | Test::EqualsIgnoreCase | Test::Like => true,
            };
            if !is_valid {
                return Err(format!("{value} is not a valid value for {operator}"));
            }
        }
        Ok(Self {
            test,
            is_negated: name.contains("Not"),
            if_exists,
            for_all,
            key,
            tag: tag.to_owned(),
            values,
        })
    }

    fn accepts(&self, wanted: &str, found: &str) -> Option<bool> {
        Some(match self.test {
            Test::Equals => wanted == found,
            Test::EqualsIgnoreCase | Test::Bool | Test::Null => wanted.eq_ignore_ascii_case(found),
            Test::Like => wildcard(wanted, found),
            Test::Numeric(order) => order.contains(&found.parse::<i64>().ok()?.cmp(&wanted.parse().ok()?)),
            Test::Date(order) => order.contains(&time(found)?.cmp(&time(wanted)?)),
            Test::Ip => network(wanted)?.contains(&found.parse::<IpAddr>().ok()?),
        })
    }

    pub(super) fn holds(&self, facts: &Facts<'_>) -> bool {
        let passes = |found: &String| {
            let mut wanted = self.values.iter().filter_map(|value| facts.substitute(value));
            wanted.any(|wanted| self.accepts(&wanted, found) == Some(true)) != self.is_negated
        };
        let found = facts.values(&self.key, &self.tag);
        match self.for_all {
            _ if self.test == Test::Null => passes(&found.is_empty().to_string()),
            _ if found.is_empty() => self.if_exists || self.for_all.unwrap_or(self.is_negated),
            Some(true) => found.iter().all(passes),
            None if self.is_negated => found.iter().all(passes),
            _ => found.iter().any(passes),
        }
    }

    /// Whether it tests what only the first request of a multipart upload carries.
    pub(super) fn is_about_new_object(&self) -> bool {
        ["s3:x-amz-", "s3:object-lock-", REQUEST_TAG]
            .iter()
            .any(|prefix| self.key.starts_with(prefix))
    }

    /// Whether it confines a statement to known users or networks.
    pub(super) fn confines(&self) -> bool {
        let is_narrow = |value: &String| {
            network(value).is_some_and(|net| net.prefix_len() >= if net.addr().is_ipv4() { 8 } else { 32 })
        };
        !self.is_negated
            && !self.if_exists
            && self.for_all != Some(true)
            && match (self.test, &*self.key) {
                (Test::Ip, "aws:sourceip") => self.values.iter().all(is_narrow),
                (Test::Equals, "aws:userid" | "aws:username") => {
                    self.values.iter().all(|value| !value.contains("${"))
                }
                _ => false,
            }
    }
}
