//! The registry of targets: checks grants against the current settings, and shares connections.
//!
//! A missing target, an ungranted one and one of the wrong type look alike, so tenants cannot probe for names.

pub mod alerts;
mod kafka;
mod nats;
mod sink;
#[cfg(test)]
mod tests;
mod throttle;
pub(crate) mod webhook;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use node_backend::plain::{ListQuery, PlainStore};
use node_backend::s3::{AccessKey, Endpoint, KeySource, S3Backend, S3Options};
use node_common::chain;
pub use node_common::targets::Destination;
use node_common::targets::{Grant, Target, TargetKind};
use parking_lot::{Mutex, MutexGuard};
use raft::Opaque;
use raft_types::BackendName;
use raft_types::pair::{SITE_USER, SiteAddress};
use raft_types::records::BucketRecord;
use tokio::sync::OnceCell;

pub use self::sink::Message;
pub(crate) use self::sink::Sink;
use crate::replicas::{Backends, StoragePolicy};

type Store = Arc<dyn PlainStore>;

const SITE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub struct Targets {
    backends: Arc<Backends>,
    cache: Opaque<Mutex<Cache>>,
    /// Stores that replace S3 targets, by the target's name.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fakes: Mutex<HashMap<String, Store>>,
}

/// What was opened under one policy.
#[derive(Debug, Default)]
struct Cache {
    policy: Arc<StoragePolicy>,
    sinks: HashMap<String, Arc<Sink>>,
    accounts: HashMap<String, Arc<OnceCell<Store>>>,
    buckets: HashMap<Destination, Arc<OnceCell<Store>>>,
}

impl Targets {
    pub(crate) fn new(backends: Arc<Backends>) -> Self {
        Self {
            backends,
            cache: Opaque::new(Mutex::default()),
            #[cfg(any(test, feature = "testing"))]
            fakes: Mutex::default(),
        }
    }

    /// The name and type of each target that may receive the bucket's events.
    pub fn event_targets(&self, bucket: &BucketRecord) -> Vec<(String, &'static str)> {
        let policy = self.backends.policy();
        let granted = policy
            .targets
            .iter()
            .filter(|target| target.takes_events_of(bucket));
        granted
            .map(|target| (target.name.clone(), target.type_name()))
            .collect()
    }

    /// Checks the grant, so call it for every batch.
    pub(crate) fn sink(&self, name: &str, bucket: &BucketRecord) -> Option<Arc<Sink>> {
        let mut cache = self.cache();
        let Cache { policy, sinks, .. } = &mut *cache;
        let target = policy
            .targets
            .iter()
            .find(|target| target.name == name && target.takes_events_of(bucket))?;
        let sink = sinks
            .entry(name.to_owned())
            .or_insert_with(|| Arc::new(Sink::new(target)));
        Some(Arc::clone(sink))
    }

    /// Where the bucket may replicate to.
    pub fn destinations(&self, bucket: &BucketRecord) -> Vec<Destination> {
        Destination::granted(&self.backends.policy().targets, bucket)
    }

    /// Whether a new bucket would be granted an S3 target.
    pub(crate) fn would_replicate(&self, bucket: &str, owner: &str) -> bool {
        self.backends.policy().targets.iter().any(|target| {
            matches!(target.kind, TargetKind::S3(_))
                && target.grants.iter().any(|grant| grant.matches(bucket, owner))
        })
    }

    /// Resolves a replication rule. Checks the grant, so call it for every batch.
    pub fn destination(&self, bucket: &BucketRecord, role: &str, destination: &str) -> Option<Destination> {
        Destination::resolve(&self.backends.policy().targets, bucket, role, destination)
    }

    /// Opens a destination without checking grants.
    pub async fn store(&self, destination: &Destination) -> Result<Store, String> {
        let name = &destination.target;
        let (policy, account, bucket) = {
            let mut cache = self.cache();
            let account = Arc::clone(cache.accounts.entry(name.clone()).or_default());
            let bucket = Arc::clone(cache.buckets.entry(destination.clone()).or_default());
            (Arc::clone(&cache.policy), account, bucket)
        };
        let target = policy.targets.iter().find(|target| target.name == *name);
        let target = target.ok_or_else(|| format!("target {name} is not in the cluster settings"))?;
        #[cfg(any(test, feature = "testing"))]
        if let Some(fake) = self.fakes.lock().get(name) {
            return Ok(Arc::clone(fake));
        }
        let account = account.get_or_try_init(|| open_account(target)).await?;
        let store = bucket
            .get_or_try_init(|| open_bucket(account, &destination.bucket))
            .await?;
        Ok(Arc::clone(store))
    }

