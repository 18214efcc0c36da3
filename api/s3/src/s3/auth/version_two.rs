//! Signature Version 2, in a presigned URL or in the `Authorization` header.

use std::collections::BTreeMap;
use std::time::SystemTime;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::request::Parts;

use super::date::{AmzDate, unix_seconds};
use super::error::{AuthError, SignatureMismatch};
use super::header::single;
use super::presigned::MAX_EXPIRES;
use super::request::{ALLOWED_SKEW, check_skew};
use crate::port::SecretKey;
use crate::s3::request::{Query, Target, names_feature};

/// A parsed request whose signature is not verified yet.
pub(super) struct SignatureV2 {
    pub(super) access_key: String,
    /// The signing time of a header. A URL has none.
    pub(super) date: Option<AmzDate>,
    signature: String,
    /// The string to sign, up to the end of the path.
    head: String,
    /// The rest of it: `?` and the signed parameters, or nothing.
    parameters: String,
    /// Clients sign a bucket as `/bucket` or as `/bucket/`.
    is_bucket: bool,
}

impl SignatureV2 {
    pub(super) fn parse(
        parts: &Parts,
        target: &Target,
        query: &Query<'_>,
        virtual_hosted: bool,
        now: SystemTime,
    ) -> Result<Self, AuthError> {
        let Credentials {
            access_key,
            signature,
            time_line,
            date,
        } = match text_header(parts, "authorization")? {
            Some(authorization) => Credentials::from_header(authorization, parts, now)?,
            None => Credentials::from_query(query, now)?,
        };
        let header = |name| {
            single(&parts.headers, name).map(|value| String::from_utf8_lossy(value.unwrap_or_default()))
        };
        let md5 = header("content-md5")?;
        let content_type = header("content-type")?;
        let amz = amz_headers(parts, query)?;
        let resource = match target {
            Target::Bucket(bucket) => format!("/{bucket}"),
            Target::Object(bucket, _) if virtual_hosted => format!("/{bucket}{}", parts.uri.path()),
            Target::Service | Target::Object(..) => parts.uri.path().to_owned(),
        };
        Ok(Self {
            access_key: access_key.to_owned(),
            date,
            signature: signature.to_owned(),
            head: format!(
                "{}\n{md5}\n{content_type}\n{time_line}\n{amz}{resource}",
                parts.method
            ),
            parameters: signed_parameters(query)?,
            is_bucket: matches!(target, Target::Bucket(_)),
        })
    }

    /// Compares the signature in constant time.
    pub(super) fn verify(&self, secret: &SecretKey) -> Result<(), AuthError> {
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.expose().as_bytes());
        // A `+` that the client left unescaped was decoded as a space.
        let signature = STANDARD
            .decode(self.signature.replace(' ', "+"))
            .unwrap_or_default();
        let string_to_sign = |slash| [&*self.head, slash, &self.parameters].concat();
        let signed = |slash| hmac::verify(&key, string_to_sign(slash).as_bytes(), &signature).is_ok();
        if signed("") || self.is_bucket && signed("/") {
            return Ok(());
        }
        Err(AuthError::SignatureDoesNotMatch(Box::new(SignatureMismatch {
            access_key: self.access_key.clone(),
            signature_provided: self.signature.clone(),
            string_to_sign: if self.head.contains("-customer-key") || self.head.contains("-security-token") {
                String::new()
            } else {
                string_to_sign("")
            },
            canonical_request: String::new(),
        })))
    }
}

impl std::fmt::Debug for SignatureV2 {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SignatureV2")
            .field("access_key", &self.access_key)
            .finish_non_exhaustive()
    }
}

/// The fields that a URL and a header carry in different places.
struct Credentials<'r> {
    access_key: &'r str,
    signature: &'r str,
    /// The line of the string to sign that holds `Expires` or `Date`.
    time_line: &'r str,
    date: Option<AmzDate>,
}

impl<'r> Credentials<'r> {
    fn from_query(query: &'r Query<'_>, now: SystemTime) -> Result<Self, AuthError> {
        let required = |name| {
            query.non_empty(name).ok_or(AuthError::QueryMalformed(
                "Query-string authentication requires the Signature, Expires and AWSAccessKeyId parameters.",
            ))
        };
        let access_key = required("AWSAccessKeyId")?;
        let signature = required("Signature")?;
        let expires = required("Expires")?;
        check_expiry(expires, unix_seconds(now))?;
        Ok(Self {
            access_key,
            signature,
            time_line: expires,
            date: None,
        })
    }

