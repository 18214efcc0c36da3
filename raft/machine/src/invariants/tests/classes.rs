//! Wrong counts and labels of storage classes.

use raft_types::keys::{CurrentKey, ManifestKey, PartKey};
use raft_types::records::{ClassCount, ClassSet, ManifestRecord, ObjectRecord, StorageClass};
use raft_types::{PartNumber, UploadId};

use super::sound::{BUCKET, key, object, sound};
use super::{breaks, part};
use crate::invariants::violations;

#[test]
fn i1_and_i3_find_an_uncounted_class() {
    let row = CurrentKey {
        bucket: BUCKET,
        key: key(),
    };
    let cold = ObjectRecord {
        placement: StorageClass::Glacier,
        ..object(2)
    };
    for id in ["I1", "I3"] {
        breaks(id, |state| state.put(&row, &cold));
    }
}

#[test]
fn i8_finds_a_part_that_relabelling_missed() {
    let upload = UploadId([3; 16]);
    let number = PartNumber::MIN;
    let classes = ClassSet::of(StorageClass::Glacier);
    for (relabel_after, is_missed) in [(None, true), (Some(0), false), (Some(1), true)] {
        let manifest = ManifestRecord {
            bucket: BUCKET,
            size: 0,
            parts: 1,
            listed: crate::listed::encode([number]),
            offsets: vec![0],
            references: 1,
            class_counts: vec![ClassCount { classes, count: 1 }],
            relabel_after,
        };
        let mut state = sound();
        state.put(&ManifestKey { manifest: upload }, &manifest);
        state.put(&PartKey { upload, number }, &part());
        let found = format!("{:?}", violations(&state.0).unwrap());
        assert_eq!(found.contains("has other classes"), is_missed, "{found}");
        // No version holds the manifest.
        assert!(found.contains("class counts of manifest"), "{found}");
    }
}