    /// Opens a bucket of a paired site. All its buckets share their connections.
    pub async fn site_store(
        &self,
        peer: &SiteAddress,
        key_id: &str,
        secret: &str,
        bucket: &str,
    ) -> Result<Store, String> {
        #[cfg(any(test, feature = "testing"))]
        if let Some(fake) = self.fakes.lock().get(SITE_USER) {
            return Ok(Arc::clone(fake));
        }
        let digest = raft_machine::queries::revision_of(secret);
        let identity = format!("{SITE_USER} {peer:?} {key_id} {digest}");
        let account = Arc::clone(self.cache().accounts.entry(identity).or_default());
        let open = || open_site(peer, AccessKey::new(key_id, secret));
        open_bucket(account.get_or_try_init(open).await?, bucket).await
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        let mut cache = self.cache.lock();
        let policy = self.backends.policy();
        if !Arc::ptr_eq(&cache.policy, &policy) {
            *cache = Cache {
                policy,
                ..Cache::default()
            };
        }
        cache
    }
}

async fn open_account(target: &Target) -> Result<Store, String> {
    let TargetKind::S3(s3) = &target.kind else {
        return Err(format!("target {} is not of type s3", target.name));
    };
    let name = BackendName::new(target.name.as_str()).map_err(|error| chain(&error))?;
    let key = s3.key.clone();
    let keys = KeySource::new(move || key.clone());
    let account = Box::pin(S3Backend::open(name, s3.options.clone(), keys, target.timeout)).await;
    Ok(Arc::new(account.map_err(|error| chain(&error))?))
}

async fn open_site(peer: &SiteAddress, key: AccessKey) -> Result<Store, String> {
    let endpoint = peer.endpoint.parse::<Endpoint>().map_err(|error| chain(&error))?;
    let mut options = S3Options::of_account(endpoint);
    options.region.clone_from(&peer.region);
    let name = BackendName::new("other-site").map_err(|error| chain(&error))?;
    let keys = KeySource::new(move || key.clone());
    let account = S3Backend::open_with_authorities(name, options, keys, SITE_TIMEOUT, &peer.authorities);
    Ok(Arc::new(Box::pin(account).await.map_err(|error| chain(&error))?))
}

async fn open_bucket(account: &Store, bucket: &str) -> Result<Store, String> {
    let store = account.sibling(bucket).await.map_err(|error| chain(&error))?;
    store.ok_or_else(|| "the target has no buckets".to_owned())
}

/// Tries a target on a new connection, and describes what succeeded.
pub async fn probe(target: &Target) -> Result<String, String> {
    if !matches!(target.kind, TargetKind::S3(_)) {
        let time = raft_time::timestamp().to_string();
        let event = serde_json::json!({"Service": "Holdfast", "Event": "s3:TestEvent", "Time": time});
        let message = Message::new("s3:TestEvent".to_owned(), event.to_string().into());
        Sink::new(target).publish(&[message]).await?;
        return Ok("delivered an s3:TestEvent".to_owned());
    }
    let account = open_account(target).await?;
    // A key for one bucket may lack the right to list all buckets.
    let Some((_, bucket)) = target.grants.iter().find_map(Grant::bucket_pair) else {
        account.buckets().await.map_err(|error| chain(&error))?;
        return Ok("listed the buckets; writing was not tried".to_owned());
    };
    let store = open_bucket(&account, bucket).await?;
    let query = ListQuery {
        limit: 1,
        ..ListQuery::default()
    };
    store
        .list(&query)
        .await
        .map_err(|error| format!("bucket {bucket}: {}", chain(&error)))?;
    Ok(format!("listed bucket {bucket}; writing was not tried"))
}
