//! Both sites load the same configuration file, one after the other.

use api_admin::proto::DeleteAccessKeyRequest;
use api_admin::proto::users_server::Users;
use node_common::findings::Code;
use node_config::{FileSource, SavedCluster};

use super::*;
use crate::Administrator;

/// A file with the admin `ann` and these users. The bucket `data` has the keys in `credentials`.
fn file_with(users: &str, credentials: &str) -> String {
    let ann = "{name: ann, access_key: ann-key, secret_key: secret-of-ann-key, allowed_buckets: ['*']}";
    format!("users: [{users}{ann}]\nbuckets: [{{name: data, credentials: [{credentials}]}}]\n")
}

fn user(name: &str, id: &str, secret: u8, rights: &str) -> String {
    format!("{{name: {name}, access_key: {id}, secret_key: secret-of-number-{secret}, {rights}}}, ")
}

const READS_DATA: &str = "allowed_buckets: [data]";

/// A file whose user `shop` has this key.
fn shop(id: &str, secret: u8) -> String {
    file_with(&user("shop", id, secret, READS_DATA), "")
}

impl Node {
    /// The next version of this node's file. A partial one has `cluster.settings_file`.
    fn next_file(&self, yaml: &str, is_partial: bool) -> Box<ClusterSettings> {
        let mut settings = settings_of(yaml);
        if is_partial {
            let last = Arc::clone(&self.service.config.lock().cluster.file);
            let file_keys = Some(last.cluster_keys.clone());
            let held_users = last.held_users.get().unwrap_or(&last.saved.held_users).clone();
            settings.file = Arc::new(FileSource {
                cluster_keys: settings.file.cluster_keys.clone(),
                settings_file: Some("settings".into()),
                saved: SavedCluster {
                    file_keys,
                    held_users,
                    ..SavedCluster::default()
                },
                ..FileSource::default()
            });
        }
        settings
    }

    async fn reload(&self, yaml: &str, is_partial: bool) {
        let settings = self.next_file(yaml, is_partial);
        Box::pin(self.service.agreement.reach(&settings)).await.unwrap();
        self.service.config.lock().cluster = *settings;
    }

    async fn start(&self, yaml: &str, is_partial: bool) {
        let settings = self.next_file(yaml, is_partial);
        let agreed = Box::pin(self.service.agreement.reach_at_start(&settings)).await;
        agreed.unwrap();
        self.service.config.lock().cluster = *settings;
    }

    /// The keys in which the settings differ from this file.
    fn drift(&self, yaml: &str) -> Vec<String> {
        let (_, present) = self.service.agreement.present().unwrap();
        let changes = present.changes_to(&settings_of(yaml)).unwrap();
        changes.into_iter().map(|change| change.key).collect()
    }

    /// The number of the secret that works with this id.
    fn secret(&self, id: &str) -> Option<u8> {
        let credential = self.policy().credential(id)?;
        let number = credential.secret.expose().strip_prefix("secret-of-number-");
        Some(number.unwrap().parse().unwrap())
    }

    fn managed(&self, name: &str) -> Option<UserRecord> {
        queries::user(&self.world.metadata.local(), &name.parse().unwrap()).unwrap()
    }

    /// Stores a managed copy of `shop`, as the other site's entry once did.
    async fn add_copy(&self, id: &str, secret: u8) {
        let secret = format!("secret-of-number-{secret}");
        let cipher = &self.service.agreement.secret;
        let sealed = cipher.seal(Purpose::UserSecrets, id.as_bytes(), secret.as_bytes());
        let key = AccessKeyRecord {
            secret: sealed.unwrap().into(),
            ..self.key(id)
        };
        self.edit("shop", |user| user.keys = vec![key]).await;
    }

    async fn pair_problems(&self) -> String {
        let (_, health) = Box::pin(self.service.assess()).await;
        let mut findings = health.assessment.unwrap().findings;
        findings.retain(|found| found.code == Code::SitePairUnhealthy.name());
        findings.into_iter().map(|found| found.what).collect()
    }

