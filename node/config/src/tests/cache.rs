//! `cache.size`, and the node keys that override it.

use node_common::CacheSize::{self, Auto, Bytes, Off};
use raft_types::Feature;

use super::{minimal, problems_beside_minimal};
use crate::{ClusterSettings, parse_cache_size, set_cache_size};

fn settings(keys: &str) -> ClusterSettings {
    minimal(keys).config.cluster
}

#[test]
fn size_is_stored_and_needs_its_feature() {
    let unset = settings("cache: {enabled: true, max_size: 1GiB}");
    assert_eq!(unset.cache, Off);
    assert_eq!(unset.document(), settings("").document());
    assert!(!unset.required_features().contains(&Feature::SharedCache));
    for (text, size) in [
        ("auto", Auto),
        ("off", Off),
        ("false", Off),
        ("0", Off),
        ("128MiB", Bytes(128 << 20)),
        ("4TiB", Bytes(1 << 42)),
        ("1000000001", Bytes(1_000_000_001)),
    ] {
        let given = settings(&format!("cache: {{size: {text}}}"));
        let stored = ClusterSettings::read(str::from_utf8(given.document()).unwrap()).unwrap();
        assert_eq!(stored.cache, size, "{text}");
        assert!(
            stored.required_features().contains(&Feature::SharedCache),
            "{text}"
        );
        assert_eq!(parse_cache_size(text), Ok(size));
        assert_eq!(parse_cache_size(&size.to_string()), Ok(size));
    }
}

#[test]
fn a_new_size_is_live_and_keeps_the_recovery_kit_current() {
    let before = settings("");
    let resized = |settings: &ClusterSettings, size: CacheSize| {
        settings.edited(|json| set_cache_size(json, size)).unwrap()
    };
    let after = resized(&before, Bytes(1 << 30));
    let changes = before.changes_to(&after).unwrap();
    let changes: Vec<_> = changes
        .iter()
        .map(|change| (change.key.as_str(), change.at_restart))
        .collect();
    assert_eq!(changes, [("cache.size", false)]);
    assert_eq!(
        after.kit_statements.all.0.as_slice(),
        before.kit_statements.all.0.as_slice()
    );
    assert_eq!(resized(&after, Off).document(), before.document());
}

#[test]
fn invalid_sizes_are_refused() {
    for text in ["127MiB", "5TiB", "-1", "true", "big", "1.5"] {
        let found = problems_beside_minimal(&format!("cache: {{size: {text}}}")).concat();
        assert!(
            found.contains("cache.size") && found.contains("`auto`"),
            "{text}: {found}"
        );
        assert!(parse_cache_size(text).is_err(), "{text}");
    }
}

#[test]
fn node_keys_override_the_cluster() {
    const OWN: CacheSize = Bytes(2 << 30);
    const LARGE: CacheSize = Bytes(50 << 30);
    for (keys, cluster, is_on, disk) in [
        ("", Off, false, Off),
        ("", Auto, true, Auto),
        ("dir: /cache", LARGE, true, LARGE),
        ("disk_size: 2GiB", LARGE, true, OWN),
        ("dir: /cache, disk_size: 2GiB", Off, false, Off),
        ("enabled: false", LARGE, false, Off),
        ("enabled: true", Off, true, Off),
        ("enabled: true", Auto, true, Auto),
        ("enabled: true, disk_size: 2GiB", Off, true, Off),
        ("enabled: true, dir: /cache", Auto, true, Bytes(10 << 30)),
        ("enabled: true, dir: /cache, disk_size: 2GiB", Off, true, OWN),
    ] {
        let own = minimal(&format!("cache: {{{keys}}}")).config.node.cache;
        assert_eq!(
            (own.is_on(cluster), own.disk(cluster)),
            (is_on, disk),
            "{keys} / {cluster}"
        );
    }
}

#[test]
fn enabled_keeps_long_reads_in_memory() {
    for (keys, max_read) in [
        ("", 256 << 10),
        ("enabled: true", 10 << 20),
        ("max_object_size: 1MiB", 1 << 20),
    ] {
        let own = minimal(&format!("cache: {{{keys}}}")).config.node.cache;
        assert_eq!(own.max_read, max_read, "{keys}");
    }
}
