//! Distant providers: buckets of one MinIO, each behind a relay of its own.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use cluster_tests_provider::{REGION, RealServer};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::Profile;
use super::client::Client;
use super::relay::{Conditions, Link, Relay};
use super::traffic::Traffic;
use crate::cluster::HOST;
use crate::presign::Presigner;
use crate::suite::{Plan, SuiteError};

/// How long the providers keep an idle connection: longer than the idle rows wait.
const KEEP_ALIVE: Duration = Duration::from_secs(400);

/// MinIO, and the threads of the relays.
pub(in crate::cluster) struct ProviderHost {
    runtime: Runtime,
    minio: RealServer,
}

/// The providers of one client or gateway, which share its link.
#[derive(Clone)]
pub(super) struct Providers {
    pub(super) link: Arc<Link>,
    pub(super) all: Vec<Provider>,
}

#[derive(Clone)]
pub(in crate::cluster) struct Provider {
    /// The name of its bucket, and of its backend in a cluster.
    pub(super) name: String,
    pub(super) relay: Arc<Relay>,
}

impl ProviderHost {
    pub(in crate::cluster) fn start(plan: &Plan) -> Result<Self, SuiteError> {
        std::fs::create_dir_all(&plan.memory)?;
        Ok(Self {
            runtime: Runtime::new()?,
            minio: RealServer::empty_minio_in(&plan.memory, KEEP_ALIVE).ok_or(SuiteError::NoMinio)?,
        })
    }

    /// Creates an empty provider for each name, behind a new link.
    pub(super) fn create(&self, names: &[&str], conditions: Conditions) -> Result<Providers, SuiteError> {
        let link = Link::new(conditions);
        let mut all = Vec::new();
        for (number, name) in names.iter().enumerate() {
            minio_client(self.minio.address(), name).create_bucket()?;
            all.push(Provider {
                name: (*name).to_owned(),
                relay: Relay::start(self.runtime.handle(), self.minio.address(), &link, number)?,
            });
        }
        Ok(Providers { link, all })
    }

    /// Creates one empty provider, behind a link of its own.
    pub(in crate::cluster) fn create_one(
        &self,
        name: &str,
        profile: Profile,
    ) -> Result<Provider, SuiteError> {
        Ok(self.create(&[name], profile.conditions())?.all.remove(0))
    }

    /// Like [`create`](Self::create), and returns their entries in `backends`.
    pub(in crate::cluster) fn create_backends(
        &self,
        names: &[&str],
        profile: Profile,
    ) -> Result<Vec<Value>, SuiteError> {
        let providers = self.create(names, profile.conditions())?;
        Ok(providers.all.iter().map(Provider::backend_settings).collect())
    }
}

impl Providers {
    pub(super) fn traffic(&self) -> Traffic {
        let each = self.all.iter().map(|provider| provider.relay.traffic());
        each.fold(Traffic::default(), Traffic::plus)
    }
}

impl Provider {
    pub(in crate::cluster) fn client(&self) -> Client {
        minio_client(self.relay.address, &self.name)
    }

    /// Its entry in `backends`.
    pub(in crate::cluster) fn backend_settings(&self) -> Value {
        json!({
            "name": self.name,
            "endpoint": format!("http://{}", self.relay.address),
            "region": REGION,
            "bucket": self.name,
            "access_key_id": RealServer::ACCESS_KEY,
            "secret_access_key": RealServer::SECRET_KEY,
            "force_path_style": true,
            // The default over TLS, and what the direct client sends.
            "unsigned_payload": true,
        })
    }
}

fn minio_client(address: SocketAddr, bucket: &str) -> Client {
    let signer = Presigner::new(RealServer::ACCESS_KEY, RealServer::SECRET_KEY, HOST);
    Client::new(address, signer, bucket)
}
