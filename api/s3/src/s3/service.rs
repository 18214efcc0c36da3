//! The HTTP service: routes, authenticates and dispatches each request.

use std::convert::Infallible;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use bytes::Bytes;
use futures_util::FutureExt as _;
use http::header::{AUTHORIZATION, CONNECTION, CONTENT_TYPE, EXPECT, ORIGIN};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, Version};
use http_body::Body;
use raft_trace::Instrument as _;

use super::auth::{
    AuthConfig, AuthError, AuthRequest, PayloadMode, SigningKeys, VerifiedAuth, parse_ignoring_token,
    parse_version_two,
};
use super::body::BodyResources;
use super::code::ErrorCode;
use super::config::{S3Config, S3Options};
use super::cors;
use super::error::{Framing, S3Error};
use super::incoming::{Payload, Tracked};
use super::misdirected;
use super::observe::{RequestObserver, RequestRecord, Watch};
use super::ops::{COPY_SOURCE, Call, DocumentMemory, FORM_MEMORY, Waiters, dispatch, post_object};
use super::reply::{Content, Reply, ReplyBody};
use super::request::{
    Headers, Query, Target, bucket_of_host, check_amz_headers, echo_customer_key, guard, host,
    refuse_blocked_key, request_context, route,
};
use super::shares;
use super::signer::{refused_session, session_token};
use super::sts::{self, IamService, TokenService};
use super::website::{self, WebsiteEndpoint};
use super::xml::{self, DECLARATION, ErrorContext, error as error_document};
use crate::port::{
    BucketName, Caller, Client, Connection, ObjectGateway, Operation, RequestId, RequestInfo, SecretKey,
};

/// The S3 front end of one node. Cheap to clone; every connection has one.
///
/// Answers every request, so it never fails. It knows nothing of sockets: header and idle timeouts,
/// TLS and the number of connections are the listener's.
pub struct S3Service<G> {
    inner: Arc<Inner<G>>,
}

pub(crate) struct Inner<G> {
    pub(crate) gateway: G,
    pub(crate) config: S3Config,
    pub(crate) auth: AuthConfig,
    pub(crate) bodies: BodyResources,
    pub(crate) documents: DocumentMemory,
    pub(crate) forms: DocumentMemory,
    pub(crate) waiters: Waiters,
    signing_keys: SigningKeys,
    observer: Arc<dyn RequestObserver>,
    ids: RequestIds,
    sts: OnceLock<Arc<dyn TokenService>>,
    pub(super) iam: OnceLock<Arc<dyn IamService>>,
}

/// The request extension of [`S3Service::handle_as`].
#[derive(Clone)]
struct Authenticated(Caller);

/// The response type for gateway `G`.
pub type Answer<G> = Response<ReplyBody<<G as ObjectGateway>::ReadBody>>;

impl<G> Clone for S3Service<G> {
    fn clone(&self) -> Self {
        Self {
            inner: Arc::clone(&self.inner),
        }
    }
}

impl<G> std::fmt::Debug for S3Service<G> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("S3Service")
            .field("config", &self.inner.config)
            .finish_non_exhaustive()
    }
}

impl<G: ObjectGateway> S3Service<G> {
    /// Creates a front end for `gateway`. `bodies` is shared across the process.
    #[must_use]
    pub fn new(
        gateway: G,
        config: S3Config,
        bodies: BodyResources,
        observer: Arc<dyn RequestObserver>,
    ) -> Self {
        let inner = Inner {
            gateway,
            auth: config.auth(),
            documents: DocumentMemory::new(config.limits.document_memory),
            forms: DocumentMemory::new(FORM_MEMORY),
            waiters: Waiters::default(),
            config,
            bodies,
            signing_keys: SigningKeys::new(),
            observer,
            ids: RequestIds::new(),
            sts: OnceLock::new(),
            iam: OnceLock::new(),
        };
        Self {
            inner: Arc::new(inner),
        }
    }

    /// Also serves STS on `POST /`. Only the first call has an effect.
    #[must_use]
    pub fn with_sts(self, tokens: Arc<dyn TokenService>) -> Self {
        self.inner.sts.get_or_init(|| tokens);
        self
    }

