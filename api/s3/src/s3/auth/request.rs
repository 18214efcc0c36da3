//! Parses a request's authentication and verifies its signature.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use http::header::HOST;
use http::request::Parts;

use super::canonical::{CanonicalRequest, check_signed_headers};
use super::chunk::{ChunkSigner, hex_of, parse_signature};
use super::date::{AmzDate, unix_seconds};
use super::encoding::{Component, normalise};
use super::error::{AuthError, Mechanism, SignatureMismatch};
use super::header::{self, Authorization};
use super::keys::{SigningKey, SigningKeys};
use super::payload::{DeclaredPayload, PayloadMode, UNSIGNED_PAYLOAD, WholePayload};
use super::presigned::Presigned;
use super::query::{Query, SESSION_TOKEN, SignedQuery};
use super::scope::{CredentialScope, Service};
use super::version_two::SignatureV2;
use crate::port::{AuthType, Client, SecretKey};
use crate::s3::request::{self, Target};

/// Settings for signature verification.
#[derive(Debug, Clone, Default)]
pub struct AuthConfig {
    /// The only region that a request may be signed for; any when there is none.
    pub region: Option<Box<str>>,
}

/// The allowed client clock skew, in seconds in either direction. Same as on AWS.
pub(super) const ALLOWED_SKEW: i64 = 15 * 60;

/// A request whose authentication was read and not verified yet.
#[derive(Debug)]
pub struct AuthRequest<'r>(Scheme<'r>);

/// How a request is authenticated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuthScheme {
    /// A signature in the Authorization header.
    Header,
    /// A signature in the query.
    Presigned,
    /// No signature.
    Anonymous,
}

#[derive(Debug)]
enum Scheme<'r> {
    Header(SignedRequest<'r>, DeclaredPayload),
    Presigned(SignedRequest<'r>, WholePayload),
    VersionTwo(SignatureV2, WholePayload),
    Anonymous(WholePayload),
    /// `STREAMING-UNSIGNED-PAYLOAD-TRAILER`, which SDKs send over HTTPS with or without credentials.
    AnonymousChunks,
}

/// What a signature covers, and the signature.
struct SignedRequest<'r> {
    canonical: CanonicalRequest<'r>,
    hash: [u8; 32],
    credential: CredentialScope<'r>,
    date: AmzDate,
    signature: Cow<'r, str>,
}

/// A request signature that has been verified against the secret.
struct Genuine {
    key: Arc<SigningKey>,
    signature: [u8; 32],
}

/// A request with a verified signature, or an anonymous request, which proves no identity.
#[derive(Debug)]
pub struct VerifiedAuth {
    /// The authentication scheme.
    pub scheme: AuthScheme,
    /// How to verify the payload.
    pub payload: PayloadMode,
}

/// Parses a request's authentication and does all computation that needs no secret.
///
/// # Errors
/// Any failure that can be detected without a secret, including an invalid request time.
pub fn parse<'r>(
    parts: &'r Parts,
    config: &AuthConfig,
    now: SystemTime,
) -> Result<AuthRequest<'r>, AuthError> {
    let mut tokens = parts.headers.get_all("x-amz-security-token").iter();
    if tokens.any(|token| !token.is_empty()) {
        return Err(AuthError::SessionToken);
    }
    let query = Query::parse(parts.uri.query())?;
    if query.single(SESSION_TOKEN)?.is_some() {
        return Err(AuthError::SessionToken);
    }
    parse_scheme(parts, query, config, now)
}

/// Like [`parse`], for a caller that checks the session token itself.
pub(crate) fn parse_ignoring_token<'r>(
    parts: &'r Parts,
    config: &AuthConfig,
    now: SystemTime,
) -> Result<AuthRequest<'r>, AuthError> {
    parse_scheme(parts, Query::parse(parts.uri.query())?, config, now)
}

