//! Validates the parameters of an STS request.

use std::time::Duration;

use super::port::AssumeRequest;
use crate::port::RequestId;
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;
use crate::s3::request::Query;

const DEFAULT_SECONDS: u32 = 3600;
const DEFAULT_NAME: &str = "session";
const MAX_NAME: usize = 64;

const USED: &[&str] = &[
    "Action",
    "DurationSeconds",
    "Policy",
    "RoleArn",
    "RoleSessionName",
    "WebIdentityToken",
];
/// These cannot narrow a session. Any other parameter might, so ignoring it could grant more than the client meant to.
const IGNORED: &[&str] = &[
    "ExternalId",
    "ProviderId",
    "SourceIdentity",
    "Tags",
    "TokenRevokeType",
    "TransitiveTagKeys",
    "Version",
    "WebIdentityAccessToken",
    "WebIdentityRefreshToken",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    AssumeRole,
    AssumeRoleWithWebIdentity,
    GetCallerIdentity,
}

impl Action {
    pub(super) fn of(parameters: &Query<'_>) -> Result<Self, S3Error> {
        let all = [
            Self::AssumeRole,
            Self::AssumeRoleWithWebIdentity,
            Self::GetCallerIdentity,
        ];
        let named = all
            .into_iter()
            .find(|action| parameters.get("Action") == Some(action.name()));
        named.ok_or_else(|| {
            invalid("Action must be AssumeRole, AssumeRoleWithWebIdentity or GetCallerIdentity.")
                .named("InvalidAction")
        })
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::AssumeRole => "AssumeRole",
            Self::AssumeRoleWithWebIdentity => "AssumeRoleWithWebIdentity",
            Self::GetCallerIdentity => "GetCallerIdentity",
        }
    }
}

pub(super) fn invalid(message: &str) -> S3Error {
    S3Error::with_message(ErrorCode::InvalidArgument, message.to_owned()).named("ValidationError")
}

pub(super) fn assume_request<'a>(
    parameters: &'a Query<'_>,
    id: RequestId,
) -> Result<AssumeRequest<'a>, S3Error> {
    refuse_unknown(parameters)?;
    let name = parameters.non_empty("RoleSessionName").unwrap_or(DEFAULT_NAME);
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_+=,.@-".contains(&byte);
    if name.len() > MAX_NAME || !name.bytes().all(is_allowed) {
        return Err(invalid(&format!(
            "RoleSessionName must be at most {MAX_NAME} letters, digits or characters of _+=,.@-"
        )));
    }
    let seconds = parameters
        .get("DurationSeconds")
        .map_or(Ok(DEFAULT_SECONDS), str::parse::<u32>);
    let Ok(seconds @ 1..) = seconds else {
        return Err(invalid(
            "DurationSeconds must be a whole number from 1 to 4294967295.",
        ));
    };
    Ok(AssumeRequest {
        id,
        name,
        role: parameters.get("RoleArn").and_then(|arn| arn.rsplit('/').next()),
        lifetime: Duration::from_secs(seconds.into()),
        policy: parameters.get("Policy"),
    })
}

/// SDKs send a list as `Name.member.N`, and an empty list as `Name=`.
fn refuse_unknown(parameters: &Query<'_>) -> Result<(), S3Error> {
    for (name, value) in parameters.asked() {
        let stem = name.split('.').next().unwrap_or(name);
        if !(value.is_empty() || USED.contains(&name) || IGNORED.contains(&stem)) {
            return Err(invalid(&format!(
                "The parameter {stem:.32} is not supported. To narrow a session, use Policy."
            )));
        }
    }
    Ok(())
}

/// The name in `RoleArn`. Its partition and account are ignored.
pub(super) fn role<'a>(parameters: &'a Query<'_>) -> Result<Option<&'a str>, S3Error> {
    let Some(arn) = parameters.non_empty("RoleArn") else {
        return Ok(None);
    };
    match arn.split_once(":role/") {
        Some((_, name)) if arn.starts_with("arn:") && (1..=MAX_NAME).contains(&name.len()) => Ok(Some(name)),
        _ => Err(invalid(&format!(
            "RoleArn must be arn:aws:iam::000000000000:role/NAME, with a name of at most {MAX_NAME} characters."
        ))),
    }
}

/// SDKs send a token file as it is, including a final line break.
pub(super) fn identity_token<'a>(parameters: &'a Query<'_>) -> Result<&'a str, S3Error> {
    let token = parameters
        .non_empty("WebIdentityToken")
        .map(|token| token.trim_start_matches('\u{feff}').trim());
    token.ok_or_else(|| invalid("WebIdentityToken is missing. Send the JWT of your identity provider."))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(text: &str) -> Query<'_> {
        Query::parse(Some(text)).unwrap()
    }

    #[test]
    fn harmless_parameters_are_ignored() {
        let parameters = query("Version=2011-06-15&PolicyArns=&Tags.member.1.Key=a&ExternalId=b");
        let request = assume_request(&parameters, RequestId::new(1)).unwrap();
        assert_eq!(request.lifetime, Duration::from_secs(3600));
        assert_eq!(request.policy, None);
    }

    #[test]
    fn bad_parameters_are_named() {
        for (text, named) in [
            ("PolicyArns.member.1.arn=a", "PolicyArns"),
            ("policy=a", "policy"),
            ("DurationSeconds=0", "DurationSeconds"),
            ("DurationSeconds=1h", "DurationSeconds"),
            ("RoleSessionName=a%0Ab", "RoleSessionName"),
        ] {
            let error = assume_request(&query(text), RequestId::new(1)).unwrap_err();
            assert_eq!(error.name(), "ValidationError");
            assert!(error.message().contains(named), "{text}");
        }
    }

    #[test]
    fn role_is_taken_from_its_arn() {
        assert_eq!(
            role(&query("RoleArn=arn:minio:iam:::role/ci")).unwrap(),
            Some("ci")
        );
        assert_eq!(role(&query("")).unwrap(), None);
        assert!(role(&query("RoleArn=ci")).is_err());
        assert!(role(&query("RoleArn=arn:aws:iam:::role/")).is_err());
    }
}
