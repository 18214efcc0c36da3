//! Two sites with different cluster secrets, whose sealed calls pass through each other's gateway.

use std::sync::{Arc, Weak};

use api_admin::port::Admin;
use api_admin::proto::SiteOptions;
use api_s3::port::{self, Caller, ObjectGateway};
use futures_util::future::BoxFuture;
use node_backend::plain::{Attribute, Head, ListQuery, NewVersion, Page, PlainStore, Reread, VersionedStore};
use node_backend::{ByteRange, ReadBody, Reply};
use node_config::Loader;
use node_storage::objects::site_handler::SiteHandler;
use node_storage::objects::{AccessPolicy, ReadGranted, SessionRequest};
use node_storage::testing::{Options, World, bytes};
use raft_machine::queries;
use raft_types::commands::{
    BucketTarget, ConfigureBucket, CreateBucket, DeleteBucket, PutFormerName, SetBucketOwner,
};
use raft_types::current::{Command, DocumentKind, Outcome, Rejection, Table};
use raft_types::named_key::{Grantee, KeyName, NamedKeyChange};
use raft_types::pair::catalog::UserEntry;
use raft_types::pair::control::Greeting;
use raft_types::pair::peer::{SITE_BUCKET, SiteRequest, SiteResponse};
use raft_types::pair::removals::{QueueEdit, QueueEdits, Removal, Removals};
use raft_types::pair::{PairChange, PairState, SITE_USER, SetPair, SiteAddress};
use raft_types::records::{AdminRole, BucketDocument, FormerNameRecord, NameKind, UserRecord};
use raft_types::replication::{PeerRequest, PeerResponse};
use raft_types::rules::InPair;
use raft_types::teams::{EntityKind, EntityRecord};
use raft_types::website::AssignHost;
use raft_types::{BackendName, BucketId, ClusterId, MillisUtc, PrincipalName, VersionId};

use super::super::channel::{open_request, seal_response};
use super::super::{control, removals, switching};
use super::*;
use crate::tests::admin_service;

const ANN: &str =
    "users: [{name: ann, access_key: ann-key, secret_key: secret-of-ann-key, allowed_buckets: ['*']}]\n";
const ISSUER: &str = "oidc:\n  issuers: [{name: corp, url: 'https://id.test', client_id: console}]\n";
const ROLE: &str = "  roles: [{name: staff, issuer: corp, conditions: [{claim: groups, values: [staff]}], admin_role: admin}]";
const PUBLIC: &str = r#"{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}}"#;

struct Node {
    world: World,
    service: AdminService,
}

impl Node {
    async fn new(seed: u8, yaml: &str) -> Arc<Self> {
        let world = Box::pin(World::empty(Options::default())).await;
        let mut service = admin_service(&world);
        service.identity.cluster = ClusterId([seed; 16]);
        Arc::get_mut(&mut service.agreement).unwrap().secret =
            Arc::new(cipher(&bytes(seed.into(), 32)).unwrap());
        let node = Arc::new(Self { world, service });
        node.load(yaml).await;
        let handler: Weak<Self> = Arc::downgrade(&node);
        assert!(node.world.gateway.site_handler.set(handler).is_ok());
        node
    }

    async fn load(&self, yaml: &str) {
        let text = format!("backends: [{{name: memory-1, type: memory}}]\n{yaml}");
        let settings = Box::new(
            Loader::new()
                .text("test", text.as_str())
                .load()
                .unwrap()
                .config
                .cluster,
        );
        Box::pin(self.service.agreement.reach(&settings)).await.unwrap();
    }

    async fn execute(&self, command: Command) -> Outcome {
        let outcome = Box::pin(self.world.metadata.execute(command)).await.unwrap();
        drop(self.world.view().await);
        outcome
    }

    async fn done(&self, command: Command) {
        assert_eq!(self.execute(command).await, Outcome::Done);
    }

    fn key(&self, id: &str) -> AccessKeyRecord {
        let secret = format!("secret-of-{id}");
        let sealed =
            self.service
                .agreement
                .secret
                .seal(Purpose::UserSecrets, id.as_bytes(), secret.as_bytes());
        AccessKeyRecord {
            id: id.to_owned(),
            secret: sealed.unwrap().into(),
            ..AccessKeyRecord::default()
        }
    }