    fn administrator(&self) -> Administrator {
        let mut service = admin_service(&self.world);
        service.agreement = Arc::clone(&self.service.agreement);
        let admin = Administrator::default();
        admin.open(service);
        admin
    }
}

fn request<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.extensions_mut().insert(AdminCaller::local(None));
    request
}

async fn switch(primary: &Arc<Node>, standby: &Arc<Node>) {
    primary.join(standby, PairState::Standby).await;
    standby.join(primary, PairState::Primary).await;
}

/// A version of the file, and the only keys that work with it.
struct Change {
    what: &'static str,
    file: String,
    keys: &'static [(&'static str, u8)],
}

const IDS: [&str; 5] = ["one", "two", "three", "four", "five"];

fn changes() -> Vec<Change> {
    let rights = |rights| file_with(&user("shop", "one", 1, rights), "");
    let till = user("till", "three", 4, READS_DATA);
    let key = |id| format!("{{access_key_id: {id}, secret_access_key: secret-of-number-5}}");
    let change = |what, file, keys| Change { what, file, keys };
    vec![
        change("other buckets", rights("allowed_buckets: [logs]"), &[("one", 1)]),
        change("all buckets", rights("allowed_buckets: ['*']"), &[("one", 1)]),
        change(
            "limits",
            rights("allowed_buckets: ['*'], create_buckets: false, actions: [write, read]"),
            &[("one", 1)],
        ),
        change("the first rights", shop("one", 1), &[("one", 1)]),
        change("a new secret", shop("one", 2), &[("one", 2)]),
        change("a new key", shop("two", 2), &[("two", 2)]),
        change("its new secret", shop("two", 3), &[("two", 3)]),
        change("a removal and an addition", file_with(&till, ""), &[("three", 4)]),
        change(
            "a bucket's key",
            file_with(&till, &key("four")),
            &[("three", 4), ("four", 5)],
        ),
        change(
            "its rotation",
            file_with(&till, &key("five")),
            &[("three", 4), ("five", 5)],
        ),
        change("no users", file_with("", ""), &[]),
    ]
}

#[derive(Clone, Copy, Debug)]
struct Rollout {
    is_primary_first: bool,
    /// Whether the sites switch while their files differ.
    switches: bool,
    is_partial: bool,
}

async fn roll_out(rollout: Rollout) {
    let mut previous = shop("one", 1);
    let (mut primary, mut standby) = Box::pin(sites(&previous, &previous)).await;
    for Change { what, file, keys } in changes() {
        let case = format!("{what}, {rollout:?}");
        let mut order = [Arc::clone(&primary), Arc::clone(&standby)];
        if !rollout.is_primary_first {
            order.reverse();
        }
        let [first, second] = order;
        first.start(&file, rollout.is_partial).await;
        primary.sync().await;
        if rollout.switches {
            switch(&primary, &standby).await;
            std::mem::swap(&mut primary, &mut standby);
        }
        second.start(&previous, rollout.is_partial).await;
        primary.sync().await;
        second.start(&file, rollout.is_partial).await;
        assert!(primary.sync().await.is_empty(), "{case}");
        assert!(standby.sync().await.is_empty(), "{case}");

        for node in [first, second] {
            node.start(&file, rollout.is_partial).await;
            assert_eq!(node.drift(&file), [""; 0], "{case}");
            let working = Vec::from_iter(IDS.into_iter().filter_map(|id| Some((id, node.secret(id)?))));
            assert_eq!(working, keys, "{case}");
            for name in ["shop", "till"].into_iter().chain(IDS) {
                assert!(node.managed(name).is_none(), "{name} is managed: {case}");
            }
        }
        previous = file;
    }
    shut_down([primary, standby]).await;
}

#[tokio::test]
async fn slow_each_change_works_in_either_order() {
    for is_partial in [false, true] {
        for is_primary_first in [true, false] {
            for switches in [false, true] {
                let rollout = Rollout {
                    is_primary_first,
                    switches,
                    is_partial,
                };
                Box::pin(roll_out(rollout)).await;
            }
        }
    }
}