    fn from_header(authorization: &'r str, parts: &'r Parts, now: SystemTime) -> Result<Self, AuthError> {
        let (access_key, signature) = authorization
            .strip_prefix("AWS ")
            .and_then(|rest| rest.rsplit_once(':'))
            .ok_or(AuthError::HeaderMalformed(
                "expecting \"AWS AccessKeyId:Signature\".",
            ))?;
        // `x-amz-date` replaces `Date`, and is signed with the other `x-amz-` headers.
        let amz_date = text_header(parts, "x-amz-date")?;
        let time_line = match amz_date {
            Some(_) => "",
            None => text_header(parts, "date")?.unwrap_or_default(),
        };
        // A date before 1970 is parsed as 0.
        let date = AmzDate::parse_http(amz_date.unwrap_or(time_line))
            .filter(|date| date.seconds() > 0)
            .ok_or(AuthError::MissingDate)?;
        check_skew(date, now)?;
        Ok(Self {
            access_key,
            signature,
            time_line,
            date: Some(date),
        })
    }
}

/// A value that is not UTF-8 is returned as empty, which is neither a credential nor a date.
fn text_header<'r>(parts: &'r Parts, name: &'static str) -> Result<Option<&'r str>, AuthError> {
    let value = single(&parts.headers, name)?;
    Ok(value.map(|bytes| std::str::from_utf8(bytes).unwrap_or_default().trim_ascii()))
}

/// The URL has no signing time, so the limit of Version 4 applies to the time that is left.
fn check_expiry(text: &str, server: i64) -> Result<(), AuthError> {
    let expires: i64 = text
        .parse()
        .map_err(|_| AuthError::QueryMalformed("Expires must be in seconds since 1970."))?;
    if server > expires {
        return Err(AuthError::Expired { expires, server });
    }
    if expires - server > MAX_EXPIRES + ALLOWED_SKEW {
        return Err(AuthError::QueryMalformed(
            "Expires must be at most a week (604800 seconds) from now.",
        ));
    }
    Ok(())
}

/// The `x-amz-` headers, from the request head and from the query, as sorted lines.
fn amz_headers(parts: &Parts, query: &Query<'_>) -> Result<String, AuthError> {
    let mut headers: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (name, value) in parts
        .headers
        .iter()
        .filter(|(name, _)| name.as_str().starts_with("x-amz-"))
    {
        let value = String::from_utf8_lossy(value.as_bytes().trim_ascii()).into_owned();
        headers.entry(name.to_string()).or_default().push(value);
    }
    for (name, value) in query.hoisted().chain(query.session_tokens()) {
        // A line break would let one parameter pose as two signed headers.
        if name.contains([':', '\n']) || value.contains('\n') {
            return Err(AuthError::MalformedUri);
        }
        let values = headers.entry(name.to_ascii_lowercase()).or_default();
        if *values != [value] {
            values.push(value.to_owned());
        }
    }
    Ok(headers
        .iter()
        .map(|(name, values)| format!("{name}:{}\n", values.join(",")))
        .collect())
}

/// Version 2 signs only sub-resources and response overrides. That covers every parameter that selects an operation or
/// a version, except `list-type`, which chooses between two forms of one listing.
fn signed_parameters(query: &Query<'_>) -> Result<String, AuthError> {
    let is_signed = |name: &str| name.starts_with("response-") || names_feature(name) && name != "list-type";
    let sorted: BTreeMap<_, _> = query.asked().filter(|(name, _)| is_signed(name)).collect();
    let mut text = String::new();
    for (name, value) in sorted {
        // Values are signed unescaped, so one that holds `&versionId=1` could stand in for that parameter.
        let mut embedded = value
            .split('&')
            .skip(1)
            .filter_map(|piece| piece.split('=').next());
        if name.contains(['&', '=']) || embedded.any(is_signed) {
            return Err(AuthError::MalformedUri);
        }
        let separator = if text.is_empty() { "?" } else { "&" };
        let equals = if value.is_empty() { "" } else { "=" };
        text.extend([separator, name, equals, value]);
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn botocore_url_signs_its_session_token() {
        let now = UNIX_EPOCH + Duration::from_secs(1_798_427_084);
        let verify = |token: &str| {
            let url = format!(
                "/books/a?AWSAccessKeyId=key&Signature=CDW3nWrnznUeirOj9aD1NVdZdZ4%3D\
                 &x-amz-security-token={token}&Expires=1798427144"
            );
            let (parts, ()) = http::Request::get(url).body(()).unwrap().into_parts();
            let target = Target::parse(parts.uri.path(), "localhost", None).unwrap();
            let query = Query::parse(parts.uri.query()).unwrap();
            let signature = SignatureV2::parse(&parts, &target, &query, false, now).unwrap();
            signature.verify(&SecretKey::new("secret".to_owned()))
        };
        assert_eq!(verify("token"), Ok(()));
        let error = verify("canary").unwrap_err();
        assert!(!format!("{error:?}").contains("canary"));
    }
}