    async fn join(&self, peer: &Arc<Self>, state: PairState) {
        self.world
            .add_s3_target(SITE_USER, Arc::new(Link(Arc::downgrade(peer))));
        let revision = pair::get(&self.world.metadata.local())
            .unwrap()
            .map_or(0, |pair| pair.revision);
        let pair = Some(Box::new(PairRecord {
            revision,
            state,
            period: 1,
            peer: Some(SiteAddress {
                cluster: peer.service.identity.cluster,
                endpoint: "http://127.0.0.1:1".to_owned(),
                region: "us-east-1".to_owned(),
                authorities: String::new(),
            }),
            keys: vec![self.key("link")],
            excluded: Vec::new(),
            drain_until: None,
            history_millis: 86_400_000,
        }));
        self.done(PairChange::Set(SetPair { revision, pair }).command())
            .await;
    }

    fn pair(&self) -> PairRecord {
        pair::get(&self.world.metadata.local()).unwrap().unwrap()
    }

    async fn channel(&self) -> Channel {
        Channel::open(&self.service, &self.pair().peer.unwrap(), &self.key("link"))
            .await
            .unwrap()
    }

    /// The entries that differ after two rounds.
    async fn sync(&self) -> Vec<String> {
        let channel = self.channel().await;
        Box::pin(sync(&self.service, &self.pair(), &channel))
            .await
            .unwrap();
        let problems = Box::pin(sync(&self.service, &self.pair(), &channel))
            .await
            .unwrap();
        println!("{problems:?}");
        problems
            .iter()
            .map(|line| line.split_once(':').unwrap().0.to_owned())
            .collect()
    }

    async fn resolve(&self, keeps_primary: bool) -> Result<(), Error> {
        let channel = self.channel().await;
        Box::pin(resolve(&self.service, &self.pair(), &channel, keeps_primary)).await
    }

    async fn entry(&self, name: &str) -> Option<Entry> {
        let (_, items) = survey(&self.service).await.unwrap();
        items.into_iter().find(|item| item.name == name)?.entry
    }

    fn policy(&self) -> Arc<dyn AccessPolicy> {
        self.service
            .agreement
            .read(&self.world.metadata.local())
            .unwrap()
            .policy
    }

    fn accepts(&self, id: &str) -> bool {
        let secret = format!("secret-of-{id}");
        self.policy()
            .credential(id)
            .is_some_and(|key| key.secret.expose() == secret)
    }

    fn user_change(&self, name: &str, edit: impl FnOnce(&mut UserRecord)) -> Command {
        let name = PrincipalName::new(name).unwrap();
        let mut user = queries::user(&self.world.metadata.local(), &name)
            .unwrap()
            .unwrap_or_default();
        edit(&mut user);
        store::put_user(&name, user.revision, Some(user))
    }

    async fn edit(&self, name: &str, edit: impl FnOnce(&mut UserRecord)) {
        self.done(self.user_change(name, edit)).await;
    }

    async fn add_admin(&self, name: &str, id: &str) {
        let added = self.edit(name, |user| {
            user.role = Some(AdminRole::Admin);
            user.buckets = vec!["*".to_owned()];
            user.keys.push(self.key(id));
        });
        added.await;
    }

    async fn add_photos(&self) -> BucketId {
        let Outcome::BucketCreated(bucket) = self.execute(create("photos")).await else {
            panic!("not created");
        };
        self.done(PairChange::Cover(bucket).command()).await;
        bucket
    }

    fn photos(&self) -> BucketId {
        let found = queries::bucket_by_name(&self.world.metadata.local(), &"photos".parse().unwrap());
        found.unwrap().unwrap().0
    }

    fn is_public(&self) -> bool {
        !queries::bucket_documents(&self.world.metadata.local(), self.photos())
            .unwrap()
            .is_empty()
    }

