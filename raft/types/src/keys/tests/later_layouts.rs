//! The pinned key layouts of the tables from `people` on.

use bytes::Bytes;

use crate::document::DocumentKey;
use crate::feed::{FeedEventKey, FeedKey, FormerRulesKey};
use crate::history::{
    DroppedDocumentsKey, HistoryKey, RemovalKey, RemovedVersionKey, SnapshotKey, TimeMarkKey,
};
use crate::keys::{PersonKey, RowKey};
use crate::named_key::NamedKeyKey;
use crate::pair::PairKey;
use crate::pair::catalog::MirroredKey;
use crate::pair::removals::UnsentRemovalKey;
use crate::records::DocumentKind;
use crate::replication::{
    Origin, PendingKey, PublicIdKey, PublicIndexKey, ReceivedKey, ReportKey, SiteKey, TrackedKey,
};
use crate::secrets::{ReplacementKey, RevokedKey, SettingsFileKey};
use crate::teams::{EntityKey, EntityKind};
use crate::website::WebsiteHostKey;
use crate::{BucketId, ClusterId, MillisUtc, VersionId};

/// A key of each table, with its bytes in hex.
#[rustfmt::skip]
pub(super) fn layouts() -> Vec<(Bytes, String)> {
    let bucket = BucketId(0x0102);
    let time = MillisUtc(0x0304);
    let version = VersionId::from_bytes([0x11; 16]);
    let position = VersionId::from_bytes([0x22; 16]);
    let origin = Origin { time, cluster: ClusterId([0x33; 16]), version };
    let name = || "abc".to_owned();

    let bucket_hex = "0000000000000102";
    let time_hex = "0000000000000304";
    let version_hex = "11".repeat(16);
    let inverted_hex = "ee".repeat(16);
    let position_hex = "22".repeat(16);
    let cluster_hex = "33".repeat(16);
    vec![
        (PersonKey { name: name().parse().unwrap() }.to_bytes(), "62616263".to_owned()),
        (HistoryKey { bucket }.to_bytes(), format!("68{bucket_hex}")),
        (
            RemovedVersionKey::new(bucket, &name().parse().unwrap(), version).to_bytes(),
            format!("69{bucket_hex}6162630001{inverted_hex}"),
        ),
        (
            RemovalKey { bucket, time, position, version }.to_bytes(),
            format!("6a{bucket_hex}{time_hex}{position_hex}{version_hex}"),
        ),
        (TimeMarkKey { bucket, time }.to_bytes(), format!("6b{bucket_hex}{time_hex}")),
        (SnapshotKey { bucket, name: name().parse().unwrap() }.to_bytes(), format!("6c{bucket_hex}616263")),
        (DroppedDocumentsKey { bucket }.to_bytes(), format!("6d{bucket_hex}")),
        (DocumentKey { kind: DocumentKind::Website, bucket }.to_bytes(), format!("700b{bucket_hex}")),
        (WebsiteHostKey { host: name() }.to_bytes(), "71616263".to_owned()),
        (FeedKey { bucket }.to_bytes(), format!("78{bucket_hex}")),
        (FeedEventKey { bucket, number: 5 }.to_bytes(), format!("79{bucket_hex}0000000000000005")),
        (FormerRulesKey { bucket, end: 5 }.to_bytes(), format!("7a{bucket_hex}0000000000000005")),
        (SiteKey { bucket }.to_bytes(), format!("80{bucket_hex}")),
        (TrackedKey { bucket, version }.to_bytes(), format!("81{bucket_hex}{version_hex}")),
        (PendingKey { bucket, version }.to_bytes(), format!("82{bucket_hex}{version_hex}")),
        (
            ReceivedKey { bucket, origin }.to_bytes(),
            format!("83{bucket_hex}{time_hex}{cluster_hex}{version_hex}"),
        ),
        (ReportKey { bucket }.to_bytes(), format!("84{bucket_hex}")),
        (NamedKeyKey { name: name().parse().unwrap() }.to_bytes(), "88616263".to_owned()),
        (ReplacementKey {}.to_bytes(), "89".to_owned()),
        (RevokedKey { id: name() }.to_bytes(), "8a616263".to_owned()),
        (SettingsFileKey {}.to_bytes(), "8b".to_owned()),
        (EntityKey { kind: EntityKind::Group, name: name() }.to_bytes(), "9802616263".to_owned()),
        (PublicIdKey { bucket, version }.to_bytes(), format!("a8{bucket_hex}{version_hex}")),
        (
            PublicIndexKey { bucket, id: position, version }.to_bytes(),
            format!("a9{bucket_hex}{position_hex}{version_hex}"),
        ),
        (PairKey {}.to_bytes(), "c8".to_owned()),
        (MirroredKey { name: name() }.to_bytes(), "c9616263".to_owned()),
        (
            UnsentRemovalKey { bucket, position, version }.to_bytes(),
            format!("ca{bucket_hex}{position_hex}{version_hex}"),
        ),
    ]
}

#[test]
fn layouts_are_stable() {
    for (found, expected) in layouts() {
        assert_eq!(hex::encode(found), expected);
    }
}
