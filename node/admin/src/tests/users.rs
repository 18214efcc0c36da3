//! The `Users` service, and the access that follows from its changes.

use std::sync::Arc;
use std::time::Duration;

use api_admin::AdminCaller;
use api_admin::proto::users_server::Users;
use api_admin::proto::{
    BucketNames, CreateAccessKeyRequest, DeleteAccessKeyRequest, DeleteUserRequest, ListUsersRequest,
    NewAccessKey, RotateAccessKeyRequest, UpdateAccessKeyRequest, User, UserChange,
};
use api_s3::port::{Caller, SessionError};
use node_cluster::settings::agreement::Agreement;
use node_common::findings::Code::{AccessKeyExpiring, AccessKeyUnreadable};
use node_crypto::ClusterSecret;
use node_storage::objects::{Access, AccessPolicy, CreateBuckets, ReadGranted, SessionRequest};
use node_storage::testing::{Options, World};
use raft_types::MillisUtc;
use raft_types::records::{Action, AdminRole};
use tonic::{Code, Request};

use super::findings::finds;
use super::{admin_service, file};
use crate::Administrator;
use crate::base::roles;

const SETTINGS: &str = "
backends: [{name: memory-1, type: memory}]
users: [{name: ann, access_key: ann-key, secret_key: secret-of-ann, allowed_buckets: ['*']}]
";
/// The managed user. The world's requests are made under this name.
const USER: &str = "tester";

struct Fixture {
    world: World,
    admin: Administrator,
    access: Access,
}

impl Fixture {
    /// A node with the configured user `ann` and the managed user, who has no key yet.
    async fn new() -> Self {
        let world = Box::pin(World::empty(Options::default())).await;
        let service = admin_service(&world);
        let agreement: Arc<Agreement> = Arc::clone(&service.agreement);
        Box::pin(agreement.reach(&file(SETTINGS))).await.unwrap();
        let granted = agreement.read(&world.metadata.local()).unwrap();
        let access = Access::new(agreement, granted);
        let admin = Administrator::default();
        admin.open(service);
        let user = UserChange {
            role: Some("operator".to_owned()),
            buckets: Some(BucketNames {
                names: vec!["photos".to_owned()],
            }),
            ..named(USER)
        };
        admin.create_user(request(user)).await.unwrap();
        Self { world, admin, access }
    }

    /// The policy that the next S3 request gets.
    async fn policy(&self) -> Arc<dyn AccessPolicy> {
        self.access.as_of(&self.world.view().await).await.unwrap()
    }

    async fn accepts(&self, key: &NewAccessKey) -> bool {
        let credential = self.policy().await.credential(&key.access_key_id);
        credential.is_some_and(|found| found.secret.expose() == key.secret_access_key)
    }

    async fn caller(&self, key: &NewAccessKey) -> Caller {
        Caller::verified(self.policy().await.credential(&key.access_key_id).unwrap())
    }

    async fn users(&self) -> Vec<User> {
        let page = self.admin.list_users(request(ListUsersRequest::default())).await;
        page.unwrap().into_inner().users
    }

    async fn create_key(&self, limits: CreateAccessKeyRequest) -> NewAccessKey {
        let created = self.admin.create_access_key(request(limits)).await;
        created.unwrap().into_inner()
    }

    async fn rotate(&self, key: &NewAccessKey, grace_ms: u64) -> NewAccessKey {
        let id = key.access_key_id.clone();
        let rotation = request(RotateAccessKeyRequest { id, grace_ms });
        self.admin.rotate_access_key(rotation).await.unwrap().into_inner()
    }

    async fn delete_user(&self, name: &str) -> Result<(), Code> {
        let name = name.to_owned();
        let deleted = self.admin.delete_user(request(DeleteUserRequest { name })).await;
        deleted.map(drop).map_err(|status| status.code())
    }
}

pub(super) fn request<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.extensions_mut().insert(AdminCaller::local(None));
    request
}

fn named(name: &str) -> UserChange {
    UserChange {
        name: name.to_owned(),
        ..UserChange::default()
    }
}

fn unlimited() -> CreateAccessKeyRequest {
    CreateAccessKeyRequest {
        user: USER.to_owned(),
        ..CreateAccessKeyRequest::default()
    }
}