    /// Also serves the IAM API, beside STS. Only the first call has an effect.
    pub fn serve_iam(&self, iam: Arc<dyn IamService>) {
        self.inner.iam.get_or_init(|| iam);
    }

    /// The gateway behind this front end.
    pub fn gateway(&self) -> &G {
        &self.inner.gateway
    }

    /// The observer of its requests.
    pub fn observer(&self) -> Arc<dyn RequestObserver> {
        Arc::clone(&self.inner.observer)
    }

    /// Answers an unsigned request for a caller that was authenticated in another way.
    pub async fn handle_as<B>(&self, caller: Caller, mut request: Request<B>) -> Answer<G>
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        request.extensions_mut().insert(Authenticated(caller));
        self.handle(request).await
    }

    /// Answers one request.
    pub async fn handle<B>(&self, request: Request<B>) -> Answer<G>
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let (parts, body) = request.into_parts();
        let (body, progress) = Tracked::new(body);
        // The listener may have assigned an id already, which its own log lines use.
        let named = parts.extensions.get::<RequestId>().copied();
        let id = named.unwrap_or_else(|| self.inner.ids.next());
        let mut watch = Watch::new(Arc::clone(&self.inner.observer), id, &parts, progress);
        let timings = watch.start_timings();
        let requester = watch.requester.clone();
        // A panic fails only this request. Its state is discarded and its connection closed.
        let mut extra = HeaderMap::new();
        let answering = AssertUnwindSafe(
            requester.scope(timings.scope(self.inner.answer(&parts, body, &mut watch, &mut extra))),
        )
        .catch_unwind();
        let outcome = match answering.await {
            Ok(outcome) => outcome
                .map_err(|error| misdirected::explain(&parts, error, self.inner.config.domain.is_some())),
            Err(_) => Err(S3Error::new(ErrorCode::InternalError).close()),
        };
        let mut response = finish(&parts, outcome, watch, &self.inner.config.host_id);
        response.headers_mut().extend(extra);
        response
    }
}

impl<G, B> hyper::service::Service<Request<B>> for S3Service<G>
where
    G: ObjectGateway,
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    type Response = Answer<G>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn call(&self, request: Request<B>) -> Self::Future {
        let service = self.clone();
        Box::pin(async move { Ok(service.handle(request).await) })
    }
}

impl<G: ObjectGateway> Inner<G> {
    /// `extra` gets the headers that a success and an error both carry.
    async fn answer<B>(
        self: &Arc<Self>,
        parts: &Parts,
        body: Tracked<B>,
        watch: &mut Watch,
        extra: &mut HeaderMap,
    ) -> Result<Reply<G::ReadBody>, S3Error>
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        guard(parts)?;
        let host = host(parts)?;
        if let Some(endpoint) = parts.extensions.get::<WebsiteEndpoint>() {
            return Ok(Box::pin(website::answer(&self.gateway, endpoint, parts, watch, extra)).await);
        }
        let target = Target::parse(parts.uri.path(), host, self.config.domain.as_deref())?;
        if let Some(tokens) = self.sts.get().filter(|_| sts::is_request(parts, &target)) {
            cors::allow_sts(parts, extra);
            return Box::pin(sts::answer(self, &**tokens, parts, body, watch)).await;
        }
        let record = watch.record();
        record.bucket = target.bucket().cloned();
        record.key = target.key().cloned();
        let query = Query::of_request(&parts.method, parts.uri.query())?;
        let copies = parts.headers.contains_key(COPY_SOURCE)
            || query
                .hoisted()
                .any(|(name, _)| name.eq_ignore_ascii_case(COPY_SOURCE));
        let operation = route(&parts.method, &target, &query, copies)?;
        watch.set_operation(operation);
        let record = watch.record();