/// A step of a scenario. A file is a list of users, each with its name, key id and secret.
#[derive(Clone, Copy)]
enum Step {
    LoadA(&'static [(&'static str, &'static str, u8)]),
    LoadB(&'static [(&'static str, &'static str, u8)]),
    /// Like `LoadB`, but without a restart.
    ReloadB(&'static [(&'static str, &'static str, u8)]),
    /// The primary sends its changes.
    Push,
    Switch,
    /// Makes `shop` the owner of a bucket at A.
    Own,
    /// The only keys that work at B.
    Works(&'static [(&'static str, u8)]),
    /// The keys in which B's settings differ from its file.
    Drift(&'static [&'static str]),
}

/// Runs the steps with whole and with partial files. Both sites start with the users `shop` and `till`.
async fn play(steps: &[Step]) {
    let file_of = |users: &[(&str, &str, u8)]| {
        let users = users
            .iter()
            .map(|&(name, id, secret)| user(name, id, secret, READS_DATA));
        file_with(&String::from_iter(users), "")
    };
    for is_partial in [false, true] {
        let mut file = file_of(&[SHOP, TILL]);
        let (a, b) = Box::pin(sites(&file, &file)).await;
        let mut roles = [&a, &b];
        for (index, step) in steps.iter().enumerate() {
            let case = format!("step {index}, partial: {is_partial}");
            match *step {
                Step::LoadA(users) => a.start(&file_of(users), is_partial).await,
                Step::LoadB(users) => {
                    file = file_of(users);
                    b.start(&file, is_partial).await;
                    let is_merged = b.service.config.lock().cluster.file.held_users.get().is_some();
                    assert!(!is_partial || is_merged || b.drift(&file).is_empty(), "{case}");
                }
                Step::ReloadB(users) => {
                    file = file_of(users);
                    b.reload(&file, is_partial).await;
                }
                Step::Push => drop(roles[0].sync().await),
                Step::Switch => {
                    switch(roles[0], roles[1]).await;
                    roles.reverse();
                }
                Step::Own => {
                    let set = SetBucketOwner::new(a.photos(), "shop".parse().unwrap());
                    a.done(Command::SetBucketOwner(set)).await;
                }
                Step::Works(keys) => {
                    let working = Vec::from_iter(IDS.into_iter().filter_map(|id| Some((id, b.secret(id)?))));
                    assert_eq!(working, keys, "{case}");
                }
                Step::Drift(keys) => assert_eq!(b.drift(&file), keys, "{case}"),
            }
        }
        assert!(b.accepts("app-key"));
        shut_down([a, b]).await;
    }
}

const SHOP: (&str, &str, u8) = ("shop", "one", 1);
const TILL: (&str, &str, u8) = ("till", "two", 1);

#[tokio::test]
async fn a_promoted_site_rotates_a_user_that_its_file_lacked() {
    use Step::{Drift, LoadA, LoadB, Push, Switch, Works};
    Box::pin(play(&[
        LoadA(&[SHOP, ("new", "three", 1)]),
        Push,
        Switch,
        LoadB(&[SHOP, ("new", "three", 2)]),
        Works(&[("one", 1), ("three", 2)]),
        Drift(&[]),
        LoadB(&[SHOP]),
        Works(&[("one", 1)]),
    ]))
    .await;
}

#[tokio::test]
async fn a_user_leaves_with_the_only_file_that_had_it() {
    use Step::{LoadA, Push, Switch, Works};
    Box::pin(play(&[
        LoadA(&[SHOP, TILL, ("new", "three", 1)]),
        Push,
        Switch,
        Push,
        Works(&[("one", 1), ("two", 1), ("three", 1)]),
        LoadA(&[SHOP, TILL]),
        Push,
        Works(&[("one", 1), ("two", 1)]),
    ]))
    .await;
}