#[tokio::test]
async fn key_follows_its_users_rights() {
    let node = Fixture::new().await;
    let key = node.create_key(unlimited()).await;
    let id = key.access_key_id.as_str();
    assert!(node.accepts(&key).await);
    assert_eq!(node.policy().await.create_buckets(id), CreateBuckets::Denied);

    let change = UserChange {
        create_buckets: Some(true),
        quota_bytes: Some(500),
        ..named(USER)
    };
    node.admin.update_user(request(change)).await.unwrap();
    let policy = node.policy().await;
    assert_eq!(policy.create_buckets(id), CreateBuckets::Allowed);
    assert_eq!(policy.quota(USER), Some(500));
    assert_eq!(policy.role(id), Some(AdminRole::Operator));
    assert!(policy.grants(id, "photos"));
    assert!(!policy.grants(id, "music"));
    node.world.finish().await;
}

#[tokio::test]
async fn disabled_and_deleted_keys_are_rejected() {
    let node = Fixture::new().await;
    let key = node.create_key(unlimited()).await;
    for (user_disabled, key_disabled, status) in [
        (true, false, "user disabled"),
        (false, true, "disabled"),
        (false, false, "active"),
    ] {
        let of_user = UserChange {
            disabled: Some(user_disabled),
            ..named(USER)
        };
        node.admin.update_user(request(of_user)).await.unwrap();
        let of_key = UpdateAccessKeyRequest {
            id: key.access_key_id.clone(),
            disabled: key_disabled,
        };
        let updated = node.admin.update_access_key(request(of_key)).await.unwrap();
        assert_eq!(updated.into_inner().status, status);
        assert_eq!(node.accepts(&key).await, status == "active", "{status}");
    }
    let other = node.create_key(unlimited()).await;
    let id = key.access_key_id.clone();
    let deletion = request(DeleteAccessKeyRequest { id });
    node.admin.delete_access_key(deletion).await.unwrap();
    assert!(!node.accepts(&key).await);
    assert!(node.accepts(&other).await);
    node.world.finish().await;
}

#[tokio::test]
async fn enabling_revives_no_session() {
    let node = Fixture::new().await;
    let key = node.create_key(unlimited()).await;
    let terms = SessionRequest {
        name: "job",
        lifetime: Duration::from_secs(3600),
        policy: None,
    };
    for (disables_user, disables_key) in [(false, false), (true, false), (false, true)] {
        let before = node.policy().await;
        let caller = Caller::verified(before.credential(&key.access_key_id).unwrap());
        let session = before.assume_key(&caller, &terms).unwrap();
        for disabled in [true, false] {
            let of_user = UserChange {
                disabled: Some(disabled && disables_user),
                ..named(USER)
            };
            node.admin.update_user(request(of_user)).await.unwrap();
            let of_key = UpdateAccessKeyRequest {
                id: key.access_key_id.clone(),
                disabled: disabled && disables_key,
            };
            node.admin.update_access_key(request(of_key)).await.unwrap();
            let after = node.policy().await;
            let opened = after.open_session(&session.credential.access_key, session.token.expose());
            let expected = (disables_user || disables_key).then_some(SessionError::Revoked);
            assert_eq!(opened.err(), expected);
        }
        assert!(node.accepts(&key).await);
    }
    node.world.finish().await;
}

#[tokio::test]
async fn rotation_keeps_the_limits() {
    let node = Fixture::new().await;
    let limits = CreateAccessKeyRequest {
        actions: vec!["read".to_owned()],
        scopes: vec!["photos/open/".to_owned()],
        ..unlimited()
    };
    let first = node.create_key(limits).await;
    let second = node.rotate(&first, 0).await;
    let third = node.rotate(&second, 3_600_000).await;
    assert!(!node.accepts(&first).await);
    assert!(node.accepts(&second).await);
    assert!(node.accepts(&third).await);
    let users = node.users().await;
    let expires: Vec<_> = users[1].keys.iter().map(|key| key.expires_ms.is_some()).collect();
    assert_eq!(expires, [true, false]);

    let policy = node.policy().await;
    let id = third.access_key_id.as_str();
    assert!(policy.is_in_scope(id, "photos", Some((Action::Read, "open/a"))));
    assert!(!policy.is_in_scope(id, "photos", Some((Action::Write, "open/a"))));
    assert!(!policy.is_in_scope(id, "photos", Some((Action::Read, "closed"))));
    assert_eq!(policy.role(id), None);
    node.world.finish().await;
}

