//! The compression of each bucket.

use node_common::{CompressionPolicy, CompressionSettings};
use raft_types::BucketName;

use super::Diagnostics;
use crate::EncryptionMode;
use crate::render::statement::statement;
use crate::schema::RootKeys;
use crate::schema::access::BucketKeys;
use crate::schema::classes::CompressionLevel;
use crate::schema::tree::Section;

/// The first key that needs `Feature::Compression`. Default values are not stored, so they need nothing.
pub(super) fn feature_key<'a>(tree: &Section, root: &'a RootKeys) -> Option<&'a str> {
    if !statement(&tree.section("compression")).0.is_empty() {
        return Some("compression");
    }
    root.buckets
        .iter()
        .find_map(|bucket| bucket.compression.given_at())
}

pub(super) fn build(root: &RootKeys, findings: &mut Diagnostics) -> CompressionPolicy {
    let section = &root.compression;
    let settings = CompressionSettings {
        level: match *section.level {
            CompressionLevel::Fastest => 1,
            CompressionLevel::Default => 3,
            CompressionLevel::Better => 7,
            CompressionLevel::Best => 11,
        },
        min_size: *section.min_size,
    };
    if *section.enabled && root.passes_everything_through() {
        findings.warning(section.path(), "has no effect: all buckets are passed through");
    }
    let buckets = root.buckets.iter().filter_map(|bucket| {
        let name = BucketName::new(bucket.name.as_deref()?).ok()?;
        let by_stored_form = stored_form(root, bucket, findings);
        let is_compressed = bucket.compression.or(by_stored_form)?;
        Some((name, is_compressed.then_some(settings)))
    });
    CompressionPolicy {
        default: section.enabled.then_some(settings),
        buckets: buckets.collect(),
    }
}

/// Checks a bucket's `stored_form`, and returns whether it includes compression.
fn stored_form(root: &RootKeys, bucket: &BucketKeys, findings: &mut Diagnostics) -> Option<bool> {
    let layers = bucket.stored_form.as_deref()?;
    let path = bucket.stored_form.path();
    for (index, layer) in layers.iter().enumerate() {
        if !["compressed", "encrypted", "hashed"].contains(&layer.as_str()) {
            findings.problem(
                format!("{path}[{index}]"),
                "expected compressed, encrypted or hashed",
            );
        }
    }
    if bucket.compression.is_given() {
        findings.problem(path, "conflicts with compression; set only one of them");
    }
    let has = |name: &str| layers.iter().any(|layer| layer == name);
    let encrypts = *root.encryption.mode == EncryptionMode::On;
    if has("encrypted") && !encrypts {
        findings.problem(
            path,
            "lists `encrypted`, but encryption is off; set encryption.enabled, or remove that layer",
        );
    } else if !has("encrypted") && encrypts {
        findings.warning(
            path,
            "omits `encrypted`, but encryption.enabled applies to this bucket too",
        );
    }
    Some(has("compressed"))
}
