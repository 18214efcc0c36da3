//! The compression of each bucket.

use node_common::{CompressionPolicy, CompressionSettings};
use raft_types::BucketName;

use super::Diagnostics;
use crate::render::statement::statement;
use crate::schema::RootKeys;
use crate::schema::classes::CompressionLevel;
use crate::schema::tree::Section;

/// Whether the stored settings get a key that earlier releases refuse. Default values are not stored.
pub(super) fn needs_feature(tree: &Section, root: &RootKeys) -> bool {
    let stored = statement(&tree.section("compression"));
    !stored.0.is_empty() || root.buckets.iter().any(|bucket| bucket.compression.is_given())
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
        Some((name, bucket.compression.value()?.then_some(settings)))
    });
    CompressionPolicy {
        default: section.enabled.then_some(settings),
        buckets: buckets.collect(),
    }
}
