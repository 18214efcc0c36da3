//! CORS rules.

mod fields;

use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE,
};
use http::{HeaderMap, HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};

use super::{Invalid, invalid, xml};
use crate::code::ErrorCode;
pub use fields::CorsFields;

const MAX_RULES: usize = 100;
/// Headers that a preflight may ask for. No request may have more.
const MAX_REQUESTED: usize = 100;

/// The CORS rules of a bucket.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cors {
    #[serde(rename = "CORSRule")]
    rules: Vec<Rule>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Rule {
    #[serde(rename = "ID", skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    #[serde(default)]
    allowed_header: Vec<String>,
    allowed_method: Vec<String>,
    allowed_origin: Vec<String>,
    #[serde(default)]
    expose_header: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_age_seconds: Option<u32>,
    /// `allowed_header` in lower case, split at its `*`.
    #[serde(skip)]
    header_patterns: Vec<(String, Option<String>)>,
}

/// A pattern has at most one `*`.
fn matches(pattern: &str, text: &str) -> bool {
    pattern.split_once('*').map_or(pattern == text, |(start, end)| {
        text.strip_prefix(start).is_some_and(|rest| rest.ends_with(end))
    })
}

impl Cors {
    /// Parses and validates a `CORSConfiguration` document.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        let mut cors: Self = xml::parse(text, "CORSConfiguration")?;
        for rule in &cors.rules {
            let problem = if cors.rules.len() > MAX_RULES {
                "There may be at most 100 CORS rules."
            } else if rule
                .allowed_method
                .iter()
                .any(|method| !["GET", "PUT", "POST", "DELETE", "HEAD"].contains(&&**method))
            {
                "AllowedMethod must be GET, PUT, POST, DELETE or HEAD."
            } else if rule
                .allowed_origin
                .iter()
                .chain(&rule.allowed_header)
                .any(|pattern| pattern.matches('*').count() > 1)
            {
                "AllowedOrigin and AllowedHeader may have at most one wildcard."
            } else if rule
                .expose_header
                .iter()
                .any(|name| HeaderName::try_from(name).is_err())
            {
                "ExposeHeader must be the name of a header."
            } else {
                continue;
            };
            return invalid(ErrorCode::InvalidRequest, problem);
        }
        for rule in &mut cors.rules {
            for pattern in &rule.allowed_header {
                let mut halves = pattern.split('*').map(str::to_ascii_lowercase);
                rule.header_patterns
                    .push((halves.next().unwrap_or_default(), halves.next()));
            }
        }
        Ok(cors)
    }

    /// The rules as XML.
    pub fn document(&self) -> String {
        xml::write("CORSConfiguration", self)
    }

    /// The response headers of the first rule that allows the request. `requested` is a comma-separated list of headers.
    pub(crate) fn allow(&self, origin: &str, method: &str, requested: &str) -> Option<HeaderMap> {
        let requested = requested.to_ascii_lowercase();
        let names: Vec<_> = requested
            .split(',')
            .map(str::trim)
            .filter(|name| !name.is_empty())
            .collect();
        if names.len() > MAX_REQUESTED {
            return None;
        }
        let (rule, pattern) = self.rules.iter().find_map(|rule| {
            let allows = |name: &&str| {
                rule.header_patterns.iter().any(|(start, end)| match end {
                    None => name == start,
                    Some(end) => name.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
                })
            };
            let pattern = rule
                .allowed_origin
                .iter()
                .find(|pattern| matches(pattern, origin))?;
            (rule.allowed_method.iter().any(|allowed| allowed == method) && names.iter().all(allows))
                .then_some((rule, pattern))
        })?;
        let (origin, credentials) = if pattern == "*" {
            ("*", "")
        } else {
            (origin, "true")
        };
        let headers = [
            (ACCESS_CONTROL_ALLOW_ORIGIN, origin.to_owned()),
            (ACCESS_CONTROL_ALLOW_CREDENTIALS, credentials.to_owned()),
            (ACCESS_CONTROL_ALLOW_METHODS, rule.allowed_method.join(", ")),
            (ACCESS_CONTROL_ALLOW_HEADERS, names.join(", ")),
            (ACCESS_CONTROL_EXPOSE_HEADERS, rule.expose_header.join(", ")),
            (
                ACCESS_CONTROL_MAX_AGE,
                rule.max_age_seconds
                    .map(|age| age.to_string())
                    .unwrap_or_default(),
            ),
        ];
        let set = headers.into_iter().filter(|(_, value)| !value.is_empty());
        Some(
            set.filter_map(|(name, value)| Some((name, HeaderValue::try_from(value.into_bytes()).ok()?)))
                .collect(),
        )
    }
}
