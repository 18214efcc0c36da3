//! Handles one request to a pass-through bucket.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use http::header::{CONTENT_LENGTH, VARY};
use http::request::Parts;
use http::{Method, Request, StatusCode};
use raft_trace::span;
use raft_trace::timings::Cause;

use super::{Forward, Provider, Users, access, listing, location, upload};
use crate::port::{self, Credential, RequestId};
use crate::s3::auth::{AuthConfig, PayloadMode, SigningKeys, parse, unverified_payload};
use crate::s3::body::{BodyKind, BodyResources, BodySpec};
use crate::s3::error::S3Error;
use crate::s3::incoming::{Payload, Tracked};
use crate::s3::observe::{RequestObserver, RequestRecord, Watch};
use crate::s3::ops::COPY_SOURCE;
use crate::s3::reply::{Content, Reply, ReplyBody};
use crate::s3::request::{Query, Target, guard, host, route};
use crate::s3::service::{finish, parse_auth, refused};
use crate::s3::{ErrorCode, RequestIds, S3Options};

/// The largest body of a POST. Completing an upload of 10,000 parts takes half of it.
const MAX_POST: u64 = 4 << 20;
/// Bodies up to this size are verified before the provider is contacted.
const BUFFERED: u64 = 64 << 10;
/// The user of all requests if signatures are not checked.
const ANY_CLIENT: &str = "anonymous";

type Pieces = BoxStream<'static, Result<Bytes, port::Error>>;

/// A response of the [`ProxyService`].
pub type ProxyAnswer = http::Response<ReplyBody<Pieces>>;

/// The settings of a [`ProxyService`]. Start from the default and set fields.
#[derive(Debug, Default)]
pub struct ProxyConfig {
    /// The buckets that are passed through; `None` for all of the account.
    pub buckets: Option<BTreeSet<String>>,
    /// Whether requests are served without checking who sent them.
    pub allows_any_client: bool,
    /// The domain of virtual-hosted requests.
    pub domain: Option<String>,
    /// The region that requests must be signed for; any if there is none.
    pub region: Option<String>,
    /// Names this node in `x-amz-id-2`.
    pub host_id: String,
    /// The largest PUT in bytes.
    pub max_put: u64,
    /// The options that the other front end has too.
    pub options: S3Options,
}

/// The front end of pass-through buckets.
pub struct ProxyService {
    config: ProxyConfig,
    auth: AuthConfig,
    users: Arc<dyn Users>,
    provider: Arc<dyn Provider>,
    bodies: BodyResources,
    observer: Arc<dyn RequestObserver>,
    signing_keys: SigningKeys,
    ids: RequestIds,
}

impl ProxyService {
    /// A front end before `provider`.
    pub fn new(
        config: ProxyConfig,
        users: Arc<dyn Users>,
        provider: Arc<dyn Provider>,
        bodies: BodyResources,
        observer: Arc<dyn RequestObserver>,
    ) -> Self {
        let auth = AuthConfig {
            region: config.region.as_deref().map(Box::from),
        };
        Self {
            config,
            auth,
            users,
            provider,
            bodies,
            observer,
            signing_keys: SigningKeys::new(),
            ids: RequestIds::new(),
        }
    }

    /// Whether a request is for a pass-through bucket.
    pub fn serves(&self, parts: &Parts) -> bool {
        let target =
            host(parts).and_then(|host| Target::parse(parts.uri.path(), host, self.config.domain.as_deref()));
        target.is_ok_and(|target| target.bucket().is_some_and(|bucket| self.passes(bucket.as_str())))
    }

    fn passes(&self, bucket: &str) -> bool {
        self.config
            .buckets
            .as_ref()
            .is_none_or(|buckets| buckets.contains(bucket))
    }

