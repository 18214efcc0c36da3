//! The encryption rule of a bucket. The cluster's configuration decides on `AES256`, so a request can only confirm
//! that. Only `aws:kms` and the other options are stored.

use serde::{Deserialize, Serialize};

use super::{Invalid, invalid, xml};
use crate::code::ErrorCode;
use crate::context::KmsEncryption;

const ROOT: &str = "ServerSideEncryptionConfiguration";
const AES256: &str = "AES256";
const KMS: &str = "aws:kms";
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
    /// It has no effect, because bucket keys are always used.
    bucket_key_enabled: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    blocked_encryption_types: Option<Blocked>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Method {
    #[serde(rename = "SSEAlgorithm")]
    algorithm: String,
    #[serde(rename = "KMSMasterKeyID", default, skip_serializing_if = "String::is_empty")]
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
            Some(method) if method.algorithm != AES256 && method.algorithm != KMS => invalid(
                ErrorCode::NotImplemented,
                "Only the SSEAlgorithms AES256 and aws:kms are implemented.",
            ),
            Some(method) if method.kms_key.len() > KmsEncryption::MAX_KEY_ID => invalid(
                ErrorCode::InvalidArgument,
                "KMSMasterKeyID has at most 256 bytes.",
            ),
            Some(method) if method.algorithm == AES256 && !method.kms_key.is_empty() => invalid(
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

    /// The options with the bucket's or the cluster's default encryption. `None` if there is neither.
    pub(crate) fn document(&self, cluster_encrypts: bool) -> Option<String> {
        let has_bucket_key = self.bucket_key_enabled == Some(true);
        let of_cluster = cluster_encrypts.then(|| Method {
            algorithm: AES256.to_owned(),
            kms_key: String::new(),
        });
        let method = self.kms_method().cloned().or(of_cluster);
        if method.is_none() && !has_bucket_key && self.blocked().is_empty() {
            return None;
        }
        let rule = Self {
            method,
            bucket_key_enabled: Some(has_bucket_key),
            blocked_encryption_types: self.blocked_encryption_types.clone(),
        };
        Some(xml::write(ROOT, &Configuration { rule }))
    }

    fn kms_method(&self) -> Option<&Method> {
        self.method.as_ref().filter(|method| method.algorithm == KMS)
    }

    pub(super) fn default_kms(&self) -> Option<KmsEncryption> {
        let id = &self.kms_method()?.kms_key;
        Some(KmsEncryption {
            key_id: (!id.is_empty()).then(|| id.clone()),
            context: None,
        })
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
