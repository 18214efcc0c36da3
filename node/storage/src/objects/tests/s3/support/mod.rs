//! Fixtures: the service under test, a signing client, and an HTTP connection over a pipe.

pub(crate) mod ask;
pub(crate) mod chunks;
pub(crate) mod faults;
pub(crate) mod gateway;
pub(crate) mod wire;
pub(crate) mod xml;

pub(crate) use crate::testing::log;

use std::sync::Arc;

use api_s3::s3::{
    Limits, RequestObserver, RequestRecord, S3Config, S3Options, S3Service, ServerSideEncryption, TokenKey,
};
use http::uri::Scheme;
use parking_lot::Mutex;

use crate::testing::{Options, bodies};
use gateway::TestGateway;

/// The S3 service over a single-node cluster with in-memory backends.
#[derive(Clone)]
pub(crate) struct House {
    pub(crate) service: S3Service<TestGateway>,
    pub(crate) gateway: TestGateway,
    pub(crate) records: Records,
}

/// Every request that is over.
#[derive(Clone, Default)]
pub(crate) struct Records(Arc<Mutex<Vec<RequestRecord>>>);

impl RequestObserver for Records {
    fn finished(&self, record: &RequestRecord) {
        self.0.lock().push(record.clone());
    }
}

impl Records {
    pub(crate) fn last(&self) -> RequestRecord {
        self.0.lock().last().cloned().expect("a request is over")
    }

    pub(crate) fn count(&self) -> usize {
        self.0.lock().len()
    }
}

/// What most tests start from: style by path and by host below `s3.test`, any region.
pub(crate) fn config() -> S3Config {
    S3Config {
        domain: Some("s3.test".to_owned()),
        region: None,
        scheme: Scheme::HTTP,
        host_id: "node-1".to_owned(),
        token_key: TokenKey::new(&[9; 32]),
        encryption: ServerSideEncryption::NotAlways,
        options: Default::default(),
        limits: Limits::default(),
    }
}

impl House {
    /// A house with the users of [`ask`] and no bucket.
    pub(crate) fn new() -> Self {
        Self::with(config())
    }

    pub(crate) fn with(config: S3Config) -> Self {
        Self::with_options(config, S3Options::default(), Options::default())
    }

    pub(crate) fn with_options(config: S3Config, s3: S3Options, mut world: Options) -> Self {
        world.encrypted = config.encryption == ServerSideEncryption::Always;
        let gateway = TestGateway::new(world);
        let records = Records::default();
        let service = S3Service::new(
            gateway.clone(),
            S3Config {
                options: s3,
                ..config
            },
            bodies(),
            Arc::new(records.clone()),
        );
        Self {
            service,
            gateway,
            records,
        }
    }

    /// A house in which Alice owns the bucket `books`.
    pub(crate) fn with_books() -> Self {
        let house = Self::new();
        house.gateway.add_bucket("books", "alice");
        house
    }
}
