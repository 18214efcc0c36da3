//! Reserved names in an object's user metadata, for properties that the stored records have no field for.
//!
//! They begin with `:`, which no header name contains, so a client cannot send one. They pass through footers and
//! rebuilds like user metadata. Code that shows, counts, imports or exports user metadata must skip them.

use crate::records::MetadataPair;

/// The value of `x-amz-website-redirect-location`.
pub const WEBSITE_REDIRECT: &str = ":website-redirect";
/// The named key of an SSE-KMS object.
pub const KMS_KEY: &str = ":kms-key";
/// The alias or ARN by which the client has named that key.
pub const KMS_KEY_ID: &str = ":kms-key-id";
/// The encryption context of an SSE-KMS object.
pub const KMS_CONTEXT: &str = ":kms-context";

/// Whether `name` is reserved, and therefore not user metadata.
pub fn is_reserved(name: &str) -> bool {
    name.starts_with(':')
}

/// Whether imports and exports carry the entry. The others have a meaning only in this cluster.
pub fn is_portable(name: &str) -> bool {
    !is_reserved(name) || name == WEBSITE_REDIRECT
}

/// The value of the entry `name`.
pub fn get<'a>(metadata: &'a [MetadataPair], name: &str) -> Option<&'a str> {
    let pair = metadata.iter().find(|pair| pair.name == name)?;
    Some(&pair.value)
}
