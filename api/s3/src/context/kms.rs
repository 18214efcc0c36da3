//! The SSE-KMS parameters of a request or an object.

use raft_types::named_key::DEFAULT_KEY;

/// A named key and an encryption context.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KmsEncryption {
    /// As the client spells it. `None` stands for the default key.
    pub key_id: Option<String>,
    /// The Base64 of a JSON object.
    pub context: Option<String>,
}

impl KmsEncryption {
    /// Maximum size in bytes of a key id.
    pub(crate) const MAX_KEY_ID: usize = 256;

    /// The key's name, if the id is valid.
    pub fn key_name(&self) -> &str {
        self.key_id.as_deref().map_or(DEFAULT_KEY, key_name)
    }
}

/// The name in a key id, or in a policy's pattern for key ids.
pub(crate) fn key_name(id: &str) -> &str {
    if id.ends_with("alias/aws/s3") {
        return DEFAULT_KEY;
    }
    // A policy variable contains a colon.
    let literal = id.split_once("${").map_or(id, |(before, _)| before);
    let start = literal.rfind(['/', ':']).map_or(0, |separator| separator + 1);
    id.split_at(start).1
}