        let info = RequestInfo {
            id: record.id,
            operation,
        };
        // A browser needs the CORS headers to read an authentication error too.
        if let Some(bucket) = target.bucket().filter(|_| parts.headers.contains_key(ORIGIN)) {
            Box::pin(self.add_cors_headers(parts, &info, bucket, extra)).await;
        }
        match (operation, target.bucket()) {
            (Operation::Preflight, None) if self.sts.get().is_some() => {
                cors::allow_sts(parts, extra);
                return cors::preflight(parts, extra);
            }
            (Operation::Preflight, _) => return cors::preflight(parts, extra),
            (Operation::PostObject, Some(bucket)) => {
                return Box::pin(post_object(self, parts, body, (info, bucket), watch)).await;
            }
            _ => {}
        }
        let mut client = Client::of(&parts.headers, &parts.extensions);
        let (view, caller, mode) = if let Some(Authenticated(caller)) = parts.extensions.get() {
            let (view, _) = self
                .gateway
                .identify(self.gateway.begin(&info), caller.access_key())
                .await?;
            self.gateway
                .confirm_session(&view, caller)
                .map_err(|error| refused_session(error, record))?;
            if caller.context().client.auth_type.is_some() {
                client.clone_from(&caller.context().client);
            }
            (view, caller.clone(), PayloadMode::Unsigned)
        } else {
            let token = session_token(parts, &query).map_err(|error| refused(&error, record))?;
            let auth = parse_auth(
                parse_ignoring_token,
                parts,
                &target,
                &query,
                &self.auth,
                &self.config.options,
                self.config.domain.as_deref(),
            );
            let auth = auth.map_err(|error| refused(&error, record))?;
            let (view, caller, verified) = self
                .authenticate(&auth, token, &info, record)
                .instrument(raft_trace::span!("authenticate"))
                .await?;
            auth.describe(&mut client);
            (view, caller, verified.payload)
        };
        let is_anonymous = caller.is_anonymous();
        if !is_anonymous {
            record.access_key = Some(Arc::clone(caller.access_key()));
            record.user = Some(Arc::clone(caller.user()));
        }
        watch.admit(parts)?;
        let record = watch.record();
        self.gateway.admit(&caller)?;
        extra.extend(
            self.gateway
                .staleness(&view)
                .map(|staleness| (STALE, (staleness.as_secs() + 1).into())),
        );
        let documents = match target.bucket() {
            Some(bucket) => self.gateway.bucket_documents(&view, bucket).await?,
            None => Arc::default(),
        };
        cors::add_headers(&documents, parts, operation, extra);

