//! Two sites with different cluster secrets, whose sealed calls pass through each other's gateway.

mod declared_users;
mod deleted_buckets;
mod following;
mod lagging;
mod levels;
mod link_key;
mod pairing;
mod rehearsals;
mod resolving;
mod revocations;
mod roles;
mod shared_file;
mod switches;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use api_admin::AdminCaller;
use api_admin::proto::SiteOptions;
use api_s3::port::{self, Caller, ObjectGateway};
use futures_util::future::BoxFuture;
use node_backend::plain::{Attribute, Head, ListQuery, NewVersion, Page, PlainStore, Reread, VersionedStore};
use node_backend::{ByteRange, ReadBody, Reply};
use node_config::{ClusterSettings, Loader};
use node_storage::objects::site_handler::SiteHandler;
use node_storage::objects::{AccessPolicy, ReadGranted, SessionRequest};
use node_storage::testing::{Options, World, bytes};
use raft_machine::queries;
use raft_types::commands::{
    BucketTarget, ConfigureBucket, CreateBucket, DeleteBucket, Mirror, PutFormerName, SetBucketOwner,
};
use raft_types::keys::Table;
use raft_types::named_key::{Grantee, KeyName, NamedKeyChange};
use raft_types::pair::catalog::UserEntry;
use raft_types::pair::control::{ControlRequest, Greeting};
use raft_types::pair::peer::{SITE_BUCKET, SiteRequest, SiteResponse};
use raft_types::pair::removals::{QueueEdit, QueueEdits, Removal, Removals};
use raft_types::pair::terms::TermReport;
use raft_types::pair::{PairChange, PairState, SITE_USER, SetPair, SiteAddress};
use raft_types::records::{
    AdminRole, BucketDocument, BucketDocumentKind, DocumentKind, FormerNameRecord, NameKind, UserRecord,
};
use raft_types::replication::{PeerRequest, PeerResponse};
use raft_types::rules::InPair;
use raft_types::teams::{EntityKind, EntityRecord};
use raft_types::website::AssignHost;
use raft_types::{
    BackendName, BucketId, ClusterId, Command, MillisUtc, Outcome, PrincipalName, Rejection, VersionId,
};

use super::super::channel::{open_request, seal_response};
use super::super::{control, local_settings, removals, switching, terms};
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
    /// Acts like a release that knows nothing of feature level 9, and stores any policy.
    is_earlier_release: AtomicBool,
}

impl Node {
    async fn new(seed: u8, yaml: &str) -> Arc<Self> {
        let world = Box::pin(World::empty(Options::default())).await;
        Box::pin(Self::on(world, seed, yaml)).await
    }

    async fn on(world: World, seed: u8, yaml: &str) -> Arc<Self> {
        let mut service = admin_service(&world);
        service.identity.cluster = ClusterId([seed; 16]);
        Arc::get_mut(&mut service.agreement).unwrap().secret =
            Arc::new(cipher(&bytes(seed.into(), 32)).unwrap());
        let node = Arc::new(Self {
            world,
            service,
            is_earlier_release: AtomicBool::new(false),
        });
        node.load(yaml).await;
        let handler: Weak<Self> = Arc::downgrade(&node);
        assert!(node.world.gateway.site_handler.set(handler).is_ok());
        node
    }

    async fn load(&self, yaml: &str) {
        let settings = settings_of(yaml);
        Box::pin(self.service.agreement.reach(&settings)).await.unwrap();
        self.service.config.lock().cluster = *settings;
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

    async fn unpair(&self) {
        self.done(PairChange::Uncover(self.photos()).command()).await;
        let revision = self.pair().revision;
        self.done(PairChange::Set(SetPair { revision, pair: None }).command())
            .await;
        Box::pin(forget(&self.service)).await.unwrap();
    }

    async fn delete_user(&self, name: &str) {
        let name = PrincipalName::new(name).unwrap();
        let user = queries::user(&self.world.metadata.local(), &name)
            .unwrap()
            .unwrap();
        self.done(store::put_user(&name, user.revision, None)).await;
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

    /// The bucket to which the world's requests go.
    fn data_bucket(&self) -> Option<BucketId> {
        let found = queries::bucket_by_name(&self.world.metadata.local(), &"bucket".parse().unwrap());
        found.unwrap().map(|(id, _)| id)
    }

    async fn share_data_bucket(&self) -> BucketId {
        Box::pin(self.world.create_bucket()).await;
        let bucket = self.data_bucket().unwrap();
        self.done(PairChange::Cover(bucket).command()).await;
        assert!(self.sync().await.is_empty());
        bucket
    }

    async fn write_object(&self, key: &str) {
        Box::pin(self.world.put(key, &bytes(1, 10))).await.unwrap();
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
                Ok(SiteRequest::Catalog(request))
                    if self.is_earlier_release.load(Ordering::Relaxed)
                        && request == CatalogRequest::RequireLevel9.encode() =>
                {
                    Err(invalid("unknown request"))
                }
                Ok(SiteRequest::Catalog(request)) => {
                    Box::pin(serve(&self.service, &self.pair(), request)).await
                }
                Ok(SiteRequest::Completeness(request)) => {
                    Box::pin(crate::handlers::sites::completeness::serve(
                        &self.service,
                        &self.pair(),
                        request,
                    ))
                    .await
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
                Ok(SiteRequest::LocalSettings) => Ok(local_settings::read(&self.service).unwrap().encode()),
                Ok(SiteRequest::Control(request)) if term_report(&request).is_some() => {
                    if self.is_earlier_release.load(Ordering::Relaxed) {
                        Err(invalid("unknown request"))
                    } else {
                        let report = term_report(&request).unwrap();
                        Box::pin(terms::serve(&self.service, &self.pair(), report)).await
                    }
                }
                Ok(SiteRequest::Control(_)) => {
                    let greeting = Greeting {
                        state: self.pair().state,
                        period: self.pair().period,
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

fn settings_of(yaml: &str) -> Box<ClusterSettings> {
    let text = format!("backends: [{{name: memory-1, type: memory}}]\n{yaml}");
    Box::new(
        Loader::new()
            .text("test", text.as_str())
            .load()
            .unwrap()
            .config
            .cluster,
    )
}

fn term_report(request: &Bytes) -> Option<TermReport> {
    match ControlRequest::decode(request.clone()) {
        Ok(ControlRequest::Term(report)) => Some(report),
        _ => None,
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
    let kind = BucketDocumentKind::Policy;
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
        let Node { world, service, .. } = Arc::into_inner(node).unwrap();
        drop(service);
        Box::pin(world.shutdown()).await;
    }
}