    /// Takes an entry back by one change, as a restore without any later state does.
    async fn roll_back(&self, name: &str, command: Command) {
        let pair = self.pair();
        let site = Site {
            service: &self.service,
            pair: &pair,
        };
        let (_, mut item) = site.read(name).await.unwrap();
        site.commit(&mut item, vec![command]).await.unwrap();
        let (_, mut item) = site.read(name).await.unwrap();
        item.row.stamps.pop();
        item.row.documents_revision = item.documents_revision;
        item.row.digest = item.digest;
        item.row.keys = key_ids(item.entry.as_ref());
        site.commit(&mut item, Vec::new()).await.unwrap();
    }

    async fn post(&self, caller: Caller, request: PeerRequest) -> Result<PeerResponse, port::Error> {
        let metadata = &self.service.metadata;
        let view = metadata.view(metadata.barrier()).await?;
        let bucket = port::BucketName::new(SITE_BUCKET).unwrap();
        Box::pin(self.service.gateway.replicate(view, caller, bucket, request)).await
    }
}

impl SiteHandler for Node {
    fn handle(&self, caller: Caller, sealed: Bytes) -> BoxFuture<'_, Result<Bytes, port::Error>> {
        Box::pin(async move {
            let result = match open_request(&self.service, &caller, &sealed) {
                Ok(SiteRequest::Catalog(request)) => {
                    Box::pin(serve(&self.service, &self.pair(), request)).await
                }
                Ok(SiteRequest::Removals(request)) => {
                    match Removals::decode(request.clone()).unwrap().removals[0]
                        .bucket
                        .as_str()
                    {
                        "broken" => Err(invalid("it is broken")),
                        "locked" => Ok(request),
                        _ => Ok(Removals::default().encode()),
                    }
                }
                Ok(SiteRequest::Control(_)) => {
                    let greeting = Greeting {
                        state: self.pair().state,
                        period: 1,
                        authorities: String::new(),
                        notes: Vec::new(),
                        encrypts: control::encrypts(&self.service).unwrap(),
                        event_clock: Some(self.service.metadata.agreed_now().plus_millis(86_400_000)),
                    };
                    Ok(greeting.encode())
                }
                _ => Err(invalid("not a catalog request for this cluster")),
            };
            let response = match result {
                Ok(result) => {
                    assert!(!has_secret(&result));
                    SiteResponse::Done(result)
                }
                Err(error) => SiteResponse::Refused(error.to_string()),
            };
            Ok(seal_response(&caller, &sealed, &response).unwrap())
        })
    }
}

#[derive(Debug)]
struct Link(Weak<Node>);

impl PlainStore for Link {
    fn list<'a>(&'a self, _: &'a ListQuery) -> Reply<'a, Page> {
        unreachable!()
    }

    fn head<'a>(&'a self, _: &'a str) -> Reply<'a, Head> {
        unreachable!()
    }

    fn get<'a>(&'a self, _: &'a str, _: &'a str, _: ByteRange) -> Reply<'a, ReadBody> {
        unreachable!()
    }

    fn put<'a>(&'a self, _: &'a str, _: &'a Head, _: ReadBody) -> Reply<'a, ()> {
        unreachable!()
    }

    fn delete<'a>(&'a self, _: &'a str, _: &'a str) -> Reply<'a, ()> {
        unreachable!()
    }

    fn versioned(&self) -> Option<&dyn VersionedStore> {
        Some(self)
    }
}

impl VersionedStore for Link {
    fn store_name(&self) -> &Arc<BackendName> {
        unreachable!()
    }

    fn put_version<'a>(
        &'a self,
        _: &'a str,
        _: &'a NewVersion,
        _: ReadBody,
        _: Option<Reread>,
    ) -> Reply<'a, Option<String>> {
        unreachable!()
    }

    fn put_marker<'a>(&'a self, _: &'a str) -> Reply<'a, Option<String>> {
        unreachable!()
    }

    fn put_attribute<'a>(&'a self, _: &'a str, _: &'a str, _: Attribute) -> Reply<'a, ()> {
        unreachable!()
    }

    fn call_peer(&self, request: Bytes) -> Reply<'_, Bytes> {
        assert!(!has_secret(&request));
        let node = self.0.upgrade().unwrap();
        let caller = Caller::verified(node.policy().credential("link").unwrap());
        let request = PeerRequest::decode(request).unwrap();
        let served = tokio::spawn(async move { node.post(caller, request).await });
        Box::pin(async move { Ok(served.await.unwrap().unwrap().encode()) })
    }
}

