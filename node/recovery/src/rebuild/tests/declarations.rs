//! Restores and rebuilds do what each table and document kind declares.

use raft::View;
use raft_machine::secrets;
use raft_machine::{Cursor, ReadTables, queries};
use raft_types::BucketId;
use raft_types::commands::{BucketTarget, ConfigureBucket, ControlJob, JobChange};
use raft_types::document::PutDocument;
use raft_types::history::{CreateSnapshot, HistoryChange, Window};
use raft_types::keys::{KeyRange, Table};
use raft_types::named_key::KeyName;
use raft_types::records::{BucketDocument, BucketDocumentKind, BucketLock, DocumentKind};
use raft_types::rules::recovery::{DocumentOnRestore, OnRebuild, OnRestore};
use raft_types::secrets::{ChangeSecrets, Credential, Plan, ReplacementKind, ReportFile, Revoke};

use super::*;
use crate::revocations::{documents, lost_without_backup};

const BUCKET: BucketId = BucketId(1);

fn first_row(view: &View, table: Table) -> Option<(Vec<u8>, Vec<u8>)> {
    let range = KeyRange::of_table(table);
    let cursor = view.cursor(&range.lower, &range.upper).unwrap();
    cursor.entry().map(|(key, value)| (key.to_vec(), value.to_vec()))
}

/// Runs after every rebuild without a backup in these tests.
pub(super) fn assert_backup_only_tables_are_empty(view: &View) {
    for &table in Table::ALL {
        if table.on_rebuild() == OnRebuild::BackupOnly {
            assert_eq!(first_row(view, table), None, "{table:?} is declared BackupOnly");
        }
    }
}

async fn execute(site: &Site, command: Command) {
    let outcome = site.old.metadata.execute(command).await.unwrap();
    assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
}

async fn begin_replacement(site: &Site) {
    let plan = Plan {
        id: raft_types::Digest([1; 32]),
        kind: ReplacementKind::Recovered,
        members: Vec::new(),
        lost: Vec::new(),
    };
    execute(site, ChangeSecrets::Begin(plan).command()).await;
}

async fn accept_settings_file(site: &Site) {
    let report = ReportFile {
        node: raft_types::NodeId(1),
        fingerprint: raft_types::Digest([2; 32]),
        content: Some("file".into()),
        settings: None,
    };
    execute(site, ChangeSecrets::ReportFile(Box::new(report)).command()).await;
}

async fn configure(site: &Site, documents: Vec<BucketDocument>, lock: Option<BucketLock>) {
    let command = ConfigureBucket {
        bucket: BucketTarget::Existing(BUCKET),
        documents,
        lock,
    };
    execute(site, Command::ConfigureBucket(Box::new(command))).await;
}

async fn put_documents(site: &Site, text: &str) {
    for &kind in DocumentKind::ALL {
        let text = text.to_owned();
        if let Some(kind) = kind.in_bucket_documents() {
            configure(site, vec![BucketDocument { kind, text }], None).await;
        } else {
            let put = PutDocument {
                bucket: BUCKET,
                kind,
                text,
                seen: None,
            };
            execute(site, Command::PutDocument(Box::new(put))).await;
        }
    }
}

async fn versioned_site() -> Site {
    let site = Site::new(Options::default()).await;
    site.old.set_versioning(api_s3::port::Versioning::Enabled).await;
    site
}

#[tokio::test]
async fn rebuild_recovers_the_declared_tables_and_documents() {
    let site = versioned_site().await;
    site.put("a", 1).await;
    site.put("a", 2).await;
    let upload = site.old.create_upload("b", None).await;
    let body = TestBody::of(&bytes(3, LENGTH));
    site.old.part("b", &upload, 1, body).await.unwrap();
    let key = KeyName::new("k").unwrap();
    site.old.keys.create_named(&key, None).await.unwrap();
    site.old.put_under(&key, "c", &bytes(4, LENGTH)).await;
    put_documents(&site, "text").await;

    let world = site.rebuild().await;
    for &table in Table::ALL {
        if table.on_rebuild() == OnRebuild::Recovered {
            assert!(first_row(&world.metadata.local(), table).is_some(), "{table:?}");
        }
    }
    let warning = lost_without_backup();
    for &kind in DocumentKind::ALL {
        let is_lost = documents::text(&world.metadata.local(), BUCKET, kind)
            .unwrap()
            .is_none();
        assert_eq!(is_lost, kind.on_rebuild() == OnRebuild::BackupOnly, "{kind:?}");
        assert_eq!(is_lost, warning.contains(kind.description()), "{kind:?}");
    }
    assert!(
        warning.contains("snapshots") && !warning.contains("named keys"),
        "{warning}"
    );
    world.shutdown().await;
}