    /// Answers one request.
    pub async fn handle<B>(&self, request: Request<B>) -> ProxyAnswer
    where
        B: http_body::Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let (parts, body) = request.into_parts();
        let (body, progress) = Tracked::new(body);
        let id = parts
            .extensions
            .get::<RequestId>()
            .copied()
            .unwrap_or_else(|| self.ids.next());
        let mut watch = Watch::new(Arc::clone(&self.observer), id, &parts, progress);
        let timings = watch.start_timings();
        let requester = watch.requester.clone();
        let outcome = requester
            .scope(timings.scope(self.answer(&parts, body, &mut watch)))
            .await;
        finish(&parts, outcome, watch, &self.config.host_id)
    }

    async fn answer<B>(
        &self,
        parts: &Parts,
        body: Tracked<B>,
        watch: &mut Watch,
    ) -> Result<Reply<Pieces>, S3Error>
    where
        B: http_body::Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        guard(parts)?;
        let record = watch.record();
        let target = Target::parse(parts.uri.path(), host(parts)?, self.config.domain.as_deref())?;
        target.bucket().map_or(Ok(()), access::refuse_alias)?;
        (record.bucket, record.key) = (target.bucket().cloned(), target.key().cloned());
        let query = Query::parse(parts.uri.query())?;
        record.operation = route(
            &parts.method,
            &target,
            &query,
            parts.headers.contains_key(COPY_SOURCE),
        )
        .ok();
        if parts.method == Method::OPTIONS {
            return self.preflight(parts, &target).await;
        }
        // A form has its signature in the body, so it would be refused as anonymous.
        if parts.method == Method::POST && target.key().is_none() && access::is_form(&parts.headers) {
            return Err(access::NO_FORMS.into());
        }
        if !self.config.allows_any_client {
            self.users.refresh().await?;
        }
        let (credential, mode) =
            span!("authenticate").in_scope(|| self.authenticate(parts, &target, &query, record))?;
        watch.admit(parts)?;
        let may_use = |bucket: &str| {
            self.passes(bucket)
                && credential
                    .as_ref()
                    .is_none_or(|credential| self.users.may_use(credential, bucket))
        };
        let is_admin = credential
            .as_ref()
            .is_some_and(|credential| self.users.is_access_admin(credential));

        let mut request = access::forward(parts, &target, &query)?;
        if request
            .source
            .as_ref()
            .is_some_and(|source| !self.passes(&source.bucket))
        {
            let why = "A pass-through bucket can only copy from another pass-through bucket.";
            return Err(S3Error::with_message(ErrorCode::NotImplemented, why));
        }
        access::authorize(&request, may_use, is_admin)?;
        let failure = Arc::<OnceLock<_>>::default();
        self.attach_body(parts, Payload { body, mode }, &mut request, Arc::clone(&failure))
            .await?;
        let timer = watch
            .resume_timings()
            .timer(|| Cause::Backend("(pass-through)".to_owned()));
        timer.set_running(true);
        let response = self.provider.send(request).await;
        drop(timer);
        if let Some(error) = failure.get() {
            return Err((*error).into());
        }
        let (mut head, mut body) = response?.into_parts();
        if parts.method == Method::POST && query.has("uploadId") && head.status == StatusCode::OK {
            head.headers.remove(CONTENT_LENGTH);
            body = location::replace(body, location::client_url(parts, host(parts)?));
        }
        if parts.method == Method::GET && head.status == StatusCode::OK {
            body = match target {
                Target::Service => listing::allowed_buckets(&body.text().await?, may_use)?.into(),
                Target::Bucket(_) => listing::without_own_objects(body.text().await?)?.into(),
                Target::Object(..) => body,
            };
        }
        let stream = body.stream.map_err(|error| {
            tracing::warn!(%error, "a pass-through response broke off");
            port::Error::Internal
        });
        let content = match body.length {
            _ if parts.method == Method::HEAD => Content::Empty,
            Some(0) => Content::Empty,
            Some(remaining) => Content::Stream {
                stream: stream.boxed(),
                remaining,
            },
            None => Content::Unsized(stream.boxed()),
        };
        Ok(Reply {
            status: head.status,
            headers: head.headers,
            content,
        })
    }

    /// Browsers do not sign preflights, so the client sees only the provider's CORS headers.
    async fn preflight(&self, parts: &Parts, target: &Target) -> Result<Reply<Pieces>, S3Error> {
        let request = access::preflight(parts, target);
        access::authorize(&request, |bucket| self.passes(bucket), false)?;
        let response = self.provider.send(request).await?;
        if response.status().is_client_error() {
            return Err(ErrorCode::AccessForbidden.into());
        }
        let mut reply = Reply::empty(response.status());
        for (name, value) in response.headers() {
            if name == VARY || name.as_str().starts_with("access-control-") {
                reply.headers.append(name, value.clone());
            }
        }
        Ok(reply)
    }

    /// The credential is `None` if any client is allowed.
    fn authenticate(
        &self,
        parts: &Parts,
        target: &Target,
        query: &Query<'_>,
        record: &mut RequestRecord,
    ) -> Result<(Option<Arc<Credential>>, PayloadMode), S3Error> {
        let ProxyConfig { options, domain, .. } = &self.config;
        if self.config.allows_any_client {
            record.user = Some(ANY_CLIENT.into());
            return Ok((
                None,
                unverified_payload(parts).map_err(|error| refused(&error, record))?,
            ));
        }
        let auth = parse_auth(
            parse,
            parts,
            target,
            query,
            &self.auth,
            options,
            domain.as_deref(),
        );
        let auth = auth.map_err(|error| refused(&error, record))?;
        let Some(access_key) = auth.access_key() else {
            record.unauthenticated = Some("missing_credentials");
            return Err(ErrorCode::AccessDenied.into());
        };
        let credential = self.users.credential(access_key);
        let verified = auth.verify(
            credential.as_ref().map(|credential| &credential.secret),
            &self.signing_keys,
        );
        let verified = verified.map_err(|error| refused(&error, record))?;
        let credential = credential.ok_or(ErrorCode::InvalidAccessKeyId)?;
        (record.access_key, record.user) = (
            Some(Arc::clone(&credential.access_key)),
            Some(Arc::clone(&credential.user)),
        );
        Ok((Some(credential), verified.payload))
    }

    async fn attach_body<B>(
        &self,
        parts: &Parts,
        payload: Payload<B>,
        request: &mut Forward,
        failure: Arc<OnceLock<port::BodyError>>,
    ) -> Result<(), S3Error>
    where
        B: http_body::Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let (kind, limit) = match parts.method {
            Method::PUT => (
                BodyKind::Document,
                if request.key.is_empty() {
                    MAX_POST
                } else {
                    self.config.max_put
                },
            ),
            Method::POST if request.parameter("uploadId").is_some() => (BodyKind::Completion, MAX_POST),
            Method::POST => (BodyKind::Document, MAX_POST),
            Method::GET | Method::HEAD | Method::DELETE => return payload.expect_none(),
            _ => return Err(ErrorCode::MethodNotAllowed.into()),
        };
        let spec = BodySpec::parse(parts, payload.mode, kind, limit)?;
        let is_streamed = parts.method == Method::PUT && spec.length() > BUFFERED;
        let (checksum, trailer) = spec.checksum();
        let body = self.bodies.open(spec, payload.body);
        if is_streamed {
            upload::add_checksum(&mut request.headers, checksum);
            let trailer = trailer.filter(|_| self.provider.stores_plaintext());
            request.body = upload::streamed(body, trailer, &mut request.headers, failure);
            return Ok(());
        }
        let bytes = upload::buffered(body, &mut request.headers).await?;
        if parts.method == Method::POST && request.key.is_empty() {
            access::check_deletions(&bytes)?;
        }
        request.body = bytes.into();
        Ok(())
    }
}