fn has_secret(message: &[u8]) -> bool {
    String::from_utf8_lossy(message).contains("secret-of")
}

fn create(name: &str) -> Command {
    Command::CreateBucket(CreateBucket {
        name: name.parse().unwrap(),
        owner: "app".parse().unwrap(),
    })
}

fn set_policy(bucket: BucketId, text: &str) -> Command {
    let kind = DocumentKind::Policy.released().unwrap();
    let text = text.to_owned();
    Command::ConfigureBucket(Box::new(ConfigureBucket {
        bucket: BucketTarget::Existing(bucket),
        documents: vec![BucketDocument { kind, text }],
        lock: None,
    }))
}

/// A primary with the admin `app` and a public bucket, and a standby with its own admin `root`.
async fn sites(primary: &str, standby: &str) -> (Arc<Node>, Arc<Node>) {
    let a = Box::pin(Node::new(1, primary)).await;
    let b = Box::pin(Node::new(2, standby)).await;
    a.add_admin("app", "app-key").await;
    b.add_admin("root", "root-key").await;
    a.join(&b, PairState::Primary).await;
    b.join(&a, PairState::Standby).await;
    let bucket = a.add_photos().await;
    a.done(set_policy(bucket, PUBLIC)).await;
    assert!(a.sync().await.is_empty());
    (a, b)
}

async fn shut_down(nodes: [Arc<Node>; 2]) {
    for node in nodes {
        let Node { world, service } = Arc::into_inner(node).unwrap();
        drop(service);
        Box::pin(world.shutdown()).await;
    }
}

#[tokio::test]
async fn every_declared_table_follows() {
    let (a, b) = Box::pin(sites(&format!("{ANN}{ISSUER}{ROLE}"), ISSUER)).await;
    let bucket = a.photos();
    for table in Table::ALL
        .iter()
        .filter(|table| table.in_pair() == InPair::Catalog)
    {
        let name = match table {
            Table::Principals => "user/app",
            Table::Settings => "role/staff",
            Table::Buckets | Table::BucketDocuments => "bucket/photos",
            Table::Entities => {
                let key = EntityKind::Group.key("team");
                let added = a.service.edit_entity(&key, |_| Ok(Some(EntityRecord::default())));
                Box::pin(added).await.unwrap();
                "group/team"
            }
            Table::FormerNames => {
                let put = PutFormerName::new(NameKind::User, "old", FormerNameRecord::default());
                a.done(Command::PutFormerName(put)).await;
                "former-user/old"
            }
            Table::Revoked => {
                a.edit("app", |user| user.keys = vec![a.key("rotated")]).await;
                "user/app"
            }
            Table::NamedKeys => {
                let key = KeyName::new("vault").unwrap();
                Box::pin(a.service.keys.create_named(&key, None)).await.unwrap();
                a.done(NamedKeyChange::Grant(Grantee::Bucket(bucket)).command(&key))
                    .await;
                a.done(NamedKeyChange::Schedule(86_400_000).command(&key)).await;
                "key/vault"
            }
            Table::Documents => {
                let text = "<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument></WebsiteConfiguration>";
                let put = raft_types::document::PutDocument {
                    bucket,
                    kind: DocumentKind::Website,
                    text: text.to_owned(),
                    seen: None,
                };
                a.done(Command::PutDocument(Box::new(put))).await;
                "bucket/photos"
            }
            Table::WebsiteHosts => {
                let assign = AssignHost {
                    host: "www.test".to_owned(),
                    bucket: Some(bucket),
                };
                a.done(Command::AssignHost(Box::new(assign))).await;
                "bucket/photos"
            }
            _ => panic!("no kind of entry carries {table:?}"),
        };
        assert!(a.sync().await.is_empty(), "{table:?}");
        assert_eq!(a.entry(name).await.unwrap(), b.entry(name).await.unwrap());
    }
    assert!(b.accepts("ann-key") && b.accepts("rotated") && !b.accepts("app-key"));
    assert_eq!(b.policy().role("rotated"), None);
    assert_eq!(
        b.service.current_settings().unwrap().oidc.roles[0].admin_role,
        None
    );
    let keys = raft_machine::named_keys::all(&b.world.metadata.local()).unwrap();
    assert_eq!(keys[0].1.destruction, None);
    assert_eq!(keys[0].1.buckets, [b.photos()]);
    assert_eq!(
        queries::website_hosts(&b.world.metadata.local()).unwrap().len(),
        1
    );
    let website = queries::document(&b.world.metadata.local(), b.photos(), DocumentKind::Website);
    assert!(website.unwrap().is_some());

    let rows = || [&a, &b].map(|node| pair::mirrored(&node.world.metadata.local()).unwrap());
    let before = rows();
    assert!(a.sync().await.is_empty() && b.sync().await.is_empty());
    assert_eq!(rows(), before);
    let compared = || [&a, &b].map(|node| node.service.last_catalog_sync.lock().clone().unwrap());
    let before = compared();
    assert!(a.sync().await.is_empty() && b.sync().await.is_empty());
    assert_eq!(compared(), before, "idle sites read no catalog");
    shut_down([a, b]).await;
}