#[tokio::test]
async fn restore_treats_each_document_as_declared_and_names_it() {
    // An empty text is no document.
    for (earlier, later) in [("earlier", "later"), ("earlier", ""), ("", "later")] {
        let mut site = versioned_site().await;
        put_documents(&site, earlier).await;
        site.back_up().await;
        put_documents(&site, later).await;

        let (draft, report) = site.restore();
        for &kind in DocumentKind::ALL {
            let expected = match kind.on_restore() {
                DocumentOnRestore::RolledBack => earlier,
                DocumentOnRestore::LaterKept => later,
                DocumentOnRestore::Dropped => "",
            };
            let text = documents::text(&draft.view(), BUCKET, kind).unwrap();
            assert_eq!(text.unwrap_or_default(), expected, "{kind:?}");
            let dropped = queries::dropped_documents(&draft.view(), BUCKET).unwrap();
            let is_dropped = kind.on_restore() == DocumentOnRestore::Dropped;
            assert_eq!(dropped.may_include(kind), is_dropped, "{kind:?}");
            let what = format!("{} of bucket", kind.description());
            let is_taken_back = report.taken_back.iter().any(|line| line.contains(&what));
            assert_eq!(is_taken_back, expected != later, "{kind:?}: {report:?}");
            let is_revoked = report.revoked.iter().any(|line| line.contains(&what));
            assert_eq!(is_revoked, expected != earlier, "{kind:?}: {report:?}");
        }
        site.old.shutdown().await;
    }
}

#[tokio::test]
async fn restore_names_the_protection_that_it_takes_back() {
    let mut site = Site::new(Options::default()).await;
    let set_window = |is_protected| {
        let window = Window {
            millis: 3_600_000,
            is_protected,
        };
        Command::history(BUCKET, HistoryChange::SetWindow(window))
    };
    execute(&site, set_window(false)).await;
    site.put("deleted", 1).await;
    site.put("kept", 2).await;
    site.back_up().await;

    site.old.delete("deleted").await.unwrap();
    site.put("later", 3).await;
    site.old.set_versioning(api_s3::port::Versioning::Enabled).await;
    configure(&site, Vec::new(), Some(BucketLock::default())).await;
    execute(&site, set_window(true)).await;
    let snapshot = CreateSnapshot {
        name: "monday".parse().unwrap(),
        at: None,
        expires: None,
        is_scheduled: false,
    };
    execute(
        &site,
        Command::history(BUCKET, HistoryChange::CreateSnapshot(snapshot)),
    )
    .await;
    let pause = ControlJob {
        job: "collect".to_owned(),
        change: JobChange::Pause("incident".to_owned()),
    };
    execute(&site, Command::ControlJob(pause)).await;
    let key = KeyName::new("k").unwrap();
    site.old.keys.create_named(&key, None).await.unwrap();

    let (_, report) = site.restore();
    let lines = report.taken_back.join("\n");
    for expected in [
        "(objects: 1)",
        "(versions: 1, locked: 0)",
        "the addition of versioning of bucket",
        "the addition of Object Lock of bucket",
        "from 1h unprotected to 1h protected",
        "the addition of snapshot monday",
        "job collect from not paused to paused",
        "the addition of named key k",
    ] {
        assert!(lines.contains(expected), "{expected}:\n{lines}");
    }
    site.old.shutdown().await;
}

#[tokio::test]
async fn restore_of_the_last_state_only_resets_and_warns_by_kind() {
    let mut site = versioned_site().await;
    put_documents(&site, "text").await;
    begin_replacement(&site).await;
    accept_settings_file(&site).await;
    site.back_up().await;

    let (draft, report) = site.restore();
    assert!(
        report.taken_back.is_empty() && report.revoked.is_empty(),
        "{report:?}"
    );
    for kind in ["Object Lock", "snapshots", "public access block"] {
        assert!(report.warnings.iter().any(|line| line.contains(kind)), "{kind}");
    }
    assert!(
        raft_machine::secrets::last_settings_file(&draft.view())
            .unwrap()
            .is_some()
    );
    for &table in Table::ALL {
        if table.on_restore() == OnRestore::Reset {
            let earlier = first_row(&site.old.metadata.local(), table);
            assert_ne!(first_row(&draft.view(), table), earlier, "{table:?}");
        }
    }
    site.old.shutdown().await;
}

#[tokio::test]
async fn restore_keeps_revocations_and_drops_the_replacement() {
    let mut site = versioned_site().await;
    begin_replacement(&site).await;
    site.back_up().await;
    let ids = vec![Credential::Admin("ann").id()];
    execute(&site, ChangeSecrets::Revoke(Revoke { ids }).command()).await;

    let (draft, _) = site.restore();
    assert!(secrets::is_revoked(&draft.view(), Credential::Admin("ann")).unwrap());
    assert_eq!(secrets::replacement(&draft.view()).unwrap(), None);
    site.old.shutdown().await;
}

#[tokio::test]
async fn carried_policy_raises_the_level_that_its_syntax_needs() {
    for (id, level) in [("Id", 7), ("ID", 8)] {
        let mut site = Site::new(Options::default()).await;
        site.put("a", 1).await;
        site.level = Some(FeatureLevel(7));
        let mut site = Site::of(site.rebuild().await, Options::default());
        accept(&site.old).await;
        site.back_up().await;
        let statement = r#"{"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "*"}"#;
        let policy = BucketDocument {
            kind: BucketDocumentKind::Policy,
            text: format!(r#"{{"{id}": "name", "Statement": {statement}}}"#),
        };
        configure(&site, vec![policy], None).await;

        let (draft, _) = site.restore();
        let identity = queries::identity(&draft.view()).unwrap().unwrap();
        assert_eq!(identity.feature_level, FeatureLevel(level));
        site.old.shutdown().await;
    }
}
