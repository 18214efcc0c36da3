//! Restores over another branch of history, which has not read the restored state.

use api_s3::documents::{Policy, PublicAccessBlock, acl_document, canned_acl};
use node_storage::testing::{Options, World};
use raft_machine::apply::{RecoveryStep, Revocation};
use raft_machine::{pair, queries, replication};
use raft_types::commands::{BucketTarget, ConfigureBucket, SetBucketOwner};
use raft_types::named_key::KeyName;
use raft_types::pair::{PairChange, PairState};
use raft_types::records::{AccessKeyRecord, BucketDocument, BucketDocumentKind, DocumentKind, UserRecord};
use raft_types::replication::ReplicationChange;
use raft_types::{BucketId, Command, PrincipalName};
use serde_json::json;

use super::Site;
use super::replication::{demote, execute, put_documents, set_pair};
use super::revocations::put_user;
use crate::rebuild::draft::Draft;
use crate::revocations::{AccessReport, documents};

const BUCKET: BucketId = BucketId(1);

/// The running cluster is our branch. Theirs has restored its first backup.
struct Branches {
    ours: Site,
    /// Has the folder for the second restore.
    spare: Site,
}

impl Branches {
    async fn new() -> Self {
        let mut ours = Box::pin(Site::new(Options::default())).await;
        ours.old.set_versioning(api_s3::port::Versioning::Enabled).await;
        ours.back_up().await;
        let spare = Box::pin(Site::new(Options::default())).await;
        Self { ours, spare }
    }

    /// Begins their branch, which has read our present state.
    fn fork(&self) -> Draft {
        self.ours.restore().0
    }

    /// Restores our present state over their branch.
    async fn restore_over(&mut self, theirs: &Draft) -> (Draft, AccessReport) {
        self.ours.back_up().await;
        self.spare.backup = self.ours.backup.take();
        self.spare.restore_over(theirs.view())
    }

    async fn shutdown(self) {
        Box::pin(self.ours.old.shutdown()).await;
        Box::pin(self.spare.old.shutdown()).await;
    }
}

fn change(draft: &mut Draft, row: Revocation) {
    draft.apply(RecoveryStep::Revoke(Box::new(row)), "a row").unwrap();
}

fn advises(report: &AccessReport, command: &str) -> bool {
    report.warnings.iter().any(|warning| warning.contains(command))
}

async fn set_owner(world: &World, owner: &str) {
    let set = SetBucketOwner::new(BUCKET, owner.parse().unwrap());
    execute(world, Command::SetBucketOwner(set)).await;
}

#[tokio::test]
async fn an_owner_stays_only_if_the_changes_are_ordered() {
    for (has_read_ours, their_owner, expected) in [
        (true, Some("bob"), "bob"),
        (false, None, "ann"),
        (false, Some("bob"), "/nobody"),
    ] {
        let mut branches = Branches::new().await;
        let early = (!has_read_ours).then(|| branches.fork());
        set_owner(&branches.ours.old, "ann").await;
        put_documents(&branches.ours.old, "rule").await;
        let first = branches.ours.backup.take();
        branches.ours.back_up().await;
        branches.spare.backup = std::mem::replace(&mut branches.ours.backup, first);
        let mut theirs = early.unwrap_or_else(|| branches.fork());
        if let Some(owner) = their_owner {
            let mut record = queries::bucket(&theirs.view(), BUCKET).unwrap().unwrap();
            record.owner = owner.parse().unwrap();
            change(&mut theirs, Revocation::Documents(BUCKET, record, Vec::new()));
        }

        let (draft, report) = branches.spare.restore_over(theirs.view());
        let record = queries::bucket(&draft.view(), BUCKET).unwrap().unwrap();
        assert_eq!(record.owner.as_str(), expected, "{report:?}");
        let kind = DocumentKind::Notification;
        let rule = documents::text(&draft.view(), BUCKET, kind).unwrap();
        assert_eq!(rule.is_some(), expected == "ann", "{report:?}");
        branches.shutdown().await;
    }
}

