//! The encryption rule of a bucket. The cluster's configuration decides the default encryption, so a request can only
//! confirm that, and only the other options are stored.

use serde::{Deserialize, Serialize};

use super::{Invalid, invalid, xml};
use crate::code::ErrorCode;

const ROOT: &str = "ServerSideEncryptionConfiguration";
const AES256: &str = "AES256";
const SSE_C: &str = "SSE-C";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Configuration {
    rule: EncryptionRule,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, default)]
pub(crate) struct EncryptionRule {
    #[serde(
        rename = "ApplyServerSideEncryptionByDefault",
        skip_serializing_if = "Option::is_none"
    )]
    method: Option<Method>,
    /// It concerns only KMS, so it has no effect.
    bucket_key_enabled: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    blocked_encryption_types: Option<Blocked>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Method {
    #[serde(rename = "SSEAlgorithm")]
    algorithm: String,
    #[serde(rename = "KMSMasterKeyID", default, skip_serializing)]
    kms_key: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Blocked {
    #[serde(default)]
    encryption_type: Vec<String>,
}

impl EncryptionRule {
    pub(crate) fn parse(text: &str) -> Result<Self, Invalid> {
        let rule = xml::parse::<Configuration>(text, ROOT)?.rule;
        match rule.blocked() {
            [] => {}
            [kind] if kind == "NONE" || kind == SSE_C => {}
            _ => return xml::malformed("BlockedEncryptionTypes takes one EncryptionType, NONE or SSE-C"),
        }
        Ok(rule)
    }

    /// The text to store, if the rule describes what the cluster does. It is empty for a rule without options.
    pub(crate) fn to_stored(&self, cluster_encrypts: bool) -> Result<String, Invalid> {
        match &self.method {
            Some(method) if method.algorithm != AES256 => invalid(
                ErrorCode::NotImplemented,
                "Only the SSEAlgorithm AES256 is implemented.",
            ),
            Some(method) if !method.kms_key.is_empty() => invalid(
                ErrorCode::InvalidArgument,
                "The SSEAlgorithm AES256 uses no KMS key. Remove KMSMasterKeyID.",
            ),
            Some(_) if !cluster_encrypts => invalid(
                ErrorCode::NotImplemented,
                "This cluster does not encrypt. Its operator can set encryption.enabled.",
            ),
            _ => Ok(self.document(false).unwrap_or_default()),
        }
    }

    /// The options with the cluster's default encryption. `None` if there is neither.
    pub(crate) fn document(&self, cluster_encrypts: bool) -> Option<String> {
        let has_bucket_key = self.bucket_key_enabled == Some(true);
        if !cluster_encrypts && !has_bucket_key && self.blocked().is_empty() {
            return None;
        }
        let rule = Self {
            method: cluster_encrypts.then(|| Method {
                algorithm: AES256.to_owned(),
                kms_key: String::new(),
            }),
            bucket_key_enabled: Some(has_bucket_key),
            blocked_encryption_types: self.blocked_encryption_types.clone(),
        };
        Some(xml::write(ROOT, &Configuration { rule }))
    }

    pub(super) fn blocks_customer_keys(&self) -> bool {
        self.blocked().iter().any(|kind| kind == SSE_C)
    }

    fn blocked(&self) -> &[String] {
        match &self.blocked_encryption_types {
            Some(blocked) => &blocked.encryption_type,
            None => &[],
        }
    }
}