#[tokio::test]
async fn owner_is_deleted_only_after_its_buckets() {
    let node = Fixture::new().await;
    let key = node.create_key(unlimited()).await;
    node.world.create_bucket().await;
    assert_eq!(node.delete_user(USER).await, Err(Code::FailedPrecondition));
    assert!(node.accepts(&key).await);
    node.world.delete_bucket().await.unwrap();
    assert_eq!(node.delete_user(USER).await, Ok(()));
    assert!(!node.accepts(&key).await);
    assert_eq!(node.delete_user(USER).await, Err(Code::NotFound));
    node.world.finish().await;
}

#[tokio::test]
async fn refused_changes_leave_the_users() {
    let node = Fixture::new().await;
    let before = node.users().await;
    let listed: Vec<_> = before
        .iter()
        .map(|user| (user.name.as_str(), user.file_managed))
        .collect();
    assert_eq!(listed, [("ann", true), (USER, false)]);
    for (name, code) in [
        (USER, Code::FailedPrecondition),
        ("ann", Code::FailedPrecondition),
        ("two words", Code::InvalidArgument),
    ] {
        let refused = node.admin.create_user(request(named(name))).await.unwrap_err();
        assert_eq!(refused.code(), code, "{name}");
    }
    let unknown_role = UserChange {
        role: Some("root".to_owned()),
        ..named(USER)
    };
    let refused = node.admin.update_user(request(unknown_role)).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    assert_eq!(node.delete_user("ann").await, Err(Code::FailedPrecondition));
    assert_eq!(node.users().await, before);
    node.world.finish().await;
}

#[tokio::test]
async fn user_manages_only_its_own_keys() {
    let node = Fixture::new().await;
    let service = node.admin.service().unwrap();
    node.admin.create_user(request(named("bob"))).await.unwrap();
    let of_bob = CreateAccessKeyRequest {
        user: "bob".to_owned(),
        ..unlimited()
    };
    let foreign = node.create_key(of_bob.clone()).await;
    let first = node.create_key(unlimited()).await;
    let caller = node.caller(&first).await;
    for kept in [&foreign, &first] {
        assert!(
            service
                .delete_own_key(&caller, &kept.access_key_id)
                .await
                .is_err()
        );
        assert!(node.accepts(kept).await);
    }

    let second = service.create_own_key(&caller, of_bob).await.unwrap();
    let successor = node.caller(&second).await;
    assert_eq!(&**successor.user(), USER);
    service
        .delete_own_key(&successor, &first.access_key_id)
        .await
        .unwrap();
    assert!(!node.accepts(&first).await);
    assert!(service.create_own_key(&caller, unlimited()).await.is_err());
}

#[tokio::test]
async fn limited_key_creates_no_keys() {
    let node = Fixture::new().await;
    let service = node.admin.service().unwrap();
    let expiring = node.create_key(unlimited()).await;
    node.rotate(&expiring, 3_600_000).await;
    let reading = CreateAccessKeyRequest {
        actions: vec!["read".to_owned()],
        ..unlimited()
    };
    let reading = node.create_key(reading).await;
    let scoped = CreateAccessKeyRequest {
        scopes: vec!["photos".to_owned()],
        ..unlimited()
    };
    let scoped = node.create_key(scoped).await;
    for (key, used_bytes) in [(expiring, Some(0)), (reading, Some(0)), (scoped, None)] {
        let caller = node.caller(&key).await;
        assert!(service.create_own_key(&caller, unlimited()).await.is_err());
        let account = service.account(&caller).await.unwrap();
        assert_eq!(account.user.keys.len(), 1);
        assert_eq!(account.used_bytes, used_bytes);
    }
}