fn parse_scheme<'r>(
    parts: &'r Parts,
    query: Query<'r>,
    config: &AuthConfig,
    now: SystemTime,
) -> Result<AuthRequest<'r>, AuthError> {
    let by_header = parts.headers.contains_key(http::header::AUTHORIZATION);
    match (by_header, query.signed()) {
        (true, SignedQuery::VersionFour | SignedQuery::VersionTwo) => Err(AuthError::SeveralMechanisms),
        (true, SignedQuery::No) => signed_by_header(parts, query, config, now),
        (false, SignedQuery::VersionFour) => presigned(parts, query, config, now),
        (false, SignedQuery::VersionTwo) => Err(AuthError::VersionTwo),
        (false, SignedQuery::No)
            if header::single(&parts.headers, "x-amz-content-sha256")?
                .map(DeclaredPayload::parse)
                .transpose()?
                == Some(DeclaredPayload::UnsignedChunks) =>
        {
            Ok(AuthRequest(Scheme::AnonymousChunks))
        }
        (false, SignedQuery::No) => Ok(AuthRequest(Scheme::Anonymous(whole_payload(parts)?))),
    }
}

/// Like [`parse`], for a request with Signature Version 2.
pub(crate) fn parse_version_two(
    parts: &Parts,
    target: &Target,
    query: &request::Query<'_>,
    virtual_hosted: bool,
    now: SystemTime,
) -> Result<AuthRequest<'static>, AuthError> {
    let signed = SignatureV2::parse(parts, target, query, virtual_hosted, now)?;
    Ok(AuthRequest(Scheme::VersionTwo(signed, whole_payload(parts)?)))
}

impl AuthRequest<'_> {
    /// The access key that claims to have signed; none for an anonymous request.
    #[must_use]
    pub fn access_key(&self) -> Option<&str> {
        match &self.0 {
            Scheme::Header(signed, _) | Scheme::Presigned(signed, _) => Some(signed.credential.access_key()),
            Scheme::VersionTwo(signed, _) => Some(&signed.access_key),
            Scheme::Anonymous(_) | Scheme::AnonymousChunks => None,
        }
    }

    /// The authentication scheme.
    #[must_use]
    pub const fn scheme(&self) -> AuthScheme {
        match self.0 {
            Scheme::Header(..) | Scheme::VersionTwo(SignatureV2 { date: Some(_), .. }, _) => {
                AuthScheme::Header
            }
            Scheme::Presigned(..) | Scheme::VersionTwo(..) => AuthScheme::Presigned,
            Scheme::Anonymous(_) | Scheme::AnonymousChunks => AuthScheme::Anonymous,
        }
    }

    /// Adds the type and age of the signature to what policies know of the client.
    pub(crate) fn describe(&self, client: &mut Client) {
        client.auth_type = match self.scheme() {
            AuthScheme::Header => Some(AuthType::Header),
            AuthScheme::Presigned => Some(AuthType::Query),
            AuthScheme::Anonymous => None,
        };
        let date = match &self.0 {
            Scheme::Header(signed, _) | Scheme::Presigned(signed, _) => Some(signed.date),
            Scheme::VersionTwo(signed, _) => signed.date,
            Scheme::Anonymous(_) | Scheme::AnonymousChunks => None,
        };
        if let Some(date) = date {
            client.signature_age = date.age();
        }
    }

    /// Verifies the signature with the secret of [`access_key`](Self::access_key). Pass `None` for an unknown key: the
    /// same work is done, and the request is rejected. An anonymous request has nothing to verify; the caller must
    /// authorize it.
    ///
    /// # Errors
    /// [`AuthError::InvalidAccessKeyId`] without a secret, [`AuthError::SignatureDoesNotMatch`] if the request was
    /// signed with a different secret.
    pub fn verify(&self, secret: Option<&SecretKey>, keys: &SigningKeys) -> Result<VerifiedAuth, AuthError> {
        let payload = match &self.0 {
            Scheme::Header(signed, payload) => {
                let genuine = signed.verify(secret, keys)?;
                payload.verified(|| signed.chunk_signer(genuine))
            }
            Scheme::Presigned(signed, payload) => {
                signed.verify(secret, keys)?;
                (*payload).into()
            }
            Scheme::VersionTwo(signed, payload) => {
                let verified = signed.verify(secret.unwrap_or_else(|| keys.decoy()));
                secret.ok_or_else(|| AuthError::InvalidAccessKeyId(signed.access_key.as_str().into()))?;
                verified?;
                (*payload).into()
            }
            Scheme::Anonymous(payload) => (*payload).into(),
            Scheme::AnonymousChunks => PayloadMode::UnsignedChunks,
        };
        Ok(VerifiedAuth {
            scheme: self.scheme(),
            payload,
        })
    }
}

