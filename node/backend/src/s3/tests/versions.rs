//! Tests of versioned buckets, and of providers that only appear to support versioning.

use super::*;
use crate::listing::{EntryKind, ProviderVersion};

#[tokio::test]
async fn a_delete_names_the_version_of_the_put_wherever_there_may_be_versions() {
    for (listing, before, after) in [
        (
            document("ListVersionsResult", ""),
            Versioning::Off,
            Versioning::On,
        ),
        (
            Treatment::error(403, "AccessDenied"),
            Versioning::Undisclosed,
            Versioning::Undisclosed,
        ),
        (
            Treatment::error(501, "NotImplemented"),
            Versioning::Unsupported,
            Versioning::Unsupported,
        ),
        (
            document("ListBucketResult", ""),
            Versioning::Unsupported,
            Versioning::Unsupported,
        ),
    ] {
        let rig = Rig::new().await;
        rig.on("ListObjectVersions", listing);
        assert_eq!(rig.probe().await.versioning, before);
        rig.header("x-amz-version-id", Some("v7"));
        let stored = rig.put("a", whole()).await.unwrap();
        assert_eq!(rig.backend.versioning().await.unwrap(), after);

        let outcomes = rig
            .backend
            .delete(&[Target::stored(key("a"), stored.version)])
            .await;
        outcomes.unwrap().remove(0).unwrap();
        let delete = rig.seen()[1].uri.to_string();
        assert_eq!(
            delete.contains("versionId=v7"),
            after != Versioning::Unsupported,
            "{delete}"
        );
    }
}

#[tokio::test]
async fn versions_and_markers_are_listed_so_that_each_can_be_freed() {
    let rig = Rig::new().await;
    rig.on("ListObjectVersions", document("ListVersionsResult", ""));
    rig.on(
        "GetBucketVersioning",
        document("VersioningConfiguration", "<Status>Suspended</Status>"),
    );
    assert_eq!(rig.probe().await.versioning, Versioning::On);

    let page = "<IsTruncated>true</IsTruncated><NextKeyMarker>b</NextKeyMarker><NextVersionIdMarker>null</NextVersionIdMarker>\
                <DeleteMarker><Key>a</Key><VersionId>m</VersionId></DeleteMarker>\
                <Version><Key>b</Key><VersionId>null</VersionId><Size>5</Size></Version>";
    rig.on("ListObjectVersions", document("ListVersionsResult", page));
    let Page { entries, next } = rig.list(Listing::Versions).await.unwrap();
    assert_eq!(
        entries[0].kind,
        EntryKind::DeleteMarker(ProviderVersion::new("m"))
    );
    assert_eq!(
        entries[1].kind,
        EntryKind::Object(Some(ProviderVersion::new("null")))
    );
    assert_eq!(next, Some(entries[1].position()));
}

#[tokio::test]
async fn a_version_that_was_lost_and_cannot_be_listed_is_asked_for() {
    let rig = Rig::new().await;
    rig.on("ListObjectVersions", Treatment::error(403, "AccessDenied"));
    rig.header("x-amz-version-id", Some("v7"));
    rig.put("a", whole()).await.unwrap();
    assert_eq!(rig.delete(&["a"]).await, ["ok"]);
    let delete = rig.seen().pop().unwrap().uri.to_string();
    assert!(delete.contains("versionId=v7"), "{delete}");
    assert_eq!(rig.delete(&["a"]).await, ["ok"]);
}

#[tokio::test]
async fn a_delete_that_is_answered_with_an_unexpected_marker_has_failed() {
    for names in [&["a"][..], &["a", "b"]] {
        let rig = Rig::new().await;
        rig.on("ListObjectVersions", document("ListVersionsResult", ""));
        assert_eq!(rig.probe().await.versioning, Versioning::Off);
        rig.put("a", whole()).await.unwrap();
        rig.header("x-amz-delete-marker", Some("true"));
        let marked = "<Deleted><Key>a</Key><DeleteMarker>true</DeleteMarker></Deleted>\
                      <Deleted><Key>b</Key><DeleteMarker>true</DeleteMarker></Deleted>";
        rig.on("DeleteObjects", document("DeleteResult", marked));
        assert!(!rig.delete(names).await.contains(&"ok"), "{names:?}");
        assert_eq!(rig.backend.capabilities().versions, VersionSupport::Versioned);
    }
}

#[tokio::test]
async fn null_version_is_deleted_when_version_listing_is_denied() {
    let rig = Rig::new().await;
    rig.on("ListObjectVersions", Treatment::error(403, "AccessDenied"));
    for name in ["hidden", "shown"] {
        rig.put(name, whole()).await.unwrap();
    }
    rig.header("x-amz-delete-marker", Some("true"));
    assert_ne!(rig.delete(&["hidden"]).await, ["ok"]);
    rig.header("x-amz-delete-marker", None);
    for name in ["hidden", "shown"] {
        assert_eq!(rig.delete(&[name]).await, ["ok"]);
        let delete = rig.seen().pop().unwrap().uri.to_string();
        assert!(delete.contains("versionId=null"), "{delete}");
    }
}

#[tokio::test]
async fn markers_that_would_hide_unlisted_versions_for_ever_are_taken_back() {
    let rig = Rig::new().await;
    rig.on("ListObjectVersions", Treatment::error(403, "AccessDenied"));
    rig.put("a", whole()).await.unwrap();
    rig.header("x-amz-delete-marker", Some("true"));
    rig.header("x-amz-version-id", Some("m1"));
    assert_ne!(rig.delete(&["a"]).await, ["ok"]);
    let last = rig.seen().pop().unwrap().uri.to_string();
    assert!(last.contains("/a?") && last.contains("versionId=m1"), "{last}");

    let rig = Rig::new().await;
    rig.on("ListObjectVersions", Treatment::error(403, "AccessDenied"));
    let one_marked = "<Deleted><Key>a</Key></Deleted><Deleted><Key>b</Key><DeleteMarker>true</DeleteMarker>\
                      <DeleteMarkerVersionId>m2</DeleteMarkerVersionId></Deleted>";
    rig.on("DeleteObjects", document("DeleteResult", one_marked));
    assert!(!rig.delete(&["a", "b"]).await.contains(&"ok"));
    let last = rig.seen().pop().unwrap().uri.to_string();
    assert!(last.contains("/b?") && last.contains("versionId=m2"), "{last}");
}
