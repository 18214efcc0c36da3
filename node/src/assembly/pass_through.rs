//! Assembles a process with pass-through buckets: beside a node, or alone and without state.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use api_s3::port::{Credential, SecretKey};
use api_s3::s3::body::{BodyConfig, BodyResources};
use api_s3::s3::proxy::{Provider, ProxyConfig, ProxyService, Users};
use api_s3::s3::{RequestObserver, S3Options, S3Service, WebsiteEndpoint};
use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt, pending, ready};
use http::{HeaderName, Request, Response};
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Incoming;
use node_backend::s3::{AccessKey, Account};
use node_common::Failure;
use node_config::{AccountConfig, ClusterSettings, Config, PassThroughConfig};
use node_crypto::envelope::EnvelopeKeys;
use node_identity::grants::Grants;
use node_proxy::{Encrypting, EncryptionOptions, Upstream};
use node_server::lifecycle::{Assemble, AssembleError, Assembled, Lifecycle, Readiness, ReconfigureError};
use node_storage::objects::{AccessPolicy, Gateway};
use parking_lot::RwLock;
use raft_machine::queries;

use super::NodeAssembly;
use super::sizes::Sizes;

/// The user name of clients that sign with the provider's key.
const MASTER: &str = "(master credentials)";
/// How long a node without a quorum keeps using its permissions. Long enough to cover an election.
const MAX_PERMISSION_AGE: Duration = Duration::from_secs(15);

pub(crate) struct PassThroughAssembly {
    pub(crate) observer: Arc<dyn RequestObserver>,
    pub(crate) settings: PassThroughConfig,
}

impl Assemble for PassThroughAssembly {
    type S3 = Surface;

    async fn assemble(self, config: Config) -> Result<Assembled<Surface>, AssembleError> {
        let Self {
            mut observer,
            settings,
        } = self;
        let AccountConfig {
            endpoint,
            region,
            access_key,
            secret_key,
            session_token,
            ..
        } = &settings.account;
        let server = &config.node.server;
        let key = match session_token {
            Some(token) => AccessKey::with_session_token(access_key, secret_key.expose(), token.expose()),
            None => AccessKey::new(access_key, secret_key.expose()),
        };
        let timeout = config.cluster.backend_timeout;
        let upstream = Arc::new(Upstream::new(
            Account::open(endpoint, region, key.into(), timeout).await?,
            timeout,
        ));
        let is_stateless = config.cluster.backends.is_empty() && !config.cluster.file.is_managed();
        let sizes = Sizes::of(&config.node);
        let memory = if is_stateless {
            sizes.stateless_s3proxy_objects
        } else {
            sizes.s3proxy_objects
        };
        let provider = encrypting(Arc::<Upstream>::clone(&upstream), &settings, memory)?;

        let (managed, lifecycle, policy): (_, Arc<dyn Lifecycle>, Policy) = if is_stateless {
            let stateless = Arc::new(Stateless {
                upstream,
                grants: RwLock::new(Arc::new(Grants::of(&config.cluster))),
            });
            (
                None,
                Arc::<Stateless>::clone(&stateless),
                Box::new(move || Arc::clone(&stateless.grants.read())),
            )
        } else {
            let Assembled { s3, lifecycle } =
                Box::pin(NodeAssembly { observer }.assemble(config.clone())).await?;
            let access = Arc::clone(&s3.gateway().parts.access);
            let view = s3.gateway().parts.metadata.local();
            for name in settings.buckets.iter().flatten() {
                if queries::bucket_by_name(&view, &raft_types::BucketName::new(name.as_str())?)?.is_some() {
                    drop(view);
                    lifecycle.stop().await;
                    let why = format!(
                        "pass_through.buckets lists {name}, which would hide the managed bucket of that name"
                    );
                    return Err(Failure::ForOperator(why).into());
                }
            }
            observer = s3.observer();
            (Some(s3), lifecycle, Box::new(move || access.policy()))
        };
        let master = Credential {
            access_key: access_key.as_str().into(),
            user: MASTER.into(),
            secret: SecretKey::new(secret_key.expose().to_owned()),
        };
        let users = Clients {
            policy,
            gateway: managed.as_ref().map(|s3| s3.gateway().clone()),
            master: settings.accept_master_credentials.then(|| Arc::new(master)),
            admins: settings.access_admins.clone().unwrap_or_default(),
        };
        let proxy = ProxyConfig {
            buckets: settings.buckets.clone().map(FromIterator::from_iter),
            allows_any_client: settings.allow_any_client,
            domain: config.cluster.domain.clone(),
            region: config.cluster.region.clone(),
            host_id: config.node.name.to_string(),
            max_put: config.cluster.max_object_size,
            options: S3Options {
                presigned_v2: server.presigned_v2,
                header_v2: config.node.server.header_v2,
            },
        };
        let bodies = BodyResources::new(&BodyConfig {
            idle_timeout: server.read_timeout,
            chunk_memory: sizes.signed_chunks,
            ..BodyConfig::default()
        })?;
        let proxy = Arc::new(ProxyService::new(
            proxy,
            Arc::new(users),
            provider,
            bodies,
            observer,
        ));
        tracing::info!(
            provider = endpoint.host(),
            encrypted = settings.encryption_key.is_some(),
            "passing buckets through"
        );
        Ok(Assembled {
            s3: Surface { proxy, managed },
            lifecycle,
        })
    }
}