impl SignedRequest<'_> {
    fn verify(&self, secret: Option<&SecretKey>, keys: &SigningKeys) -> Result<Genuine, AuthError> {
        let candidate = keys.candidate(
            secret.unwrap_or_else(|| keys.decoy()),
            self.date.day(),
            self.credential.region(),
        );
        // A malformed signature still goes through the comparison, but can never match.
        let readable = parse_signature(self.signature.as_bytes());
        let signature = readable.unwrap_or_default();
        let signed = |hash: [u8; 32]| {
            let date = self.date.as_bytes();
            let scope = self.credential.scope().as_bytes();
            let pieces: [&[u8]; 6] = [b"AWS4-HMAC-SHA256\n", date, b"\n", scope, b"\n", &hex_of(&hash)];
            candidate.key.verifies(&pieces, &signature)
        };
        let genuine = signed(self.hash) || self.canonical.other_hashes().any(signed);
        if secret.is_none() {
            return Err(AuthError::InvalidAccessKeyId(self.credential.access_key().into()));
        }
        if readable.is_none() || !genuine {
            return Err(AuthError::SignatureDoesNotMatch(Box::new(self.mismatch())));
        }
        Ok(Genuine {
            key: keys.keep(candidate),
            signature,
        })
    }

    fn chunk_signer(&self, genuine: Genuine) -> ChunkSigner {
        ChunkSigner::new(
            genuine.key,
            self.date,
            self.credential.scope(),
            &genuine.signature,
        )
    }

    fn mismatch(&self) -> SignatureMismatch {
        let date = self.date.as_str();
        let scope = self.credential.scope();
        SignatureMismatch {
            access_key: self.credential.access_key().to_owned(),
            signature_provided: self.signature.clone().into_owned(),
            string_to_sign: format!("AWS4-HMAC-SHA256\n{date}\n{scope}\n{}", hex::encode(self.hash)),
            canonical_request: self.canonical.explain(),
        }
    }
}

fn signed_by_header<'r>(
    parts: &'r Parts,
    query: Query<'r>,
    config: &AuthConfig,
    now: SystemTime,
) -> Result<AuthRequest<'r>, AuthError> {
    let Authorization {
        credential,
        signed_headers,
        signature,
        date,
    } = header::parse(&parts.headers, Service::S3)?.ok_or(AuthError::UnsupportedType)?;
    check_region(&credential, config, Mechanism::Header)?;
    check_skew(date, now)?;
    let payload = header::single(&parts.headers, "x-amz-content-sha256")?;
    let payload = payload.ok_or(AuthError::MissingContentSha256)?;
    let declared = DeclaredPayload::parse(payload)?;
    let canonical = CanonicalRequest {
        parts,
        path: normalise(parts.uri.path(), Component::Path).ok_or(AuthError::MalformedUri)?,
        query,
        host: host(parts)?,
        signed_headers: Cow::Borrowed(signed_headers),
        payload: String::from_utf8_lossy(payload),
    };
    let not_a_list = "the SignedHeaders field is not a sorted list of lower-case names";
    check_signed_headers(
        parts,
        None,
        signed_headers,
        not_a_list,
        AuthError::HeaderMalformed,
    )?;
    let signature = Cow::Borrowed(signature);
    let signed = SignedRequest {
        hash: canonical.hash(),
        canonical,
        credential,
        date,
        signature,
    };
    Ok(AuthRequest(Scheme::Header(signed, declared)))
}

