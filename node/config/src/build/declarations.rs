//! Translates the declared configuration of buckets into S3 documents, which the parsers of the S3 API check.

use api_s3::documents::{
    Cors, Invalid, Lifecycle, MAX_CORS_BYTES, MAX_LIFECYCLE_BYTES, MAX_POLICY_BYTES, Policy,
};
use raft_types::BucketName;
use raft_types::commands::DeclaredBucket;
use raft_types::limits::{DECLARED_BUCKETS, DECLARED_SIZE};
use raft_types::records::{BucketDocument, BucketDocumentKind};

use super::Diagnostics;
use crate::schema::RootKeys;
use crate::schema::access::BucketKeys;
use crate::schema::declarations::{CorsKeys, ExpiryKeys};
use crate::schema::field::{Entry, List};

/// The first key that needs `Feature::Declarations`. Earlier releases refuse even an empty list.
pub(super) fn feature_key(root: &RootKeys) -> Option<&str> {
    root.buckets.iter().find_map(|bucket| {
        [
            bucket.versioning.given_at(),
            bucket.policy.given_at(),
            bucket.cors.given_at(),
            bucket.lifecycle.given_at(),
        ]
        .into_iter()
        .flatten()
        .next()
    })
}

pub(super) fn build(root: &RootKeys, findings: &mut Diagnostics) -> Vec<DeclaredBucket> {
    let built: Vec<_> = root
        .buckets
        .iter()
        .filter_map(|keys| bucket(root, keys, findings))
        .collect();
    let count = built.len();
    let documents = built.iter().flat_map(|bucket| &bucket.documents);
    let size: usize = documents.map(|document| document.text.len()).sum();
    if count > DECLARED_BUCKETS || size > DECLARED_SIZE {
        let message = format!(
            "declares the configuration of {count} buckets in {size} bytes, and the limits are {DECLARED_BUCKETS} \
             buckets and {DECLARED_SIZE} bytes; configure some through the S3 API"
        );
        findings.problem(root.buckets.path(), message);
    }
    built
}

fn bucket(root: &RootKeys, keys: &Entry<BucketKeys>, findings: &mut Diagnostics) -> Option<DeclaredBucket> {
    let name = BucketName::new(keys.name.as_deref()?).ok()?;
    let policy = policy(root, &keys.policy, &name, findings);
    let cors = rules(&keys.cors, cors_rule, cors_document, findings);
    let lifecycle = rules(&keys.lifecycle, expiry_rule, lifecycle_document, findings);
    let mut documents = Vec::new();
    for (kind, text, path, limit) in [
        (
            BucketDocumentKind::Policy,
            policy,
            keys.policy.path(),
            MAX_POLICY_BYTES,
        ),
        (BucketDocumentKind::Cors, cors, keys.cors.path(), MAX_CORS_BYTES),
        (
            BucketDocumentKind::Lifecycle,
            lifecycle,
            keys.lifecycle.path(),
            MAX_LIFECYCLE_BYTES,
        ),
    ] {
        let Some(text) = text else { continue };
        let size = text.len() as u64;
        if size > limit {
            findings.problem(
                path,
                format!("takes {size} bytes as an S3 document; shorten it to {limit}"),
            );
        }
        documents.push(BucketDocument { kind, text });
    }
    if documents.is_empty() && keys.versioning.is_none() {
        return None;
    }
    if root.passes_everything_through() {
        findings.problem(
            keys.path(),
            "is passed through; set its versioning, policy and rules at the provider",
        );
    }
    Some(DeclaredBucket::new(name, *keys.versioning, documents))
}

fn policy(
    root: &RootKeys,
    key: &Entry<Option<String>>,
    bucket: &BucketName,
    findings: &mut Diagnostics,
) -> Option<String> {
    let text = key.value()?;
    // Only the cluster knows the managed users, so it checks the principals.
    let reviewed = Policy::parse(&text, bucket.as_str()).and_then(|policy| {
        policy.review(|_| true)?;
        Ok(policy)
    });
    for warning in reviewed.iter().flat_map(|policy| policy.warnings(|_| true)) {
        findings.warning(key.path(), warning);
    }
    match reviewed {
        Err(invalid) => findings.problem(key.path(), invalid.message),
        // Not an error, so that nothing delays blocking public access.
        Ok(policy) if policy.is_public() && *root.block_public_access => {
            findings.warning(
                key.path(),
                "is public, so it allows nothing while block_public_access is set",
            );
        }
        Ok(_) => {}
    }
    Some(text)
}