#[tokio::test]
async fn reenabled_admin_key_cannot_outlive_the_login() {
    let fixture = Box::pin(Fixture::new()).await;
    let end = jiff::Timestamp::now().as_millisecond().unsigned_abs() + 3_600_000;
    let login = roles::of_key("ann", AdminRole::Admin, Some(MillisUtc(end)));
    let until = |time: u64| CreateAccessKeyRequest {
        expires_ms: Some(time),
        ..unlimited()
    };
    // A key with limits does not have its user's admin role.
    let read_only = CreateAccessKeyRequest {
        actions: vec!["read".to_owned()],
        ..unlimited()
    };
    for (limits, refusal) in [
        (unlimited(), Some(Code::FailedPrecondition)),
        (until(end + 1), Some(Code::FailedPrecondition)),
        (until(end), None),
        (read_only, None),
    ] {
        let key = fixture.create_key(limits.clone()).await;
        let set_disabled = |disabled: bool| {
            let id = key.access_key_id.clone();
            let mut update = Request::new(UpdateAccessKeyRequest { id, disabled });
            update.extensions_mut().insert(login.clone());
            update
        };
        fixture.admin.update_access_key(set_disabled(true)).await.unwrap();
        let enabled = fixture.admin.update_access_key(set_disabled(false)).await;
        assert_eq!(enabled.err().map(|status| status.code()), refusal, "{limits:?}");
        assert_eq!(fixture.accepts(&key).await, refusal.is_none(), "{limits:?}");
    }
}

#[tokio::test]
async fn exposed_key_manages_no_keys() {
    let node = Fixture::new().await;
    let service = node.admin.service().unwrap();
    let key = node.create_key(unlimited()).await;
    let other = node.create_key(unlimited()).await;
    let secret = &service.agreement.secret;
    let mark = secret.mac(
        node_crypto::Purpose::Fingerprints,
        key.secret_access_key.as_bytes(),
    );
    let id = raft_types::secrets::Credential::Secret(raft_types::Digest(mark)).id();
    service.keys.revoke(&[id]).await.unwrap();

    let exposed = node.caller(&key).await;
    let parameters = std::collections::BTreeMap::new();
    let call = api_s3::s3::sts::IamService::call(&node.admin, &exposed, "ListUsers", &parameters);
    let refusal = call.await.unwrap_err();
    assert_eq!(refusal.code, "AccessDenied");
    assert!(refusal.message.contains("lost machine"), "{}", refusal.message);
    assert!(service.create_own_key(&exposed, unlimited()).await.is_err());
    assert!(
        service
            .delete_own_key(&exposed, &other.access_key_id)
            .await
            .is_err()
    );
    let owner = node.caller(&other).await;
    service.delete_own_key(&owner, &key.access_key_id).await.unwrap();
}

#[tokio::test]
async fn expiring_key_is_reported_until_its_user_is_deleted() {
    const DAY_MS: u64 = 86_400_000;
    let fixture = Fixture::new().await;
    let world = &fixture.world;
    let service = admin_service(world);
    let end = world.metadata.agreed_now().0 + 90 * DAY_MS;
    fixture
        .create_key(CreateAccessKeyRequest {
            expires_ms: Some(end),
            ..unlimited()
        })
        .await;
    let is_reported_at = |now_ms: u64| {
        finds(world, &service, AccessKeyExpiring, move |facts| {
            facts.now_ms = now_ms;
        })
    };
    assert!(!is_reported_at(end - 15 * DAY_MS).await);
    assert!(is_reported_at(end - DAY_MS).await);
    fixture.delete_user(USER).await.unwrap();
    assert!(!is_reported_at(end - DAY_MS).await);
    fixture.world.shutdown().await;
}

#[tokio::test]
async fn key_of_another_secret_is_reported_until_its_user_is_deleted() {
    let fixture = Fixture::new().await;
    let world = &fixture.world;
    fixture.create_key(unlimited()).await;
    let mut service = admin_service(world);
    assert!(!finds(world, &service, AccessKeyUnreadable, |_| {}).await);
    let other = node_storage::testing::bytes(2, 32);
    let other = ClusterSecret::new(other.as_ref().try_into().unwrap()).unwrap();
    Arc::get_mut(&mut service.agreement).unwrap().secret = Arc::new(other);
    assert!(finds(world, &service, AccessKeyUnreadable, |_| {}).await);
    fixture.delete_user(USER).await.unwrap();
    assert!(!finds(world, &service, AccessKeyUnreadable, |_| {}).await);
    fixture.world.shutdown().await;
}