fn encrypting(
    provider: Arc<dyn Provider>,
    settings: &PassThroughConfig,
    memory: u64,
) -> Result<Arc<dyn Provider>, AssembleError> {
    let Some(seed) = &settings.encryption_key else {
        return Ok(provider);
    };
    let previous = settings.previous_keys.iter().flat_map(|keys| {
        keys.expose()
            .split_terminator('\0')
            .filter(|seed| !seed.is_empty())
    });
    let key_tag = &settings.s3proxy_key_tag;
    let header = |tag: &str| HeaderName::try_from(format!("x-amz-meta-{tag}"));
    let options = EncryptionOptions {
        keys: EnvelopeKeys::new(seed.expose(), previous, settings.s3proxy_zero_key),
        // Some releases of s3proxy ignored the configured names.
        legacy_tags: vec![
            [
                header(key_tag)?,
                header(
                    &settings
                        .s3proxy_version_tag
                        .clone()
                        .unwrap_or(format!("{key_tag}-kek-ver")),
                )?,
            ],
            [header("isec")?, header("isec-kek-ver")?],
        ],
        legacy_memory: memory,
        refuses_plaintext: settings.refuse_unencrypted,
    };
    Ok(Arc::new(Encrypting::new(provider, options)))
}

/// Sends each request to the front end of its bucket.
#[derive(Clone)]
pub(crate) struct Surface {
    proxy: Arc<ProxyService>,
    managed: Option<S3Service<Gateway>>,
}

impl hyper::service::Service<Request<Incoming>> for Surface {
    type Response = Response<UnsyncBoxBody<Bytes, api_s3::port::Error>>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        let (parts, body) = request.into_parts();
        let is_managed = parts.extensions.get::<WebsiteEndpoint>().is_some() || !self.proxy.serves(&parts);
        let managed = self.managed.as_ref().filter(|_| is_managed);
        let request = Request::from_parts(parts, body);
        let proxy = Arc::clone(&self.proxy);
        match managed {
            Some(managed) => managed
                .call(request)
                .map(|response| Ok(response?.map(BodyExt::boxed_unsync)))
                .boxed(),
            None => async move { Ok(proxy.handle(request).await.map(BodyExt::boxed_unsync)) }.boxed(),
        }
    }
}

type Policy = Box<dyn Fn() -> Arc<dyn AccessPolicy> + Send + Sync>;

struct Clients {
    policy: Policy,
    /// `None` in a stateless process, whose permissions come from its own file.
    gateway: Option<Gateway>,
    master: Option<Arc<Credential>>,
    admins: Vec<String>,
}

impl Clients {
    fn is_master(&self, access_key: &str) -> bool {
        self.master
            .as_ref()
            .is_some_and(|master| &*master.access_key == access_key)
    }
}

impl Users for Clients {
    fn refresh(&self) -> BoxFuture<'_, Result<(), api_s3::port::Error>> {
        Box::pin(async move {
            if let Some(gateway) = &self.gateway {
                let view = gateway.parts.metadata.recent_view(MAX_PERMISSION_AGE).await?;
                gateway.parts.access.as_of(&view).await?;
            }
            Ok(())
        })
    }

    fn credential(&self, access_key: &str) -> Option<Arc<Credential>> {
        if self.is_master(access_key) {
            self.master.clone()
        } else {
            let policy = (self.policy)();
            policy
                .credential(access_key)
                .filter(|_| !policy.is_managed(access_key))
        }
    }

    fn may_use(&self, credential: &Credential, bucket: &str) -> bool {
        self.is_master(&credential.access_key) || (self.policy)().grants(&credential.access_key, bucket)
    }

    fn is_access_admin(&self, credential: &Credential) -> bool {
        self.is_master(&credential.access_key) || self.admins.iter().any(|name| *name == *credential.user)
    }
}

/// A process without backends, metadata or peers.
struct Stateless {
    upstream: Arc<Upstream>,
    grants: RwLock<Arc<dyn AccessPolicy>>,
}

impl Lifecycle for Stateless {
    fn readiness(&self) -> Readiness {
        if self.upstream.is_down() {
            Readiness::NotReady("requests to the provider fail")
        } else {
            Readiness::Ready
        }
    }

    fn reload_certificates(&self) -> Result<(), ReconfigureError> {
        Ok(())
    }

    fn reconfigure<'a>(
        &'a self,
        settings: &'a ClusterSettings,
    ) -> BoxFuture<'a, Result<(), ReconfigureError>> {
        *self.grants.write() = Arc::new(Grants::of(settings));
        ready(Ok(())).boxed()
    }

    fn tell_digest(&self) {}

    fn prepare_stop(&self) -> BoxFuture<'_, ()> {
        ready(()).boxed()
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        ready(()).boxed()
    }

    fn failed(&self) -> BoxFuture<'_, Failure> {
        pending().boxed()
    }
}