#[tokio::test]
async fn differing_replication_roles_accept_no_writes() {
    let mut branches = Branches::new().await;
    demote(&branches.ours).await;
    let theirs = branches.fork();
    execute(
        &branches.ours.old,
        Command::replication(BUCKET, ReplicationChange::Promote),
    )
    .await;

    let (draft, report) = branches.restore_over(&theirs).await;
    let site = replication::site(&draft.view(), BUCKET).unwrap().unwrap();
    assert!(site.is_standby() && site.user.is_none(), "{report:?}");
    assert!(advises(&report, "buckets replication promote"), "{report:?}");
    branches.shutdown().await;
}

#[tokio::test]
async fn differing_site_pairs_keep_no_replaced_key_or_role() {
    for (ours, expected) in [
        (Some((PairState::Primary, "new")), Some((PairState::Primary, 0))),
        (Some((PairState::Standby, "old")), Some((PairState::Fenced, 1))),
        (None, None),
    ] {
        let mut branches = Branches::new().await;
        set_pair(&branches.ours.old, Some((PairState::Primary, "old"))).await;
        let theirs = branches.fork();
        set_pair(&branches.ours.old, ours).await;

        let (draft, report) = branches.restore_over(&theirs).await;
        let kept = pair::get(&draft.view()).unwrap();
        assert_eq!(
            kept.map(|pair| (pair.state, pair.keys.len())),
            expected,
            "{report:?}"
        );
        branches.shutdown().await;
    }
}

#[tokio::test]
async fn undoing_a_restore_keeps_a_role_that_it_could_not_carry() {
    let mut ours = Box::pin(Site::new(Options::default())).await;
    ours.back_up().await;
    demote(&ours).await;
    let spare = Box::pin(Site::new(Options::default())).await;
    let mut branches = Branches { ours, spare };
    let theirs = branches.fork();
    assert!(!replication::is_standby(&theirs.view(), BUCKET).unwrap());

    let (draft, report) = branches.restore_over(&theirs).await;
    let site = replication::site(&draft.view(), BUCKET).unwrap().unwrap();
    assert!(site.is_standby() && site.user.is_some(), "{report:?}");
    branches.shutdown().await;
}

#[tokio::test]
async fn a_fenced_pair_covers_the_buckets_of_either_branch() {
    let mut branches = Branches::new().await;
    set_pair(&branches.ours.old, Some((PairState::Primary, "key"))).await;
    execute(&branches.ours.old, PairChange::Cover(BUCKET).command()).await;
    set_pair(&branches.ours.old, Some((PairState::Standby, "key"))).await;
    let theirs = branches.fork();
    execute(&branches.ours.old, PairChange::Uncover(BUCKET).command()).await;
    set_pair(&branches.ours.old, None).await;

    let (draft, report) = branches.restore_over(&theirs).await;
    assert!(advises(&report, "site promote --force"), "{report:?}");
    let covering = pair::covering(&draft.view(), BUCKET).unwrap();
    assert_eq!(
        covering.map(|pair| pair.state),
        Some(PairState::Fenced),
        "{report:?}"
    );
    branches.shutdown().await;
}

#[tokio::test]
async fn a_dropped_pair_leaves_no_covered_bucket() {
    let mut branches = Branches::new().await;
    let mut theirs = branches.fork();
    change(&mut theirs, Revocation::Pair(None));
    set_pair(&branches.ours.old, Some((PairState::Primary, "key"))).await;
    execute(&branches.ours.old, PairChange::Cover(BUCKET).command()).await;

    let (draft, report) = branches.restore_over(&theirs).await;
    assert_eq!(pair::get(&draft.view()).unwrap(), None);
    let site = replication::site(&draft.view(), BUCKET).unwrap().unwrap();
    assert!(!site.is_covered(), "{report:?}");
    branches.shutdown().await;
}

