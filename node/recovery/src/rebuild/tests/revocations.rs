//! Revocations stay in force, whatever the clocks have said.

use node_storage::testing::{Options, World};
use raft_machine::apply::RecoveryStep;
use raft_machine::{named_keys, queries, teams};
use raft_types::commands::PutUser;
use raft_types::named_key::{KeyName, NamedKeyState};
use raft_types::records::{AccessKeyRecord, UserRecord};
use raft_types::teams::{EntityKind, EntityRecord, PutEntity};
use raft_types::{Command, MillisUtc, Outcome, PrincipalName};

use super::Site;
use crate::rebuild::named_keys::carry_concurrent;

/// The year 2100.
const FAST_CLOCK: MillisUtc = MillisUtc(4_102_444_800_000);

pub(super) async fn put_user(world: &World, name: &PrincipalName, user: Option<UserRecord>) {
    let present = queries::user(&world.metadata.local(), name).unwrap();
    let put = PutUser {
        name: name.clone(),
        revision: present.map_or(0, |present| present.revision),
        user,
    };
    let outcome = world.metadata.execute(Command::PutUser(Box::new(put))).await;
    assert_eq!(outcome, Ok(Outcome::Done));
}

#[tokio::test]
async fn keys_and_users_from_a_fast_clock_stay_deleted() {
    let name = PrincipalName::new("app").unwrap();
    let without_key = UserRecord {
        created: FAST_CLOCK,
        ..UserRecord::default()
    };
    let mut with_key = without_key.clone();
    with_key.keys.push(AccessKeyRecord {
        id: "LEAKED".to_owned(),
        created: FAST_CLOCK,
        ..AccessKeyRecord::default()
    });
    for later in [Some(without_key), None] {
        let is_deleted = later.is_none();
        let mut site = Site::new(Options::default()).await;
        put_user(&site.old, &name, Some(with_key.clone())).await;
        site.back_up().await;
        put_user(&site.old, &name, later).await;

        let (draft, report) = site.restore();
        let user = queries::user(&draft.view(), &name).unwrap().unwrap();
        assert!(user.keys.is_empty(), "{report:?}");
        assert_eq!(user.disabled, is_deleted);
        assert!(
            report.revoked.contains("access key LEAKED of user app"),
            "{report:?}"
        );
        site.old.shutdown().await;
    }
}

#[tokio::test]
async fn named_key_stays_disabled_on_a_branch_with_a_fast_clock() {
    let mut site = Site::new(Options::default()).await;
    let name = KeyName::new("k").unwrap();
    site.old.keys.create_named(&name, None).await.unwrap();
    site.back_up().await;
    let (mut draft, _) = site.restore();
    let mut ours = named_keys::get(&draft.view(), &name).unwrap().unwrap();
    ours.changed = FAST_CLOCK;
    draft
        .apply(
            RecoveryStep::NamedKey(name.clone(), Box::new(ours)),
            "a named key",
        )
        .unwrap();
    site.old.keys.enable_named(&name, false).await.unwrap();

    let theirs = named_keys::all(&site.old.metadata.local()).unwrap();
    carry_concurrent(&mut draft, theirs).unwrap();
    let key = named_keys::get(&draft.view(), &name).unwrap().unwrap();
    assert_eq!(key.state, NamedKeyState::Disabled);
    site.old.shutdown().await;
}

async fn put_entity(world: &World, kind: EntityKind, entity: Option<EntityRecord>) {
    let put = PutEntity {
        kind,
        name: "staff".to_owned(),
        table_revision: teams::revision(&world.metadata.local()).unwrap(),
        entity,
    };
    let outcome = world.metadata.execute(Command::PutEntity(Box::new(put))).await;
    assert_eq!(outcome, Ok(Outcome::Done));
}

#[tokio::test]
async fn groups_and_policies_from_a_fast_clock_stay_deleted() {
    for kind in [EntityKind::Group, EntityKind::Policy] {
        let mut site = Site::new(Options::default()).await;
        let entity = EntityRecord {
            created: FAST_CLOCK,
            ..EntityRecord::default()
        };
        put_entity(&site.old, kind, Some(entity.clone())).await;
        site.back_up().await;
        let first = site.backup.take();
        put_entity(&site.old, kind, Some(entity)).await;
        site.back_up().await;
        let second = std::mem::replace(&mut site.backup, first);
        put_entity(&site.old, kind, None).await;
        let (restored, report) = site.restore();
        assert!(teams::all(&restored.view()).unwrap().is_empty(), "{report:?}");

        let mut other = Site::new(Options::default()).await;
        other.backup = second;
        let (draft, report) = other.restore_over(restored.view());
        assert!(teams::all(&draft.view()).unwrap().is_empty(), "{report:?}");
        site.old.shutdown().await;
        other.old.shutdown().await;
    }
}