#[tokio::test]
async fn a_promoted_site_skips_a_version_only_with_a_whole_file() {
    for (is_partial, secret) in [(false, 3), (true, 2)] {
        let (a, b) = Box::pin(sites(&shop("one", 1), &shop("one", 1))).await;
        a.load(&shop("one", 2)).await;
        assert!(a.sync().await.is_empty());
        switch(&a, &b).await;
        b.start(&shop("one", 3), is_partial).await;
        assert_eq!(b.secret("one"), Some(secret));
        assert_eq!(b.drift(&shop("one", 3)).is_empty(), !is_partial);
        shut_down([a, b]).await;
    }
}

#[tokio::test]
async fn a_lagging_node_of_the_primary_revives_no_secret() {
    for [second, third] in [["one", "one"], ["two", "three"]] {
        let (a, b) = Box::pin(sites(&shop("one", 1), &shop("one", 1))).await;
        for file in [shop(second, 2), shop(third, 3)] {
            a.load(&file).await;
            assert!(a.sync().await.is_empty());
        }
        a.service.config.lock().cluster = *settings_of(&shop("one", 1));
        a.reload(&shop(second, 2), true).await;
        assert!(a.sync().await.is_empty());
        assert_eq!([a.secret(third), b.secret(third)], [Some(3); 2]);
        shut_down([a, b]).await;
    }
}

#[tokio::test]
async fn a_revoked_key_replaces_no_newer_one() {
    use Step::{LoadA, Push, ReloadB, Switch, Works};
    Box::pin(play(&[
        LoadA(&[("shop", "three", 2), TILL]),
        Push,
        LoadA(&[("shop", "four", 3), TILL]),
        Push,
        Switch,
        ReloadB(&[("shop", "three", 2)]),
        Works(&[("four", 3)]),
    ]))
    .await;
}

#[tokio::test]
async fn a_namesake_with_another_key_id_deletes_no_user() {
    use Step::{LoadA, LoadB, Push, ReloadB, Switch, Works};
    Box::pin(play(&[
        LoadA(&[SHOP, ("new", "three", 1)]),
        Push,
        LoadB(&[SHOP, ("new", "four", 2)]),
        Switch,
        ReloadB(&[SHOP, ("new", "four", 2)]),
        Works(&[("one", 1), ("three", 1)]),
        ReloadB(&[SHOP, ("other", "five", 2)]),
        Works(&[("one", 1), ("three", 1), ("five", 2)]),
    ]))
    .await;
}

#[tokio::test]
async fn a_stale_edit_removes_a_managed_copy() {
    let (a, b) = Box::pin(sites(&file_with("", ""), &file_with("", ""))).await;
    a.load(&shop("one", 1)).await;
    assert!(a.sync().await.is_empty());
    b.start(&shop("one", 2), true).await;
    assert!(b.managed("shop").is_some());
    let edit = b
        .service
        .agreement
        .edit(|all| all["buckets"] = serde_json::Value::Null);
    Box::pin(edit).await.unwrap();
    b.reload(&file_with("", "").replace("name: data", "name: logs"), true)
        .await;
    assert_eq!(b.secret("one"), None);
    shut_down([a, b]).await;
}