        let headers = Headers::new(&parts.headers, &query)?;
        check_amz_headers(&headers, &parts.method, operation, self.config.encryption)?;
        let caller = caller.with_context(request_context(operation, &headers, connection(parts), client)?);
        if !parts.method.is_safe() {
            refuse_blocked_key(caller.context(), &documents)?;
        }
        if self.config.domain.is_none() && misdirected::looks_host_style(operation, parts, &query) {
            Box::pin(self.refuse_bucket_in_host(parts, &info, &caller)).await?;
        }
        let call = Call {
            service: self,
            parts,
            host,
            target: &target,
            query: &query,
            headers: &headers,
            view,
            caller,
            id: record.id,
            documents: &documents,
        };
        let mut reply = dispatch(operation, call, Payload { body, mode })
            .await
            .inspect_err(|error| {
                if is_anonymous && error.code() == ErrorCode::AccessDenied {
                    record.unauthenticated = Some(MISSING_CREDENTIALS);
                }
            })?;
        echo_customer_key(&headers, &mut reply.headers);
        Ok(reply)
    }

    /// The URL that the client has used, without its query.
    pub(super) fn request_url(&self, parts: &Parts, host: &str) -> String {
        let scheme = match parts.extensions.get::<Connection>() {
            Some(connection) if connection.is_https => "https",
            Some(_) => "http",
            None => self.config.scheme.as_str(),
        };
        format!("{scheme}://{host}{}", parts.uri.path())
    }

    /// Without a view there are no headers, and the request itself reports why.
    async fn add_cors_headers(
        &self,
        parts: &Parts,
        info: &RequestInfo,
        bucket: &BucketName,
        extra: &mut HeaderMap,
    ) {
        let Ok(view) = self.gateway.identify_anonymous(self.gateway.begin(info)).await else {
            return;
        };
        let documents = self.gateway.bucket_documents(&view, bucket).await;
        cors::add_headers(&documents.unwrap_or_default(), parts, info.operation, extra);
    }

    /// Verifies the signature while the barrier runs, and decides on the snapshot after it.
    async fn authenticate(
        &self,
        auth: &AuthRequest<'_>,
        token: Option<&str>,
        info: &RequestInfo,
        record: &mut RequestRecord,
    ) -> Result<(G::View, Caller, VerifiedAuth), S3Error> {
        if token.is_some() {
            let access_key = auth
                .access_key()
                .ok_or_else(|| refused(&AuthError::SessionToken, record))?;
            let verify = |secret: &SecretKey| auth.verify(Some(secret), &self.signing_keys);
            return self.verify_signer(info, access_key, token, verify, record).await;
        }
        let Some(access_key) = auth.access_key() else {
            if !info.operation.may_be_anonymous() {
                record.unauthenticated = Some(MISSING_CREDENTIALS);
                return Err(ErrorCode::AccessDenied.into());
            }
            let verified = auth
                .verify(None, &self.signing_keys)
                .map_err(|error| refused(&error, record))?;
            return Ok((
                self.gateway.identify_anonymous(self.gateway.begin(info)).await?,
                Caller::anonymous(),
                verified,
            ));
        };
        let barrier = self.gateway.begin(info);
        let early = self.gateway.candidate(access_key).map(|candidate| {
            let verified = auth.verify(Some(&candidate.secret), &self.signing_keys);
            (candidate, verified)
        });
        let (view, credential) = self.gateway.identify(barrier, access_key).await?;
        let Some(credential) = credential else {
            let error = match auth.verify(None, &self.signing_keys) {
                Err(error) => error,
                Ok(_) => AuthError::InvalidAccessKeyId(access_key.into()),
            };
            return Err(refused(&error, record));
        };
        let verified = match early {
            Some((candidate, verified)) if candidate.secret.is(&credential.secret) => verified,
            Some(_) | None => auth.verify(Some(&credential.secret), &self.signing_keys),
        };
        let verified = verified.map_err(|error| refused(&error, record))?;
        Ok((view, Caller::verified(credential), verified))
    }
}

pub(super) fn connection(parts: &Parts) -> Connection {
    parts.extensions.get().copied().unwrap_or_default()
}

/// Parses the signature of a request with `parse`, or as version 2 if that is allowed.
pub(super) fn parse_auth<'r>(
    parse: impl FnOnce(&'r Parts, &AuthConfig, SystemTime) -> Result<AuthRequest<'r>, AuthError>,
    parts: &'r Parts,
    target: &Target,
    query: &Query<'_>,
    config: &AuthConfig,
    options: &S3Options,
    domain: Option<&str>,
) -> Result<AuthRequest<'r>, AuthError> {
    let now = raft_time::wall();
    let allows_v2 = if parts.headers.contains_key(AUTHORIZATION) {
        options.header_v2
    } else {
        options.presigned_v2
    };
    match parse(parts, config, now) {
        Err(AuthError::VersionTwo) if allows_v2 => {
            let virtual_hosted = domain
                .zip(host(parts).ok())
                .is_some_and(|(domain, host)| bucket_of_host(host, domain).is_some());
            parse_version_two(parts, target, query, virtual_hosted, now)
        }
        other => other,
    }
}