fn presigned<'r>(
    parts: &'r Parts,
    query: Query<'r>,
    config: &AuthConfig,
    now: SystemTime,
) -> Result<AuthRequest<'r>, AuthError> {
    let Presigned {
        credential,
        signed_headers,
        signature,
        date,
        expires,
        content_sha256,
    } = Presigned::parse(&query)?;
    check_region(&credential, config, Mechanism::Query)?;
    let server = unix_seconds(now);
    let expires = date.seconds().saturating_add(expires);
    if date.seconds().saturating_sub(server) > ALLOWED_SKEW {
        return Err(AuthError::NotYetValid);
    }
    // A validity of zero seconds admits nothing, even if the signer's clock is ahead.
    if server > expires || expires == date.seconds() {
        return Err(AuthError::Expired { expires, server });
    }
    let in_header = header::single(&parts.headers, "x-amz-content-sha256")?.map(String::from_utf8_lossy);
    let payload = match (in_header, content_sha256) {
        (Some(header), Some(query)) if header != query => return Err(AuthError::InvalidContentSha256),
        (Some(value), _) | (None, Some(value)) => value,
        (None, None) => Cow::Borrowed(UNSIGNED_PAYLOAD),
    };
    let declared = DeclaredPayload::parse(payload.as_bytes())?.whole()?;
    check_signed_headers(
        parts,
        Some(&query),
        &signed_headers,
        "X-Amz-SignedHeaders must be a sorted list of lower-case names",
        AuthError::QueryMalformed,
    )?;
    let canonical = CanonicalRequest {
        parts,
        path: normalise(parts.uri.path(), Component::Path).ok_or(AuthError::MalformedUri)?,
        query,
        host: host(parts)?,
        signed_headers,
        payload,
    };
    let signed = SignedRequest {
        hash: canonical.hash(),
        canonical,
        credential,
        date,
        signature,
    };
    Ok(AuthRequest(Scheme::Presigned(signed, declared)))
}

fn whole_payload(parts: &Parts) -> Result<WholePayload, AuthError> {
    match header::single(&parts.headers, "x-amz-content-sha256")? {
        Some(value) => DeclaredPayload::parse(value)?.whole(),
        None => Ok(WholePayload::Unsigned),
    }
}

pub(super) fn check_skew(date: AmzDate, now: SystemTime) -> Result<(), AuthError> {
    let server = unix_seconds(now);
    if server.abs_diff(date.seconds()) > ALLOWED_SKEW.unsigned_abs() {
        let request = date.as_str().into();
        return Err(AuthError::RequestTimeTooSkewed {
            request,
            server,
            allowed: ALLOWED_SKEW,
        });
    }
    Ok(())
}

pub(super) fn check_region(
    credential: &CredentialScope<'_>,
    config: &AuthConfig,
    mechanism: Mechanism,
) -> Result<(), AuthError> {
    match &config.region {
        Some(expected) if **expected != *credential.region() => Err(AuthError::WrongRegion {
            mechanism,
            given: credential.region().into(),
            expected: expected.clone(),
        }),
        Some(_) | None => Ok(()),
    }
}

/// The host that the client asked for: the `Host` header, or over HTTP/2 the authority. Where both are
/// there they must agree, because routing may look at either.
pub(super) fn host(parts: &Parts) -> Result<&[u8], AuthError> {
    let authority = parts
        .uri
        .authority()
        .map(|authority| authority.as_str().as_bytes());
    match (header::single(&parts.headers, HOST.as_str())?, authority) {
        (Some(host), Some(authority)) if !host.eq_ignore_ascii_case(authority) => {
            Err(AuthError::AmbiguousHost)
        }
        (Some(host), _) | (None, Some(host)) if !host.is_empty() => Ok(host),
        (Some(_), _) | (None, _) => Err(AuthError::MissingHost),
    }
}

impl fmt::Debug for SignedRequest<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SignedRequest")
            .field("access_key", &self.credential.access_key())
            .field("scope", &self.credential.scope())
            .finish_non_exhaustive()
    }
}