/// The document of a list of rules; `None` if it is empty. Each rule is first checked alone, so that a problem names it.
fn rules<T>(
    list: &Entry<List<T>>,
    to_xml: fn(&T) -> Result<String, &'static str>,
    document: fn(&str) -> Result<String, Invalid>,
    findings: &mut Diagnostics,
) -> Option<String> {
    let is_reported = findings
        .problems
        .iter()
        .any(|problem| problem.path.starts_with(list.path()));
    if is_reported {
        return None;
    }
    let mut valid = String::new();
    for rule in list.iter() {
        match to_xml(rule) {
            Err(why) => findings.problem(rule.path(), why),
            Ok(xml) => match document(&xml) {
                Err(invalid) => findings.problem(rule.path(), invalid.message),
                Ok(_) => valid.push_str(&xml),
            },
        }
    }
    if valid.is_empty() {
        return None;
    }
    document(&valid)
        .map_err(|invalid| findings.problem(list.path(), invalid.message))
        .ok()
}

fn cors_document(rules: &str) -> Result<String, Invalid> {
    Ok(Cors::parse(&parent("CORSConfiguration", rules))?.document())
}

fn lifecycle_document(rules: &str) -> Result<String, Invalid> {
    Ok(Lifecycle::parse(&parent("LifecycleConfiguration", rules))?.document())
}

fn cors_rule(rule: &CorsKeys) -> Result<String, &'static str> {
    if rule.allowed_origins.is_empty() || rule.allowed_methods.is_empty() {
        return Err("needs at least one origin and one method");
    }
    let methods = rule
        .allowed_methods
        .iter()
        .map(|method| method.to_ascii_uppercase());
    let content = [
        elements("AllowedOrigin", rule.allowed_origins.iter()),
        elements("AllowedMethod", methods),
        elements("AllowedHeader", rule.allowed_headers.iter().flatten()),
        elements("ExposeHeader", rule.expose_headers.iter().flatten()),
        elements("MaxAgeSeconds", *rule.max_age),
    ];
    Ok(parent("CORSRule", &content.concat()))
}

fn expiry_rule(rule: &ExpiryKeys) -> Result<String, &'static str> {
    if rule.keep_noncurrent.is_some() && rule.noncurrent_days.is_none() {
        return Err("keep_noncurrent needs noncurrent_days");
    }
    let markers = rule.expire_delete_markers.value().filter(|is_on| *is_on);
    let current = [
        elements("Days", *rule.expiration_days),
        elements("ExpiredObjectDeleteMarker", markers),
    ];
    let noncurrent = [
        elements("NoncurrentDays", *rule.noncurrent_days),
        elements("NewerNoncurrentVersions", *rule.keep_noncurrent),
    ];
    let uploads = elements("DaysAfterInitiation", *rule.abort_upload_days);
    let content = [
        elements("ID", rule.id.iter()),
        elements("Status", ["Enabled"]),
        parent("Filter", &filter(rule)?),
        parent("Expiration", &current.concat()),
        parent("NoncurrentVersionExpiration", &noncurrent.concat()),
        parent("AbortIncompleteMultipartUpload", &uploads),
        transitions(rule)?,
    ];
    Ok(parent("Rule", &content.concat()))
}

fn transitions(rule: &ExpiryKeys) -> Result<String, &'static str> {
    let mut xml = String::new();
    for step in rule.transitions.iter() {
        if step.days.is_none() && step.noncurrent_days.is_none() {
            return Err("each transition needs days or noncurrent_days");
        }
        for (action, field, days) in [
            ("Transition", "Days", *step.days),
            (
                "NoncurrentVersionTransition",
                "NoncurrentDays",
                *step.noncurrent_days,
            ),
        ] {
            if days.is_some() {
                let content = [
                    elements(field, days),
                    elements("StorageClass", *step.storage_class),
                ];
                xml.push_str(&parent(action, &content.concat()));
            }
        }
    }
    Ok(xml)
}

fn filter(rule: &ExpiryKeys) -> Result<String, &'static str> {
    let mut conditions = vec![
        elements("Prefix", rule.prefix.iter()),
        elements("ObjectSizeGreaterThan", *rule.larger_than),
        elements("ObjectSizeLessThan", *rule.smaller_than),
    ];
    for tag in rule.tags.iter().flatten() {
        let (key, value) = tag.split_once('=').ok_or("write each tag as KEY=VALUE")?;
        let pair = [elements("Key", [key]), elements("Value", [value])];
        conditions.push(parent("Tag", &pair.concat()));
    }
    conditions.retain(|condition| !condition.is_empty());
    Ok(match conditions.len() {
        0 => elements("Prefix", [""]),
        1 => conditions.concat(),
        _ => parent("And", &conditions.concat()),
    })
}

/// One XML element for each value.
fn elements<T: ToString>(name: &str, values: impl IntoIterator<Item = T>) -> String {
    let mut xml = String::new();
    for value in values {
        let text = value.to_string().replace('&', "&amp;").replace('<', "&lt;");
        xml.push_str(&format!("<{name}>{text}</{name}>"));
    }
    xml
}

/// An XML element around others, or nothing if there are none.
fn parent(name: &str, children: &str) -> String {
    if children.is_empty() {
        return String::new();
    }
    format!("<{name}>{children}</{name}>")
}
