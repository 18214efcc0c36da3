//! Revocations outlast restores, fail-overs and resolves.

use raft_machine::teams;
use raft_types::teams::NamedText;

use super::*;

#[tokio::test]
async fn a_restored_primary_undoes_no_revocation() {
    for keeps_primary in [false, true] {
        let (a, b) = Box::pin(sites("", "")).await;
        a.edit("app", |user| user.disabled = true).await;
        a.done(set_policy(a.photos(), "")).await;
        a.add_admin("later", "later-key").await;
        assert!(a.sync().await.is_empty());
        a.roll_back("user/app", a.user_change("app", |user| user.disabled = false))
            .await;
        a.roll_back("bucket/photos", set_policy(a.photos(), PUBLIC)).await;
        let name = PrincipalName::new("later").unwrap();
        let later = queries::user(&a.world.metadata.local(), &name).unwrap().unwrap();
        a.roll_back("user/later", store::put_user(&name, later.revision, None))
            .await;
        assert!(a.accepts("app-key") && a.is_public());

        assert_eq!(a.sync().await, ["user/later"]);
        assert!(!a.accepts("app-key") && !b.accepts("app-key"));
        assert!(!a.is_public() && !b.is_public() && b.accepts("later-key"));

        let (winner, loser) = if keeps_primary { (&a, &b) } else { (&b, &a) };
        winner.resolve(keeps_primary).await.unwrap_err();
        loser.resolve(keeps_primary).await.unwrap();
        assert!(a.sync().await.is_empty());
        assert_eq!(
            [a.accepts("later-key"), b.accepts("later-key")],
            [!keeps_primary; 2]
        );
        shut_down([a, b]).await;
    }
}

