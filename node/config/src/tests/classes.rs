//! Storage classes and compression.

use raft_types::Feature;
use raft_types::records::{Coding, StorageClass};

use super::{load, problems, warnings};
use crate::ClusterSettings;

const THREE: &str = "backends: [{name: a, path: /a}, {name: b, path: /b}, {name: c, path: /c}]\n";

/// The settings as another node reads them.
fn stored(yaml: &str) -> ClusterSettings {
    let own = load(&format!("{THREE}{yaml}")).unwrap().config.cluster;
    ClusterSettings::read(std::str::from_utf8(own.document()).unwrap()).unwrap()
}

#[test]
fn every_class_can_be_coded() {
    for class in StorageClass::ALL {
        let settings = stored(&format!("storage_classes: [{{name: {class}, erasure: 2+1}}]"));
        let definition = &settings.classes.defined[class];
        assert_eq!(definition.coding, Some(Coding { data: 2, parity: 1 }));
        assert_eq!(definition.min_size, 4 << 20);
        assert_eq!(settings.largest_factor(), 2);
        assert_eq!(settings.required_features(), [Feature::StorageClasses]);
    }
}

#[test]
fn unsatisfiable_classes_are_refused() {
    for (class, bucket, cause) in [
        ("erasure: 3+2", "", "needs 5 backends"),
        ("erasure: 1+1", "", "at least 2+1"),
        ("erasure: 200+200", "", "at most 12"),
        ("erasure: 2+1, replication_factor: 2", "", "only one"),
        ("erasure_min_size: 1MiB", "", "only with erasure"),
        ("backends: [a], replication_factor: 2", "", "needs 2 backends"),
        ("backends: [a, x]", "", "lists \"x\", which is not"),
        ("backends: [a, a]", "", "each once"),
        ("backends: [a]}, {name: GLACIER", "", "duplicates"),
        ("backends: [a]", ", storage_class: SNOW", "SNOW is not defined"),
        (
            "backends: [a]",
            ", storage_class: GLACIER, backends: [b]",
            "no backend of",
        ),
        (
            "backends: [a]",
            ", lifecycle: [{transitions: [{days: 1, storage_class: SNOW}]}]",
            "SNOW is not defined",
        ),
    ] {
        let found = problems(&format!(
            "{THREE}storage_classes: [{{name: GLACIER, {class}}}]\nbuckets: [{{name: logs{bucket}}}]"
        ));
        assert!(found.len() == 1 && found[0].contains(cause), "{cause}: {found:?}");
    }
}

#[test]
fn too_few_domains_warn() {
    let backends = THREE.replace("path:", "domain: rack, path:");
    let found = warnings(&format!(
        "{backends}storage_classes: [{{name: STANDARD, erasure: 2+1}}]"
    ));
    assert!(found.concat().contains("too few failure domains"), "{found:?}");
}

#[test]
fn buckets_override_the_defaults() {
    let settings = stored(
        "storage_classes: [{name: GLACIER}]\ndefault_storage_class: GLACIER\n\
         compression: {enabled: true, level: better}\n\
         buckets: [{name: media, storage_class: STANDARD, compression: false}]",
    );
    let media = "media".parse().unwrap();
    let other = "other".parse().unwrap();
    assert_eq!(settings.classes.default_of(&media), StorageClass::Standard);
    assert_eq!(settings.classes.default_of(&other), StorageClass::Glacier);
    assert_eq!(settings.compression.of(&media), None);
    assert_eq!(settings.compression.of(&other).unwrap().level, 7);
}

#[test]
fn default_compression_needs_no_level() {
    let features = |yaml: &str| super::minimal(yaml).config.cluster.required_features();
    assert!(features("compression: {enabled: false, min_size: 4096}").is_empty());
    assert_eq!(features("compression: {level: best}"), [Feature::Compression]);
}

#[test]
fn transitions_can_be_declared() {
    let settings = stored(
        "storage_classes: [{name: GLACIER}]\n\
         buckets: [{name: logs, lifecycle: [{transitions: [{days: 3, storage_class: GLACIER}]}]}]",
    );
    let text = &settings.declared_buckets[0].documents[0].text;
    assert!(
        text.contains("<Transition><Days>3</Days><StorageClass>GLACIER<"),
        "{text}"
    );
}

#[test]
fn a_class_too_small_for_a_bucket_warns() {
    for (bucket, cause) in [
        ("replication_factor: 3", "has 2 of the 3 backends"),
        ("backends: [b, c]", "has 1 of the 2 backends"),
    ] {
        let found = warnings(&format!(
            "{THREE}replication: {{factor: 2}}\nstorage_classes: [{{name: STANDARD, backends: [a, b]}}]\n\
             buckets: [{{name: logs, {bucket}}}]"
        ));
        assert!(found.concat().contains(cause), "{found:?}");
    }
}
