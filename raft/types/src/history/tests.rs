//! Pinned encodings. `V` stands for the bytes of the sample version.

use std::fmt::Debug;

use bytes::Bytes;

use super::*;
use crate::keys::RowKey;
use crate::records::DocumentKind;
use crate::{BucketId, Command, MillisUtc, Record, VersionId};

const SCHEDULE: Schedule = Schedule {
    hourly: 1,
    daily: 2,
    weekly: 3,
    monthly: 4,
};

fn version() -> VersionId {
    VersionId::from_bytes([7; 16])
}

fn expand(encoded: &str) -> String {
    encoded.replace('V', &"07".repeat(16)).replace(' ', "")
}

fn assert_record<R: Record + Debug + PartialEq>(record: &R, encoded: &str) {
    assert_eq!(hex::encode(record.encode()), expand(encoded));
    assert_eq!(R::decode(record.encode()).unwrap(), *record);
}

fn assert_key<K: RowKey + Debug + PartialEq>(key: &K, encoded: &str) {
    assert_eq!(hex::encode(key.to_bytes()), expand(encoded));
    assert_eq!(K::parse(&key.to_bytes()).unwrap(), *key);
}

#[test]
fn command_encoding_is_stable() {
    let create = CreateSnapshot {
        name: "s".parse().unwrap(),
        at: Some(MillisUtc(2)),
        expires: Some(MillisUtc(3)),
        is_scheduled: true,
    };
    let delete = DeleteSnapshot {
        name: "s".parse().unwrap(),
        position: version(),
    };
    let expire = ExpireHistory {
        before: MillisUtc(2),
        for_space: true,
    };
    let restore = RestoreTarget {
        key: "k".parse().unwrap(),
        version: version(),
        replaces: Some(version()),
        drops_acl: true,
    };
    let targets = VersionTargets {
        targets: vec![VersionTarget {
            key: "k".parse().unwrap(),
            version: version(),
        }],
    };
    for (change, encoded) in [
        (
            HistoryChange::SetWindow(Window {
                millis: 2,
                is_protected: true,
            }),
            "0a0408021001",
        ),
        (HistoryChange::ResetWindow, "1200"),
        (HistoryChange::FollowDefault, "1a00"),
        (HistoryChange::SetSchedule(SCHEDULE), "22080801100218032004"),
        (HistoryChange::CreateSnapshot(create), "2a090a0173100218032001"),
        (HistoryChange::DeleteSnapshot(delete), "32150a01731210V"),
        (HistoryChange::Expire(expire), "3a0408021001"),
        (
            HistoryChange::Restore(RestoreTargets {
                targets: vec![restore],
            }),
            "422b0a290a016b1210V1a10V2001",
        ),
        (
            HistoryChange::DeleteCurrent(targets.clone()),
            "4a170a150a016b1210V",
        ),
        (HistoryChange::Purge(targets), "52170a150a016b1210V"),
        (HistoryChange::RestoreBucket("abc".parse().unwrap()), "5a03616263"),
    ] {
        assert_record(&change, encoded);
    }
    assert_record(
        &Command::history(BucketId(1), HistoryChange::ResetWindow),
        "820f06080112021200",
    );
}

#[test]
fn record_encoding_is_stable() {
    let at = Point {
        position: version(),
        time: MillisUtc(2),
    };
    let history = HistoryRecord {
        window_millis: 1,
        is_protected: true,
        has_own_window: true,
        complete_from: MillisUtc(4),
        shortened: Some(MillisUtc(5)),
        versions: 6,
        bytes: 7,
        newest_mark: Some(MillisUtc(8)),
        cursor: Bytes::from_static(b"c"),
        newest_snapshot: Some(version()),
        needed_until: Some(MillisUtc(11)),
        schedule: Some(SCHEDULE),
        deleted: None,
        evicted_within: None,
        site_window: None,
    };
    assert_record(
        &history,
        "080110011801200428053006380740084a01635210V580b62080801100218032004",
    );
    let snapshot = SnapshotRecord {
        at,
        expires: Some(MillisUtc(3)),
        is_scheduled: true,
    };
    assert_record(&snapshot, "0a140a10V100210031801");
    assert_record(&TimeMark { position: version() }, "0a10V");
    let key = "k".parse().unwrap();
    assert_record(&RemovalRecord { key }, "0a016b");
    let kinds = vec![DocumentKind::Notification, DocumentKind::Website];
    let possible = vec![DocumentKind::Replication];
    assert_record(&DroppedDocuments { kinds, possible }, "0809080b100a");
    assert_record(&DroppedDocuments::default(), "");
}

#[test]
fn eviction_encoding_is_stable() {
    let evict = EvictHistory {
        time: MillisUtc(2),
        position: version(),
        version: version(),
    };
    assert_record(&HistoryChange::Evict(evict), "6226 0802 1210V 1a10V");
    let history = HistoryRecord {
        complete_from: MillisUtc(2),
        evicted_within: Some(MillisUtc(2)),
        ..HistoryRecord::default()
    };
    assert_record(&history, "2002 7002");
}

#[test]
fn site_window_encoding_is_stable() {
    assert_record(&HistoryChange::EndSiteWindow, "6a00");
    let imposed = ImposedWindow {
        own: Some(Window::default()),
        last_loss: Some(MillisUtc(2)),
    };
    for (window, bytes) in [
        (SiteWindow::Imposed(imposed), "7a06 0a04 0a00 1002"),
        (SiteWindow::Chosen, "7a02 1200"),
        (SiteWindow::Own, "7a02 1a00"),
    ] {
        let history = HistoryRecord {
            site_window: Some(window),
            ..HistoryRecord::default()
        };
        assert_record(&history, bytes);
    }
}

#[test]
fn key_layouts_are_stable() {
    let bucket = BucketId(1);
    assert_key(&HistoryKey { bucket }, "68 0000000000000001");
    let removed = RemovedVersionKey::new(bucket, &"k".parse().unwrap(), version());
    assert_key(
        &removed,
        &format!("69 0000000000000001 6b0001 {}", "f8".repeat(16)),
    );
    let removal = RemovalKey {
        bucket,
        time: MillisUtc(2),
        position: VersionId::from_bytes([8; 16]),
        version: version(),
    };
    assert_key(
        &removal,
        &format!("6a 0000000000000001 0000000000000002 {} V", "08".repeat(16)),
    );
    let mark = TimeMarkKey::containing(bucket, MillisUtc(1999));
    assert_key(&mark, "6b 0000000000000001 00000000000003e8");
    let name = "s".parse().unwrap();
    assert_key(&SnapshotKey { bucket, name }, "6c 0000000000000001 73");
    assert_key(&DroppedDocumentsKey { bucket }, "6d 0000000000000001");
}

#[test]
fn snapshot_names_fit_into_an_alias() {
    assert!(SnapshotName::new("daily-2026").is_ok());
    for name in [
        "",
        "A",
        "a.b",
        "a--b",
        "-a",
        "a-",
        "at-1",
        "a".repeat(33).as_str(),
    ] {
        assert!(SnapshotName::new(name).is_err(), "{name}");
    }
}