#[tokio::test]
async fn a_returning_site_learns_revocations_but_no_local_user() {
    let (a, b) = Box::pin(sites(ANN, "")).await;
    b.join(&a, PairState::Primary).await;
    a.join(&b, PairState::Fenced).await;
    b.edit("ann", |user| user.keys = vec![b.key("ann-new")]).await;
    b.edit("app", |user| user.keys = vec![b.key("app-new")]).await;
    a.sync().await;
    assert!(!a.accepts("ann-key") && !a.accepts("app-key"));

    a.join(&b, PairState::Standby).await;
    assert!(b.sync().await.is_empty());
    assert!(a.accepts("ann-new") && a.accepts("app-new") && !a.accepts("root-key"));
    assert_eq!(a.policy().role("app-new"), None);

    a.edit("app", |user| user.disabled = true).await;
    assert_eq!(b.sync().await, ["user/app"]);
    assert!(!a.accepts("app-new"));
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_fenced_site_refuses_disabled_keys_and_users() {
    let (a, b) = Box::pin(sites("", "")).await;
    a.add_admin("app", "spare-key").await;
    assert!(a.sync().await.is_empty());
    b.join(&a, PairState::Primary).await;
    a.join(&b, PairState::Fenced).await;
    b.edit("app", |user| user.keys[0].disabled = true).await;
    a.sync().await;
    assert!(!a.accepts("app-key") && a.accepts("spare-key"));
    b.edit("app", |user| user.disabled = true).await;
    a.sync().await;
    assert!(!a.accepts("spare-key"));

    b.edit("app", |user| user.disabled = false).await;
    a.sync().await;
    assert!(!a.accepts("spare-key"));
    a.join(&b, PairState::Standby).await;
    assert!(b.sync().await.is_empty());
    assert!(!a.accepts("app-key") && a.accepts("spare-key"));
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_resolve_keeps_the_revocations_of_both_sites() {
    for keeps_primary in [false, true] {
        let (a, b) = Box::pin(sites("", "")).await;
        for name in ["disabled", "deleted", "narrowed"] {
            a.add_admin(name, name).await;
        }
        for id in ["paused", "dropped", "paused-there"] {
            a.add_admin("app", id).await;
        }
        assert!(a.sync().await.is_empty());
        let (winner, loser) = if keeps_primary { (&a, &b) } else { (&b, &a) };
        let user = |name: &str| {
            let name = PrincipalName::new(name).unwrap();
            queries::user(&loser.world.metadata.local(), &name)
                .unwrap()
                .unwrap()
        };

        loser.edit("disabled", |user| user.disabled = true).await;
        loser.edit("narrowed", |user| user.buckets.clear()).await;
        let deleted = PrincipalName::new("deleted").unwrap();
        loser
            .done(store::put_user(&deleted, user("deleted").revision, None))
            .await;
        // Sealing a secret again revokes its sessions.
        let resealed = loser.key("app-key");
        let edited = loser.edit("app", |user| {
            user.keys[0] = resealed.clone();
            user.keys[1].disabled = true;
            user.keys.remove(2);
        });
        edited.await;
        winner.edit("app", |user| user.keys[3].disabled = true).await;
        winner.add_admin("deleted", "added").await;
        for name in ["disabled", "narrowed"] {
            winner.edit(name, |user| user.quota_bytes = 7).await;
        }

        // The winner has yet to learn of the deleted keys.
        let refusal = loser.resolve(keeps_primary).await.unwrap_err();
        assert!(refusal.to_string().contains("revoked"), "{refusal}");
        winner.sync().await;
        loser.resolve(keeps_primary).await.unwrap();
        assert!(a.sync().await.is_empty());
        for node in [&a, &b] {
            for id in [
                "disabled",
                "deleted",
                "added",
                "paused",
                "dropped",
                "paused-there",
            ] {
                assert!(!node.accepts(id), "{id}, {keeps_primary}");
            }
            assert!(node.accepts("app-key") && node.accepts("narrowed"));
            assert!(!node.policy().grants("narrowed", "photos"));
        }
        assert_eq!(user("narrowed").quota_bytes, 7);
        assert_eq!(user("app").keys[0].secret, resealed.secret);
        shut_down([a, b]).await;
    }
}

#[tokio::test]
async fn an_unsettled_user_holds_up_no_unrelated_group() {
    let (a, b) = Box::pin(sites("", "")).await;
    let key = EntityKind::Group.key("team");
    let added = a.service.edit_entity(&key, |_| Ok(Some(EntityRecord::default())));
    Box::pin(added).await.unwrap();
    a.add_admin("app", "dropped").await;
    assert!(a.sync().await.is_empty());
    Box::pin(a.service.edit_entity(&key, |_| Ok(None))).await.unwrap();
    b.edit("app", |user| user.keys.truncate(1)).await;

    let refusal = b.resolve(true).await.unwrap_err().to_string();
    assert!(refusal.contains("user/app:"), "{refusal}");
    assert!(b.entry("group/team").await.is_none());
    shut_down([a, b]).await;
}

fn with_statement(kind: EntityKind, effect: &str) -> EntityRecord {
    let statement =
        serde_json::json!({"Effect": effect, "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"});
    let version = if kind == EntityKind::Policy { "v1" } else { "" };
    EntityRecord {
        documents: vec![NamedText {
            name: "v1".to_owned(),
            text: serde_json::json!({"Version": "2012-10-17", "Statement": [statement]}).to_string(),
            created: MillisUtc(0),
        }],
        default_version: version.to_owned(),
        ..EntityRecord::default()
    }
}

impl Node {
    async fn set_entity(&self, kind: EntityKind, name: &str, entity: Option<EntityRecord>) {
        let key = kind.key(name);
        Box::pin(self.service.edit_entity(&key, |_| Ok(entity.clone())))
            .await
            .unwrap();
    }

    async fn has_deny(&self, user: &str) -> bool {
        let state = self.service.entities().await.unwrap();
        teams::reachable(&state.all, vec![EntityKind::User.key(user)])
            .into_values()
            .flat_map(EntityRecord::active_documents)
            .any(|document| document.text.contains("Deny"))
    }

    async fn role_text(&self) -> String {
        let Some(Entry::Role(text)) = self.entry("role/staff").await else {
            panic!("no role");
        };
        text
    }

    async fn remove_visitors_from_role(&self) {
        let pair = self.pair();
        let site = Site {
            service: &self.service,
            pair: &pair,
        };
        let new = Entry::Role(self.role_text().await.replace(r#","visitors""#, ""));
        let (catalog, mut item) = site.read("role/staff").await.unwrap();
        Box::pin(site.prepare(&catalog, &mut item, Some(&new)))
            .await
            .unwrap();
    }
}

#[tokio::test]
async fn a_resolve_widens_no_group_policy_or_role() {
    let yaml = format!("{ISSUER}{ROLE}").replace("[staff]", "[staff, visitors]");
    // `app` is shared. `root` is the standby's own, and so is never disputed.
    for (kind, member, effect, is_refused) in [
        (EntityKind::Group, "app", "Deny", false),
        (EntityKind::Policy, "app", "Deny", false),
        (EntityKind::Group, "root", "Deny", true),
        (EntityKind::Policy, "root", "Deny", true),
        (EntityKind::Group, "root", "Allow", false),
    ] {
        let name = format!("{}/team", kind.name());
        println!("{name}, {member}, {effect}");
        let (a, b) = Box::pin(sites(&yaml, ISSUER)).await;
        a.set_entity(kind, "team", Some(with_statement(kind, "Allow")))
            .await;
        assert!(a.sync().await.is_empty());
        a.set_entity(kind, "team", None).await;
        b.set_entity(kind, "team", Some(with_statement(kind, effect)))
            .await;
        let mut links = EntityRecord::default();
        if kind == EntityKind::Group {
            links.groups.push("team".to_owned());
        } else {
            links.attached.push("team".to_owned());
        }
        b.set_entity(EntityKind::User, member, Some(links)).await;
        Box::pin(b.remove_visitors_from_role()).await;

        let mut result = b.resolve(true).await;
        assert_eq!(b.has_deny(member).await, effect == "Deny");
        assert_eq!(a.has_deny("app").await, member == "app");
        if is_refused {
            let refusal = result.unwrap_err().to_string();
            assert!(
                refusal.contains(&format!("{name}: user/root would lose")),
                "{refusal}"
            );
            b.set_entity(EntityKind::User, member, Some(EntityRecord::default()))
                .await;
            result = b.resolve(true).await;
        }
        result.unwrap();
        assert!(b.entry(&name).await.is_none());
        for node in [&a, &b] {
            let role = node.role_text().await;
            assert!(role.contains(r#""disabled":true"#), "{role}");
        }
        shut_down([a, b]).await;
    }
}

#[tokio::test]
async fn exposure_reaches_the_other_site() {
    for is_at_primary in [true, false] {
        let (a, b) = Box::pin(sites(ANN, "")).await;
        let (here, there) = if is_at_primary { (&a, &b) } else { (&b, &a) };
        let mark = here.service.mark_of(b"secret-of-app-key");
        here.service
            .mark_secrets(vec![(String::new(), mark)])
            .await
            .unwrap();
        assert!(a.sync().await.is_empty());

        assert!(there.service.is_exposed("secret-of-app-key"));
        assert!(there.accepts("app-key"));
        let listed = there.service.exposed_secrets().unwrap();
        assert_eq!(listed.len(), 1);
        assert_eq!(listed[0].name, "access key app-key of app");
        shut_down([a, b]).await;
    }
}
