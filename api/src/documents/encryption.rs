//! The default encryption of a bucket.

use serde::Deserialize;

use super::{Invalid, invalid, xml};
use crate::s3::ErrorCode;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Configuration {
    rule: Rule,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Rule {
    apply_server_side_encryption_by_default: Method,
    /// It concerns only KMS.
    #[serde(rename = "BucketKeyEnabled")]
    _bucket_key: Option<bool>,
}

#[derive(Deserialize)]
struct Method {
    #[serde(rename = "SSEAlgorithm")]
    algorithm: String,
}

/// Accepts a `ServerSideEncryptionConfiguration` only if it describes what the cluster does.
pub(crate) fn check_encryption(text: &str, cluster_encrypts: bool) -> Result<(), Invalid> {
    let rule = xml::parse::<Configuration>(text, "ServerSideEncryptionConfiguration")?.rule;
    match &*rule.apply_server_side_encryption_by_default.algorithm {
        "AES256" if cluster_encrypts => Ok(()),
        "AES256" => invalid(
            ErrorCode::NotImplemented,
            "This cluster does not encrypt. Its operator can set encryption.enabled.",
        ),
        _ => invalid(
            ErrorCode::NotImplemented,
            "Only the SSEAlgorithm AES256 is implemented.",
        ),
    }
}
