//! The format of session tokens: protobuf, sealed with the cluster secret, in URL-safe base64.
//!
//! Every signed request hashes its token, so the temporary key is derived from the token instead of being stored in it.

use api_s3::port::{Credential, MAX_SESSION_TOKEN_BYTES, SESSION_KEY_PREFIX, SecretKey, SessionError};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use node_crypto::{ClusterSecret, MAC_LEN, Purpose};
use prost::Message as _;
use zeroize::Zeroizing;

/// The associated data. Change it with any new restriction in [`Claims`], because older nodes skip unknown fields.
const FORMAT: &[u8] = b"temporary credentials v1";
const BINDING_BYTES: usize = 16;
const KEY_ID_BYTES: usize = 8;
const SECRET_BYTES: usize = 20;

/// The content of a token. It has either a parent key, or roles and a subject.
#[derive(prost::Message)]
pub(super) struct Claims {
    #[prost(string, optional, tag = "1")]
    pub(super) parent_key: Option<String>,
    #[prost(string, repeated, tag = "2")]
    pub(super) roles: Vec<String>,
    #[prost(string, tag = "3")]
    pub(super) subject: String,
    /// The [`binding`] of the parent when the session was issued.
    #[prost(bytes = "vec", tag = "4")]
    pub(super) binding: Vec<u8>,
    #[prost(uint64, tag = "5")]
    pub(super) expires_ms: u64,
    #[prost(string, tag = "6")]
    pub(super) name: String,
    #[prost(string, optional, tag = "7")]
    pub(super) policy: Option<String>,
    /// Needs no new format: a node that skips it gives the session what its own release would issue.
    #[prost(bool, tag = "8")]
    pub(super) is_from_iam_node: bool,
}

impl Claims {
    pub(super) fn seal(&self, secret: &ClusterSecret) -> Result<String, SessionError> {
        match secret.seal(Purpose::SessionTokens, FORMAT, &self.encode_to_vec()) {
            Ok(sealed) => Ok(BASE64.encode(sealed)),
            Err(error) => {
                tracing::error!(%error, "cannot seal a session token");
                Err(SessionError::Internal)
            }
        }
    }

    pub(super) fn open(token: &str, secret: &ClusterSecret) -> Option<Self> {
        if token.len() > MAX_SESSION_TOKEN_BYTES {
            return None;
        }
        let sealed = BASE64.decode(token).ok()?;
        let opened = secret.open(Purpose::SessionTokens, FORMAT, &sealed).ok()?;
        Self::decode(opened.as_slice()).ok()
    }
}

/// A digest of the values whose change ends a parent's sessions.
pub(super) fn binding(secret: &ClusterSecret, values: &[&[u8]]) -> Vec<u8> {
    derive(secret, "parent", values)[..BINDING_BYTES].to_vec()
}

pub(super) fn access_key(secret: &ClusterSecret, token: &str) -> String {
    let derived = derive(secret, "id", &[token.as_bytes()]);
    format!(
        "{SESSION_KEY_PREFIX}{}",
        hex::encode_upper(&derived[..KEY_ID_BYTES])
    )
}

pub(super) fn credential(secret: &ClusterSecret, token: &str, user: &str) -> Credential {
    let derived = derive(secret, "secret", &[token.as_bytes()]);
    Credential {
        access_key: access_key(secret, token).into(),
        user: user.into(),
        secret: SecretKey::new(hex::encode(&derived[..SECRET_BYTES])),
    }
}

/// The leading NUL separates these messages from those that the console signs under the same purpose.
fn derive(secret: &ClusterSecret, label: &str, values: &[&[u8]]) -> Zeroizing<[u8; MAC_LEN]> {
    let mut message = Zeroizing::new(format!("\0sts {label}\0").into_bytes());
    for value in values {
        message.extend_from_slice(&(value.len() as u64).to_be_bytes());
        message.extend_from_slice(value);
    }
    Zeroizing::new(secret.mac(Purpose::SessionTokens, &message))
}
