//! Distant providers: buckets of one MinIO, each behind a relay of its own.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use cluster_tests_provider::RealServer;
use tokio::runtime::Runtime;

use super::client::Client;
use super::relay::{Conditions, Link, Relay};
use super::traffic::Traffic;
use crate::cluster::HOST;
use crate::presign::Presigner;
use crate::suite::{Plan, SuiteError};

/// How long the providers keep an idle connection: longer than the idle rows wait.
const KEEP_ALIVE: Duration = Duration::from_secs(400);

/// MinIO, and the threads of the relays.
pub(super) struct ProviderHost {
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
pub(super) struct Provider {
    /// The name of its bucket, and of its backend in a cluster.
    pub(super) name: String,
    pub(super) relay: Arc<Relay>,
}

impl ProviderHost {
    pub(super) fn start(plan: &Plan) -> Result<Self, SuiteError> {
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
}

impl Providers {
    pub(super) fn traffic(&self) -> Traffic {
        let each = self.all.iter().map(|provider| provider.relay.traffic());
        each.fold(Traffic::default(), Traffic::plus)
    }
}

impl Provider {
    pub(super) fn client(&self) -> Client {
        minio_client(self.relay.address, &self.name)
    }
}

fn minio_client(address: SocketAddr, bucket: &str) -> Client {
    let signer = Presigner::new(RealServer::ACCESS_KEY, RealServer::SECRET_KEY, HOST);
    Client::new(address, signer, bucket)
}
