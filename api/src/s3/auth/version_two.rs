//! Presigned URLs with Signature Version 2, the default of boto3, aws-cli 1 and `s3cmd signurl`.

use std::collections::BTreeMap;
use std::time::SystemTime;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::request::Parts;

use super::date::unix_seconds;
use super::error::{AuthError, SignatureMismatch};
use super::header::single;
use super::presigned::MAX_EXPIRES;
use super::request::ALLOWED_SKEW;
use crate::port::SecretKey;
use crate::s3::request::{Query, Target, names_feature};

/// A parsed URL whose signature is not verified yet.
pub(super) struct PresignedV2 {
    pub(super) access_key: String,
    signature: String,
    /// The string to sign, up to the end of the path.
    head: String,
    /// The rest of it: `?` and the signed parameters, or nothing.
    parameters: String,
    /// Clients sign a bucket as `/bucket` or as `/bucket/`.
    is_bucket: bool,
}

impl PresignedV2 {
    pub(super) fn parse(
        parts: &Parts,
        target: &Target,
        query: &Query<'_>,
        virtual_hosted: bool,
        now: SystemTime,
    ) -> Result<Self, AuthError> {
        let required = |name| {
            query.non_empty(name).ok_or(AuthError::QueryMalformed(
                "Query-string authentication requires the Signature, Expires and AWSAccessKeyId parameters.",
            ))
        };
        let (access_key, signature, expires) = (
            required("AWSAccessKeyId")?,
            required("Signature")?,
            required("Expires")?,
        );
        check_expiry(expires, unix_seconds(now))?;
        let header = |name| {
            single(&parts.headers, name).map(|value| String::from_utf8_lossy(value.unwrap_or_default()))
        };
        let (md5, content_type) = (header("content-md5")?, header("content-type")?);
        let amz = amz_headers(parts, query)?;
        let resource = match target {
            Target::Bucket(bucket) => format!("/{bucket}"),
            Target::Object(bucket, _) if virtual_hosted => format!("/{bucket}{}", parts.uri.path()),
            Target::Service | Target::Object(..) => parts.uri.path().to_owned(),
        };
        Ok(Self {
            access_key: access_key.to_owned(),
            signature: signature.to_owned(),
            head: format!(
                "{}\n{md5}\n{content_type}\n{expires}\n{amz}{resource}",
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
            string_to_sign: if self.head.contains("-customer-key") {
                String::new()
            } else {
                string_to_sign("")
            },
            canonical_request: String::new(),
        })))
    }
}

impl std::fmt::Debug for PresignedV2 {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PresignedV2")
            .field("access_key", &self.access_key)
            .finish_non_exhaustive()
    }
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
    for (name, value) in query.hoisted() {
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
        let (separator, equals) = (
            if text.is_empty() { "?" } else { "&" },
            if value.is_empty() { "" } else { "=" },
        );
        text.extend([separator, name, equals, value]);
    }
    Ok(text)
}