#[tokio::test]
async fn a_key_with_differing_limits_is_dropped() {
    let name = PrincipalName::new("app").unwrap();
    let key = |id: &str, scope: &str| AccessKeyRecord {
        id: id.to_owned(),
        scopes: vec![scope.to_owned()],
        ..AccessKeyRecord::default()
    };
    let user = |scope: &str, revision: u64| UserRecord {
        revision,
        keys: vec![key("SAME", "photos"), key("LIMITED", scope)],
        ..UserRecord::default()
    };
    let mut branches = Branches::new().await;
    let mut theirs = branches.fork();
    let revision = theirs.view().applied_index();
    change(
        &mut theirs,
        Revocation::User(name.clone(), user("photos", revision)),
    );
    put_user(&branches.ours.old, &name, Some(user("photos/ann/", 0))).await;

    let (draft, report) = branches.restore_over(&theirs).await;
    let kept = queries::user(&draft.view(), &name).unwrap().unwrap();
    assert_eq!(kept.keys, [key("SAME", "photos")]);
    assert!(
        report.revoked.contains("access key LIMITED of user app"),
        "{report:?}"
    );
    branches.shutdown().await;
}

/// The document that remains if each branch has stored its own.
async fn merged_document(kind: BucketDocumentKind, ours: String, theirs: String) -> Option<String> {
    let mut branches = Branches::new().await;
    let mut later = branches.fork();
    let mut record = queries::bucket(&later.view(), BUCKET).unwrap().unwrap();
    record.documents_revision = later.view().applied_index();
    let stored = vec![BucketDocument { kind, text: theirs }];
    change(&mut later, Revocation::Documents(BUCKET, record, stored));
    let configure = ConfigureBucket {
        bucket: BucketTarget::Existing(BUCKET),
        documents: vec![BucketDocument { kind, text: ours }],
        lock: None,
    };
    execute(&branches.ours.old, Command::ConfigureBucket(Box::new(configure))).await;

    let (draft, _) = branches.restore_over(&later).await;
    let text = documents::text(&draft.view(), BUCKET, kind.into()).unwrap();
    branches.shutdown().await;
    text
}

#[tokio::test]
async fn bucket_policies_keep_common_allows_and_every_deny() {
    let rule = |effect: &str, user: &str| json!({"Effect": effect, "Principal": {"AWS": user}, "Action": "s3:GetObject", "Resource": "*"});
    let policy = |allowed: &str, denied: &str| {
        json!({"Statement": [rule("Allow", "app"), rule("Allow", allowed), rule("Deny", denied)]}).to_string()
    };
    let text = Box::pin(merged_document(
        BucketDocumentKind::Policy,
        policy("ann", "eve"),
        policy("bob", "joe"),
    ))
    .await;
    assert_eq!(
        Policy::json_statements(&text.unwrap()),
        [rule("Allow", "app"), rule("Deny", "eve"), rule("Deny", "joe")]
    );
}

#[tokio::test]
async fn public_access_blocks_keep_every_flag() {
    let block = |is_ours: bool| PublicAccessBlock {
        block_public_acls: is_ours,
        ignore_public_acls: !is_ours,
        block_public_policy: is_ours,
        restrict_public_buckets: !is_ours,
    };
    let ours = block(true).document() + PublicAccessBlock::BY_ADMIN;
    let text = Box::pin(merged_document(
        BucketDocumentKind::PublicAccessBlock,
        ours,
        block(false).document(),
    ))
    .await;
    assert_eq!(
        text,
        Some(PublicAccessBlock::ALL.document() + PublicAccessBlock::BY_ADMIN)
    );
}

#[tokio::test]
async fn differing_bucket_acls_become_private() {
    let [ours, theirs] =
        ["public-read", "authenticated-read"].map(|name| acl_document("tester", &canned_acl(name).unwrap()));
    assert_eq!(
        Box::pin(merged_document(BucketDocumentKind::Acl, ours, theirs)).await,
        None
    );
}

#[tokio::test]
async fn undoing_a_restore_reports_no_change_that_nobody_made() {
    let mut branches = Branches::new().await;
    branches.ours.put("after-the-backup", 1).await;
    let key = KeyName::new("k").unwrap();
    branches.ours.old.keys.create_named(&key, None).await.unwrap();
    let theirs = branches.fork();

    let (_, report) = branches.restore_over(&theirs).await;
    assert!(report.taken_back.is_empty(), "{report:?}");
    let lines = report.differences.join("\n");
    for expected in [
        "keys that are current again",
        "named key k: was absent, now version 1",
    ] {
        assert!(lines.contains(expected), "{expected}:\n{lines}");
    }
    branches.shutdown().await;
}