#[tokio::test]
async fn only_the_primary_changes_buckets() {
    let (a, b) = Box::pin(sites("", "")).await;
    let earlier = b.photos();
    let delete = |bucket| Command::DeleteBucket(DeleteBucket { bucket });
    for command in [create("own"), set_policy(earlier, ""), delete(earlier)] {
        assert_eq!(b.execute(command).await, Outcome::Rejected(Rejection::Standby));
    }
    b.load("buckets: [{name: declared}]").await;

    a.done(delete(a.photos())).await;
    let bucket = a.add_photos().await;
    assert!(!pair::is_announced(&a.world.metadata.local(), bucket).unwrap());
    assert!(a.sync().await.is_empty());
    assert!(b.photos() != earlier && !b.is_public());
    assert!(pair::is_announced(a.world.view().await.tables(), bucket).unwrap());
    shut_down([a, b]).await;
}

#[tokio::test]
async fn versions_wait_while_the_owners_differ() {
    let (a, b) = Box::pin(sites("", "")).await;
    let bucket = a.photos();
    let give = |owner: &str| {
        Command::SetBucketOwner(SetBucketOwner::new(bucket, PrincipalName::new(owner).unwrap()))
    };
    let sends = || pair::is_announced(&a.world.metadata.local(), bucket).unwrap();
    a.done(give("heir")).await;
    assert!(!sends());
    assert!(a.sync().await.is_empty());
    assert!(sends());
    a.roll_back("bucket/photos", give("app")).await;
    assert_eq!(a.sync().await, ["bucket/photos"]);
    assert!(!sends());
    b.resolve(true).await.unwrap();
    assert!(a.sync().await.is_empty());
    assert!(sends());
    shut_down([a, b]).await;
}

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
async fn a_stolen_link_key_changes_no_primary_and_gains_no_admin() {
    let (a, b) = Box::pin(sites("", "")).await;
    let to_primary = b.channel().await;
    let to_standby = a.channel().await;
    let forged = |name: &str, id: &str, ticket| {
        let key = AccessKeyRecord {
            id: id.to_owned(),
            secret: Bytes::from_static(b"forged"),
            ..AccessKeyRecord::default()
        };
        let user = UserRecord {
            role: Some(AdminRole::Admin),
            keys: vec![key],
            ..UserRecord::default()
        };
        CatalogRequest::Put(Put {
            name: name.to_owned(),
            replaces: None,
            stamps: vec![1],
            entry: Some(Entry::User(Box::new(UserEntry { user, entity: None }))),
            ticket,
        })
    };
    let thief = forged("user/thief", "thief-key", None);
    call::<Verdict>(&to_standby, thief.clone()).await.unwrap();
    assert_eq!(b.policy().role("thief-key"), None);
    for (channel, request) in [
        (&to_standby, thief),
        (&to_standby, forged("user/root", "new", None)),
        (&to_standby, forged("user/other", "root-key", None)),
        (&to_standby, forged("user/other", "/console", None)),
        (&to_standby, forged("user//site", "new", None)),
        (&to_standby, forged("bucket/other", "new", None)),
        (&to_primary, forged("user/other", "new", None)),
        (&to_primary, forged("user/app", "new", Some(0))),
    ] {
        assert!(matches!(
            call::<Verdict>(channel, request).await,
            Err(Error::Refused(_))
        ));
    }
    index(&to_primary, vec!["app-key".to_owned()]).await.unwrap();
    index(&to_standby, vec!["root-key".to_owned(), "link".to_owned()])
        .await
        .unwrap();
    assert_eq!(a.sync().await, ["user/thief"]);
    assert!(a.accepts("app-key") && b.accepts("root-key") && b.accepts("link"));

    let terms = SessionRequest {
        name: "job",
        lifetime: std::time::Duration::from_secs(3600),
        policy: None,
    };
    let policy = b.policy();
    for (id, is_issued) in [("root-key", true), ("link", false)] {
        let caller = Caller::verified(policy.credential(id).unwrap());
        assert_eq!(
            policy.sessions().unwrap().assume_key(&caller, &terms).is_ok(),
            is_issued
        );
    }

    let reflected = Channel::open(&a.service, &b.pair().peer.unwrap(), &a.key("link"))
        .await
        .unwrap();
    index(&reflected, Vec::new()).await.unwrap_err();
    let admin = Caller::verified(b.policy().credential("root-key").unwrap());
    b.post(admin, PeerRequest::Sealed(Bytes::new()))
        .await
        .unwrap_err();
    shut_down([a, b]).await;
}

