//! Groups, named policies and the rows of their users.

use raft_types::commands::PutUser;
use raft_types::keys::Table;
use raft_types::records::UserRecord;
use raft_types::teams::EntityKind::{Group, Policy, User};
use raft_types::teams::{EntityKind, EntityRecord, MAX_ENTITY_BYTES, NamedText, PutEntity};
use raft_types::{Command, Envelope, FeatureLevel, Rejection};

use super::fixture::Machine;
use crate::{Effect, queries, teams};

fn put(machine: &Machine, kind: EntityKind, entity: Option<EntityRecord>) -> Command {
    Command::PutEntity(Box::new(PutEntity {
        kind,
        name: "a".to_owned(),
        table_revision: teams::revision(&machine.tables).unwrap(),
        entity,
    }))
}

fn create(machine: &Machine, kind: EntityKind) -> Command {
    put(machine, kind, Some(EntityRecord::default()))
}

fn put_user(machine: &mut Machine, user: Option<UserRecord>) {
    let name = "a".parse().unwrap();
    let revision = queries::user(&machine.tables, &name)
        .unwrap()
        .map_or(0, |user| user.revision);
    machine.done(Command::PutUser(Box::new(PutUser { name, revision, user })));
}

fn kinds(machine: &Machine) -> Vec<EntityKind> {
    teams::all(&machine.tables)
        .unwrap()
        .keys()
        .map(|key| key.kind)
        .collect()
}

#[test]
fn level_7_writes_no_entity_and_no_revision() {
    let mut machine = Machine::ready_at(FeatureLevel(7));
    machine.rejection(create(&machine, Group));
    put_user(&mut machine, Some(UserRecord::default()));
    put_user(&mut machine, None);
    assert_eq!(teams::revision(&machine.tables).unwrap(), 0);
}

#[test]
fn change_emits_the_effect_of_its_table() {
    let mut machine = Machine::ready();
    let command = create(&machine, Policy);
    let seq = machine.session.next;
    let envelope = Envelope::numbered(machine.session.id, seq, seq, command);
    let effects = machine.apply(&envelope).unwrap().effects;
    assert!(effects.contains(&Effect::Changed(Table::Entities)), "{effects:?}");
}

#[test]
fn change_of_any_entity_rejects_a_stale_command() {
    let mut machine = Machine::ready_at(FeatureLevel(8));
    machine.done(create(&machine, Policy));
    let stale = create(&machine, Group);
    machine.done(put(&machine, Policy, None));
    assert_eq!(machine.rejection(stale), Rejection::Changed);
    assert!(kinds(&machine).is_empty());
}

#[test]
fn change_makes_nodes_reload_permissions() {
    let mut machine = Machine::ready_at(FeatureLevel(8));
    machine.done(create(&machine, Group));
    let revision = teams::all(&machine.tables).unwrap()[&Group.key("a")].revision;
    assert_ne!(revision, 0);
    assert_eq!(
        queries::revision(&machine.tables, Table::Principals).unwrap(),
        revision
    );
}

#[test]
fn row_of_a_user_never_outlives_it() {
    let mut machine = Machine::ready_at(FeatureLevel(8));
    put_user(&mut machine, Some(UserRecord::default()));
    machine.done(create(&machine, User));
    machine.done(create(&machine, Group));
    put_user(&mut machine, Some(UserRecord::default()));
    assert_eq!(kinds(&machine), [User, Group]);
    put_user(&mut machine, None);
    assert_eq!(kinds(&machine), [Group]);
    assert_eq!(machine.rejection(create(&machine, User)), Rejection::Changed);
}

#[test]
fn oversized_entity_is_rejected() {
    let mut machine = Machine::ready_at(FeatureLevel(8));
    let entity = EntityRecord {
        description: "x".repeat(MAX_ENTITY_BYTES),
        ..EntityRecord::default()
    };
    assert_eq!(
        machine.rejection(put(&machine, Group, Some(entity))),
        Rejection::RecordTooLarge
    );
}

#[test]
fn user_reaches_inline_policies_and_default_versions() {
    let entity = |names: [&str; 2]| {
        let document = |name: &str| NamedText {
            name: name.to_owned(),
            text: String::new(),
            created: raft_types::MillisUtc(0),
        };
        EntityRecord {
            documents: names.map(document).to_vec(),
            ..EntityRecord::default()
        }
    };
    let mut user = entity(["u1", "u2"]);
    user.groups = vec!["a".to_owned(), "missing".to_owned()];
    let mut group = entity(["g1", "g2"]);
    group.attached = vec!["a".to_owned()];
    let mut policy = entity(["v1", "v2"]);
    policy.default_version = "v1".to_owned();
    let entities = teams::Entities::from([
        (User.key("a"), user),
        (Group.key("a"), group),
        (Group.key("other"), entity(["o1", "o2"])),
        (Policy.key("a"), policy),
    ]);
    let reached = teams::reachable(&entities, vec![User.key("a")]);
    let documents = reached.into_values().flat_map(EntityRecord::active_documents);
    let names: Vec<_> = documents.map(|document| document.name.as_str()).collect();
    assert_eq!(names, ["u1", "u2", "g1", "g2", "v1"]);
}