/// Adds the common headers, and turns an error into its document.
pub(super) fn finish<R>(
    parts: &Parts,
    outcome: Result<Reply<R>, S3Error>,
    mut watch: Watch,
    host_id: &str,
) -> Response<ReplyBody<R>> {
    let id = watch.record().id;
    let outcome = match outcome {
        // A download from blobs was admitted before it was opened. This covers every other source.
        Ok(reply) => match reply.content {
            Content::Stream { remaining, .. } => shares::admit(&watch.requester, remaining).map(|()| reply),
            _ => Ok(reply),
        },
        Err(error) => Err(watch.requester.refusal().map_or(error, shares::slow_down)),
    };
    let mut framing = if watch.body_ended() && watch.requester.refusal().is_none() {
        Framing::Sound
    } else {
        Framing::Doubtful
    };
    let mut reply = outcome.unwrap_or_else(|error| {
        if error.framing() == Framing::Doubtful {
            framing = Framing::Doubtful;
        }
        watch.failed(&error, parts);
        refusal(parts, &error, &mut watch, host_id)
    });
    watch.record().status = Some(reply.status);
    reply.headers.insert(REQUEST_ID, id_header(id));
    reply.headers.insert(
        HOST_ID,
        HeaderValue::from_str(host_id).unwrap_or(HeaderValue::from_static("-")),
    );
    let ends = framing == Framing::Doubtful || (expects_continue(parts) && !watch.has_body());
    if ends && parts.version <= Version::HTTP_11 {
        reply.headers.insert(CONNECTION, CLOSE);
    }
    reply.into_response(watch)
}

/// Builds an error response.
fn refusal<R>(parts: &Parts, error: &S3Error, watch: &mut Watch, host_id: &str) -> Reply<R> {
    let mut reply = Reply::empty(error.status());
    for (name, value) in error.headers() {
        reply.headers.insert(name.clone(), value.clone());
    }
    if parts.method == Method::HEAD {
        return reply;
    }
    let is_sts = watch.is_sts();
    let record = watch.record();
    let context = ErrorContext {
        bucket: record.bucket.as_ref(),
        key: record.key.as_ref(),
        resource: parts.uri.path(),
        request_id: record.id,
        host_id,
    };
    let document = if is_sts {
        xml::sts::error(error, record.id)
    } else {
        error_document(error, &context)
    };
    reply
        .headers
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    reply.content = Content::Whole([DECLARATION, &document].concat().into());
    reply
}

pub(super) const MISSING_CREDENTIALS: &str = "missing_credentials";
const REQUEST_ID: HeaderName = HeaderName::from_static("x-amz-request-id");
const HOST_ID: HeaderName = HeaderName::from_static("x-amz-id-2");
const STALE: HeaderName = HeaderName::from_static("x-holdfast-stale-seconds");
const CLOSE: HeaderValue = HeaderValue::from_static("close");

fn id_header(id: RequestId) -> HeaderValue {
    HeaderValue::from_bytes(&id.digits()).unwrap_or(HeaderValue::from_static("-"))
}

/// Whether the client waits for `100 Continue`. None is sent for an empty body. After getting a final response instead,
/// aws-cli misreads the next response on the connection and hangs for a minute, so such a connection is closed.
fn expects_continue(parts: &Parts) -> bool {
    parts
        .headers
        .get(EXPECT)
        .is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue"))
}

pub(super) fn refused(error: &AuthError, record: &mut RequestRecord) -> S3Error {
    record.unauthenticated = Some(error.reason());
    error.into()
}

/// Generates request ids: unique within a process, and very likely across processes. A listener that generates the ids
/// itself passes each one as a request extension.
#[derive(Debug)]
pub struct RequestIds {
    seed: u64,
    count: AtomicU64,
}

impl Default for RequestIds {
    fn default() -> Self {
        Self::new()
    }
}

impl RequestIds {
    /// Starts from a random number.
    #[must_use]
    pub fn new() -> Self {
        // Without randomness, ids repeat across restarts, which only makes logs confusing.
        Self {
            seed: getrandom::u64().unwrap_or_default(),
            count: AtomicU64::new(0),
        }
    }

    /// Applies a bijection (the SplitMix64 finaliser), so ids never repeat.
    pub fn next(&self) -> RequestId {
        let count = self.count.fetch_add(1, Ordering::Relaxed);
        let mut mixed = self.seed.wrapping_add(count.wrapping_mul(0x9E37_79B9_7F4A_7C15));
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        RequestId::new(mixed ^ (mixed >> 31))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::RequestIds;

    #[test]
    fn no_two_requests_have_the_same_id() {
        let ids = RequestIds::new();
        let drawn: HashSet<_> = (0..10_000).map(|_| ids.next()).collect();
        assert_eq!(drawn.len(), 10_000);
    }
}