#[tokio::test]
async fn former_replicas_are_converted() {
    let (a, b) = Box::pin(sites("", "")).await;
    let replica = b.photos();
    for node in [&a, &b] {
        node.done(PairChange::Uncover(node.photos()).command()).await;
        let revision = node.pair().revision;
        node.done(PairChange::Set(SetPair { revision, pair: None }).command())
            .await;
        forget(&node.service).await.unwrap();
    }
    let offered = offer(&a.service, &a.key("link")).await.unwrap();
    for convert in [false, true] {
        let checked = check_offer(&b.service, &b.key("link"), offered.clone(), convert).await;
        assert_eq!(checked.is_ok(), convert, "{checked:?}");
    }
    a.join(&b, PairState::Primary).await;
    b.join(&a, PairState::Standby).await;
    a.done(PairChange::Cover(a.photos()).command()).await;
    assert!(a.sync().await.is_empty());
    assert!(replication::is_standby(&b.world.metadata.local(), replica).unwrap());
    shut_down([a, b]).await;
}

#[tokio::test]
async fn an_offer_is_refused_for_clashes_and_own_buckets() {
    let file = format!("{ANN}buckets: [{{name: declared}}]");
    let a = Box::pin(Node::new(1, &file)).await;
    let b = Box::pin(Node::new(2, &file)).await;
    a.add_admin("app", "app-key").await;
    b.add_admin("root", "root-key").await;
    let offered = offer(&a.service, &a.key("link")).await.unwrap();
    assert!(!has_secret(&offered));
    let key = b.key("link");
    assert_eq!(
        check_offer(&b.service, &key, offered.clone(), false)
            .await
            .unwrap(),
        ["root"]
    );
    b.add_admin("app", "other-key").await;
    b.add_admin("root", "app-key").await;
    b.execute(create("own")).await;
    let refusal = check_offer(&b.service, &key, offered, true).await.unwrap_err();
    for name in ["user/app:", "user/root:", "bucket/own:"] {
        assert!(refusal.to_string().contains(name), "{refusal}");
    }
    shut_down([a, b]).await;
}

