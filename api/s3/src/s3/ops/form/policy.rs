//! The policy of a form upload: what its signer lets the form contain.

use std::ops::RangeInclusive;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::Value;

use super::parser::Fields;
use crate::documents::parse_time;
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;

/// Fields that need no condition, besides those that start with `x-ignore-`.
const EXEMPT: [&str; 4] = ["awsaccesskeyid", "policy", "signature", "x-amz-signature"];

/// Entries of a `Content-Type` list, each of which every condition tests.
const MAX_CONTENT_TYPES: usize = 10;

#[derive(Deserialize)]
struct Policy {
    expiration: String,
    conditions: Vec<Value>,
}

fn invalid(why: impl std::fmt::Display) -> S3Error {
    S3Error::with_message(
        ErrorCode::InvalidPolicyDocument,
        format!("Invalid policy: {:.200}", why.to_string()),
    )
}

fn denied(why: impl std::fmt::Display) -> S3Error {
    S3Error::with_message(
        ErrorCode::AccessDenied,
        format!("Invalid according to policy: {:.200}", why.to_string()),
    )
}

/// Checks the fields against a Base64 policy, and returns the sizes that the file may have.
pub(super) fn check(encoded: &str, fields: &Fields) -> Result<RangeInclusive<u64>, S3Error> {
    let policy: Policy =
        serde_json::from_slice(&STANDARD.decode(encoded).map_err(invalid)?).map_err(invalid)?;
    // RFC 3339 allows a space between date and time, but ISO 8601 does not.
    let expiration = parse_time(&policy.expiration)
        .filter(|_| !policy.expiration.trim().contains(' '))
        .ok_or_else(|| invalid("expiration must be an ISO 8601 time, such as 2030-01-31T12:00:00Z"))?;
    if expiration < raft_time::timestamp().as_millisecond().unsigned_abs() {
        return Err(denied("the policy has expired"));
    }
    let mut sizes = 0..=u64::MAX;
    let mut covered = Vec::new();
    for condition in &policy.conditions {
        let unknown = || invalid(format_args!("{condition} is not a condition"));
        let (operator, name, wanted) = match (
            condition.as_array().map(|items| &items[..]),
            condition.as_object(),
        ) {
            (Some([operator, min, max]), _) if operator == "content-length-range" => {
                let size = |value: &Value| {
                    value
                        .as_u64()
                        .or_else(|| value.as_str()?.parse().ok())
                        .ok_or_else(unknown)
                };
                sizes = size(min)?.max(*sizes.start())..=size(max)?.min(*sizes.end());
                continue;
            }
            (
                Some(
                    [
                        Value::String(operator),
                        Value::String(name),
                        Value::String(wanted),
                    ],
                ),
                _,
            ) => (&**operator, name.strip_prefix('$').ok_or_else(unknown)?, wanted),
            (_, Some(pair))
                if let (1, Some((name, Value::String(wanted)))) = (pair.len(), pair.iter().next()) =>
            {
                ("eq", &**name, wanted)
            }
            _ => return Err(unknown()),
        };
        let name = name.to_ascii_lowercase();
        let found = fields.get(&name).map_or("", |value| value);
        let holds = match &*operator.to_ascii_lowercase() {
            "eq" => found == wanted,
            // Browsers use the last type of a list.
            "starts-with" if name == "content-type" => {
                let mut kinds = found.split(',');
                kinds
                    .by_ref()
                    .take(MAX_CONTENT_TYPES)
                    .all(|kind| kind.trim().starts_with(wanted))
                    && kinds.next().is_none()
            }
            "starts-with" => found.starts_with(wanted),
            _ => return Err(unknown()),
        };
        if !holds {
            return Err(denied(format_args!("the condition {condition} does not hold")));
        }
        covered.push(name);
    }
    match fields.keys().find(|name| {
        !covered.contains(name) && !EXEMPT.contains(&name.as_str()) && !name.starts_with("x-ignore-")
    }) {
        Some(name) => Err(denied(format_args!("no condition covers the field {name}"))),
        None => Ok(sizes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiration_is_iso_8601() {
        for (expiration, expected) in [
            ("2999-01-01T00:00:00.000Z", None),
            ("2999-01-01T00:00:00+00:00", None),
            (
                "2999-01-01 00:00:00+00:00",
                Some(ErrorCode::InvalidPolicyDocument),
            ),
        ] {
            let policy = serde_json::json!({"expiration": expiration, "conditions": []});
            let checked = check(&STANDARD.encode(policy.to_string()), &Fields::new());
            assert_eq!(checked.err().map(|error| error.code()), expected, "{expiration}");
        }
    }
}
