//! Checks a JWT against an issuer's key set. Keys and URLs in the token's own header are never used.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{Jwk, KeyAlgorithm, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde_json::Value;

use super::{Identity, OidcError};

/// The limit of AWS.
const MAX_TOKEN: usize = 20_000;
pub(super) const MAX_KEYS: usize = 100;
/// Bounds the signature checks for a token without a key ID.
const MAX_CANDIDATES: usize = 4;
/// The limit of OpenID Connect.
const MAX_SUBJECT: usize = 255;
const MIN_MODULUS_BYTES: usize = 256;
const CLOCK_SKEW_SECONDS: u64 = 60;
/// Asymmetric only: anyone could sign with a published HMAC key.
const ALGORITHMS: &[Algorithm] = &[
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
    Algorithm::ES256,
    Algorithm::ES384,
    Algorithm::EdDSA,
];

/// An unverified token of an accepted size and algorithm.
pub(super) struct Token<'a> {
    text: &'a str,
    algorithm: Algorithm,
    key_id: Option<String>,
}

#[derive(Debug)]
pub(super) struct KeySet(Vec<Key>);

#[derive(Debug)]
struct Key {
    id: Option<String>,
    algorithm: Option<KeyAlgorithm>,
    public: DecodingKey,
}

pub(super) fn invalid(why: &str) -> OidcError {
    OidcError::Invalid(format!("The identity token {why}."))
}

/// The unverified `iss` claim, for choosing among the configured issuers.
pub(crate) fn claimed_issuer(token: &str) -> Result<String, OidcError> {
    let token = Token::parse(token)?;
    let claims = jsonwebtoken::dangerous::insecure_decode_claims::<Value>(token.text).unwrap_or_default();
    let issuer = claims["iss"].as_str().map(str::to_owned);
    issuer.ok_or_else(|| invalid("needs the claim iss"))
}

impl<'a> Token<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, OidcError> {
        if text.len() > MAX_TOKEN {
            return Err(invalid(&format!(
                "has more than {MAX_TOKEN} bytes; have the issuer include fewer claims"
            )));
        }
        match jsonwebtoken::decode_header(text) {
            Ok(header) if ALGORITHMS.contains(&header.alg) => Ok(Self {
                text,
                algorithm: header.alg,
                key_id: header.kid,
            }),
            _ => Err(invalid(&format!(
                "must be a JWT signed with one of the algorithms {ALGORITHMS:?}"
            ))),
        }
    }
}

impl Key {
    /// `None` for an encryption key or one of an unknown type.
    fn parse(entry: &Value) -> Option<Self> {
        let mut entry = entry.clone();
        // Some issuers publish an RSA modulus with padding or a leading zero byte (RFC 7518, 6.3.1.1).
        if let Some(Value::String(modulus)) = entry.get_mut("n") {
            let bytes = BASE64_URL_SAFE_NO_PAD
                .decode(modulus.trim_end_matches('='))
                .ok()?;
            *modulus = BASE64_URL_SAFE_NO_PAD.encode(bytes.strip_prefix(&[0]).unwrap_or(&bytes));
            if bytes.len() < MIN_MODULUS_BYTES {
                return None;
            }
        }
        let jwk: Jwk = serde_json::from_value(entry).ok()?;
        let public = DecodingKey::from_jwk(&jwk).ok()?;
        let signs = matches!(jwk.common.public_key_use, None | Some(PublicKeyUse::Signature));
        signs.then_some(Self {
            id: jwk.common.key_id,
            algorithm: jwk.common.key_algorithm,
            public,
        })
    }

    fn fits(&self, token: &Token<'_>) -> bool {
        (token.key_id.is_none() || token.key_id == self.id)
            && self.public.family() == token.algorithm.family()
            && self
                .algorithm
                .is_none_or(|only| only == KeyAlgorithm::from(token.algorithm))
    }
}

impl KeySet {
    pub(super) fn parse(document: &Value) -> Result<Self, String> {
        match document["keys"].as_array() {
            Some(keys) if keys.len() <= MAX_KEYS => Ok(Self(keys.iter().filter_map(Key::parse).collect())),
            _ => Err(format!("expected a JSON Web Key Set of at most {MAX_KEYS} keys")),
        }
    }

    /// Without a key ID, only the signature tells.
    pub(super) fn has_key_for(&self, token: &Token<'_>) -> bool {
        let (message, signature) = token.text.rsplit_once('.').unwrap_or_default();
        let has_signed = |key: &Key| {
            jsonwebtoken::crypto::verify(signature, message.as_bytes(), &key.public, token.algorithm)
                .unwrap_or(false)
        };
        let mut candidates = self.0.iter().filter(|key| key.fits(token)).take(MAX_CANDIDATES);
        candidates.any(|key| token.key_id.is_some() || has_signed(key))
    }

    pub(super) fn verify(
        &self,
        token: &Token<'_>,
        issuer: &str,
        audiences: &[String],
    ) -> Result<Identity, OidcError> {
        let mut validation = Validation::new(token.algorithm);
        validation.set_required_spec_claims(&["iss", "aud", "sub", "exp"]);
        validation.set_issuer(&[issuer]);
        validation.set_audience(audiences);
        validation.validate_nbf = true;
        validation.leeway = CLOCK_SKEW_SECONDS;
        for key in self.0.iter().filter(|key| key.fits(token)).take(MAX_CANDIDATES) {
            match jsonwebtoken::decode::<Value>(token.text, &key.public, &validation) {
                Ok(verified) => return identity(verified.claims),
                Err(error) if matches!(error.kind(), ErrorKind::InvalidSignature) => {}
                Err(error) => return Err(explain(error.kind(), audiences)),
            }
        }
        Err(invalid(
            "has no signature of a current key of its issuer; get a new token, and check that the issuer publishes that key for \
             signing with this algorithm, and with at least 2048 bits if it is RSA",
        ))
    }
}

fn identity(claims: Value) -> Result<Identity, OidcError> {
    let subject = claims["sub"].as_str().unwrap_or_default().to_owned();
    if !(1..=MAX_SUBJECT).contains(&subject.len()) {
        return Err(invalid(&format!("needs a claim sub of 1 to {MAX_SUBJECT} bytes")));
    }
    Ok(Identity { subject, claims })
}

fn explain(error: &ErrorKind, audiences: &[String]) -> OidcError {
    match error {
        ErrorKind::ExpiredSignature => OidcError::Expired,
        ErrorKind::ImmatureSignature => {
            invalid("is not valid yet; check the clocks of the issuer and the node")
        }
        ErrorKind::InvalidIssuer => {
            invalid("names another issuer; its claim iss must equal the issuer's url")
        }
        ErrorKind::InvalidAudience => invalid(&format!(
            "is for another audience; request one for {}",
            audiences.join(" or ")
        )),
        ErrorKind::MissingRequiredClaim(claim) | ErrorKind::InvalidClaimFormat(claim) => {
            invalid(&format!("needs a valid claim {claim}"))
        }
        _ => invalid("is not a well-formed JWT"),
    }
}