#[tokio::test]
async fn an_invalid_old_file_revives_no_secret() {
    let (a, b) = Box::pin(sites(&shop("one", 1), &shop("one", 1))).await;
    a.load(&shop("one", 3)).await;
    assert!(a.sync().await.is_empty());
    let mut cluster_keys = settings_of(&shop("one", 1)).file.cluster_keys.clone();
    cluster_keys["oidc"] = 1.into();
    b.service.config.lock().cluster.file = Arc::new(FileSource {
        cluster_keys,
        ..FileSource::default()
    });
    b.reload(&shop("one", 2), true).await;
    assert_eq!(b.secret("one"), Some(3));
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_reused_name_blocks_no_removal() {
    use Step::{Drift, LoadA, LoadB, Own, Push, Works};
    Box::pin(play(&[
        Own,
        LoadA(&[TILL]),
        Push,
        LoadB(&[TILL]),
        LoadB(&[("shop", "three", 2)]),
        Works(&[]),
        Drift(&["users[shop]"]),
    ]))
    .await;
}

#[tokio::test]
async fn a_kept_key_id_blocks_no_removal() {
    use Step::{LoadA, LoadB, Push, Works};
    Box::pin(play(&[
        LoadA(&[("shop", "three", 2), TILL]),
        Push,
        LoadB(&[("shop", "four", 3), ("legacy", "three", 2)]),
        Works(&[("three", 2)]),
    ]))
    .await;
}

#[tokio::test]
async fn held_back_entries_apply_with_a_reload_after_a_promotion() {
    use Step::{Drift, LoadA, LoadB, Push, ReloadB, Switch, Works};
    const FILE: Step = LoadB(&[("shop", "one", 3), ("new", "three", 2)]);
    Box::pin(play(&[
        LoadA(&[("shop", "one", 2), ("new", "three", 1)]),
        Push,
        FILE,
        FILE,
        Works(&[("one", 2), ("three", 1)]),
        Switch,
        FILE,
        Works(&[("one", 2), ("three", 1)]),
        // A start keeps them held back while it applies other changes.
        LoadB(&[("shop", "one", 3), ("new", "three", 2), ("more", "four", 1)]),
        Works(&[("one", 2), ("three", 1), ("four", 1)]),
        ReloadB(&[("shop", "one", 3), ("new", "three", 2)]),
        Works(&[("one", 3), ("three", 2)]),
        Drift(&[]),
    ]))
    .await;
}

#[tokio::test]
async fn a_superseded_entry_is_not_retried() {
    use Step::{LoadA, LoadB, Push, ReloadB, Switch, Works};
    const FILE: Step = LoadB(&[("shop", "one", 3)]);
    Box::pin(play(&[
        LoadA(&[("shop", "one", 2)]),
        Push,
        FILE,
        LoadA(&[("shop", "one", 4)]),
        Push,
        Switch,
        ReloadB(&[("shop", "one", 3), ("new", "three", 1)]),
        Works(&[("one", 4), ("three", 1)]),
    ]))
    .await;
}

#[tokio::test]
async fn removing_a_held_back_entry_removes_its_user() {
    use Step::{LoadA, LoadB, Push, Works};
    Box::pin(play(&[
        LoadA(&[SHOP, ("new", "three", 1)]),
        Push,
        LoadB(&[SHOP, ("new", "three", 2)]),
        LoadB(&[SHOP]),
        Works(&[("one", 1)]),
    ]))
    .await;
}

#[tokio::test]
async fn an_entry_takes_no_key_id_of_a_managed_user() {
    use Step::{Drift, LoadB, Works};
    Box::pin(play(&[
        LoadB(&[SHOP, ("new", "app-key", 1)]),
        Works(&[("one", 1)]),
        Drift(&["users[new]"]),
    ]))
    .await;
}

#[tokio::test]
async fn a_stale_edit_still_removes_users() {
    let both = user("shop", "one", 1, READS_DATA) + &user("till", "two", 1, READS_DATA);
    let file = file_with(&both, "");
    let (a, b) = Box::pin(sites(&file, &file)).await;
    // An admin has deleted the bucket's entry, which the edit changes.
    let edit = a
        .service
        .agreement
        .edit(|all| all["buckets"] = serde_json::Value::Null);
    Box::pin(edit).await.unwrap();
    a.start(&shop("one", 2).replace("name: data", "name: logs"), true)
        .await;
    assert_eq!([a.secret("one"), a.secret("two")], [Some(1), None]);
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_late_file_revives_no_secret_at_the_standby() {
    let (a, b) = Box::pin(sites(&shop("one", 1), &shop("one", 1))).await;
    for secret in [2, 3] {
        a.load(&shop("one", secret)).await;
        assert!(a.sync().await.is_empty());
    }
    b.load(&shop("one", 2)).await;
    assert_eq!(b.secret("one"), Some(3));
    b.load(&shop("one", 3)).await;
    assert!(a.sync().await.is_empty() && b.drift(&shop("one", 3)).is_empty());
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_clashing_entry_is_ignored_until_the_primary_has_it() {
    let (a, b) = Box::pin(sites(&file_with("", ""), &file_with("", ""))).await;
    a.load(&shop("one", 1)).await;
    assert!(a.sync().await.is_empty());
    let users = user("shop", "one", 2, READS_DATA) + &user("till", "two", 3, READS_DATA);
    let file = file_with(&users, "");
    b.start(&file, false).await;
    assert_eq!([b.secret("one"), b.secret("two")], [Some(1), Some(3)]);
    assert_eq!(b.drift(&file), ["users[shop]"]);

    a.load(&file).await;
    assert!(a.sync().await.is_empty());
    assert_eq!(b.secret("one"), Some(2));
    assert!(b.drift(&file).is_empty() && b.managed("shop").is_none());
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_file_takes_over_no_other_user() {
    let (a, b) = Box::pin(sites(&file_with("", ""), &file_with("", ""))).await;
    let file = file_with(&user("root", "one", 1, READS_DATA), "");
    b.start(&file, false).await;
    assert!(b.accepts("root-key") && b.secret("one").is_none());
    assert_eq!(b.drift(&file), ["users[root]"]);

    // A user that owns a bucket cannot return with another key.
    a.load(&shop("two", 2)).await;
    let set = SetBucketOwner::new(a.photos(), "shop".parse().unwrap());
    a.done(Command::SetBucketOwner(set)).await;
    a.load(&file_with("", "")).await;
    a.start(&shop("three", 3), false).await;
    assert_eq!(a.secret("three"), None);
    assert_eq!(a.drift(&shop("three", 3)), ["users[shop]"]);
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_stale_copy_is_disabled_and_listed() {
    let (a, b) = Box::pin(sites(&shop("one", 2), &shop("one", 2))).await;
    let set = SetBucketOwner::new(a.photos(), "shop".parse().unwrap());
    a.done(Command::SetBucketOwner(set)).await;
    assert!(a.sync().await.is_empty());
    b.add_copy("one", 2).await;
    assert!(b.sync().await.is_empty());
    assert!(b.managed("shop").is_none());

    b.add_copy("one", 1).await;
    assert!(b.sync().await.is_empty());
    assert!(b.managed("shop").unwrap().keys[0].disabled);
    assert!(b.pair_problems().await.contains("access-keys delete one"));
    let delete = request(DeleteAccessKeyRequest { id: "one".to_owned() });
    b.administrator().delete_access_key(delete).await.unwrap();
    assert!(b.sync().await.is_empty() && a.sync().await.is_empty());
    assert_eq!([a.secret("one"), b.secret("one")], [Some(2); 2]);
    assert!(b.managed("shop").is_none() && b.pair_problems().await.is_empty());
    let bucket = queries::bucket(&b.world.metadata.local(), b.photos()).unwrap();
    assert_eq!(bucket.unwrap().owner.as_str(), "shop");

    // The upgrade and the removal of the user can come with the same start.
    b.add_copy("one", 1).await;
    b.start(&file_with("", ""), false).await;
    assert_eq!(b.secret("one"), None);
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_revoked_key_in_the_file_is_shown_as_revoked() {
    let (a, b) = Box::pin(sites(&shop("one", 1), &shop("one", 1))).await;
    a.load(&shop("two", 2)).await;
    assert!(a.sync().await.is_empty() && a.pair_problems().await.is_empty());
    a.load(&shop("one", 1)).await;
    assert!(a.sync().await.is_empty());
    assert_eq!(a.secret("one"), None);

    let users = a.service.all_users().await.unwrap();
    let listed = users.iter().find(|user| user.name == "shop").unwrap();
    assert_eq!(listed.keys[0].status, "revoked");
    assert!(a.pair_problems().await.contains("access key one of user shop"));
    shut_down([a, b]).await;
}