#[tokio::test]
async fn pairing_again_widens_no_rights() {
    let (a, b) = Box::pin(sites("", "")).await;
    for node in [&a, &b] {
        node.done(PairChange::Uncover(node.photos()).command()).await;
        let revision = node.pair().revision;
        node.done(PairChange::Set(SetPair { revision, pair: None }).command())
            .await;
        forget(&node.service).await.unwrap();
    }
    b.edit("app", |user| user.disabled = true).await;
    b.done(set_policy(b.photos(), "")).await;
    a.join(&b, PairState::Primary).await;
    b.join(&a, PairState::Standby).await;
    a.done(PairChange::Cover(a.photos()).command()).await;
    assert_eq!(a.sync().await, ["user/app", "bucket/photos"]);
    assert!(!b.accepts("app-key") && !b.is_public());
    b.resolve(true).await.unwrap();
    assert!(a.sync().await.is_empty());
    assert!(b.accepts("app-key") && b.is_public());
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_lasting_difference_is_not_reread() {
    let (a, b) = Box::pin(sites("", "")).await;
    b.edit("app", |user| user.disabled = true).await;
    assert_eq!(a.sync().await, ["user/app"]);
    let last = || a.service.last_catalog_sync.lock().clone().unwrap();
    let mut aged = last();
    aged.expires = aged.since;
    aged.since -= RECHECK;
    *a.service.last_catalog_sync.lock() = Some(aged);
    a.sync().await;
    let before = last();
    assert_eq!(a.sync().await, ["user/app"]);
    assert_eq!(last(), before);
    b.resolve(true).await.unwrap();
    assert!(a.sync().await.is_empty());
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_standby_lists_its_own_bucket_as_not_covered() {
    let (a, b) = Box::pin(sites("", "")).await;
    let uncovered = || removals::uncovered(&a.service, &a.world.metadata.local(), &a.pair()).unwrap();
    let created = a.execute(create("own")).await;
    assert!(matches!(created, Outcome::BucketCreated(_)));
    assert!(uncovered().is_empty());
    a.join(&b, PairState::Standby).await;
    assert_eq!(Vec::from_iter(uncovered().into_keys()), ["own"]);
    shut_down([a, b]).await;
}

const ADMIN: Admin = Admin::Local { user: None };

#[tokio::test]
async fn failed_removals_stop_neither_other_buckets_nor_writes() {
    let (a, b) = Box::pin(sites("", "")).await;
    a.done(Command::DeleteBucket(DeleteBucket { bucket: a.photos() }))
        .await;
    assert!(a.sync().await.is_empty());
    let version = VersionId::from_bytes([1; 16]);
    for (id, name) in [(101, "locked"), (102, "broken"), (103, "healthy")] {
        let removal = Some(Removal {
            bucket: name.parse().unwrap(),
            key: "key".parse().unwrap(),
            origin: replication::first_origin(&a.world.metadata.local(), MillisUtc(0)).unwrap(),
            period: 1,
            is_null: false,
            legal_hold: 0,
        });
        let edits = vec![QueueEdit {
            bucket: BucketId(id),
            position: version,
            version,
            removal,
        }];
        a.done(PairChange::EditQueue(QueueEdits { edits }).command())
            .await;
    }
    let channel = a.channel().await;
    let problems = Box::pin(removals::send(&a.service, &channel)).await.unwrap();
    assert_eq!(problems.len(), 2, "{problems:?}");
    assert_eq!(
        pair::removals(a.world.view().await.tables(), None, 3)
            .unwrap()
            .len(),
        2
    );

    let before = a.pair();
    let options = SiteOptions::default();
    let refusal = Box::pin(switching::demote(&a.service, &ADMIN, &options)).await;
    assert!(refusal.unwrap_err().to_string().contains("locks end"));
    assert_eq!(a.pair(), before);
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_promotion_warns_of_later_sequencers() {
    let (a, b) = Box::pin(sites("", "")).await;
    a.join(&b, PairState::HandedOver).await;
    let status = Box::pin(switching::promote(&b.service, &ADMIN, false)).await;
    assert_eq!(status.unwrap().warnings, [raft_machine::feed::SEQUENCER_WARNING]);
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
