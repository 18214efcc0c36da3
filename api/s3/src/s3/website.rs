//! Serves buckets as static websites.
//!
//! Every read is anonymous. Credentials, SSE-C keys and the query are ignored, so a request can name neither a listing
//! nor a version.

use std::sync::Arc;

use http::header::{ACCEPT_RANGES, ALLOW, CONTENT_TYPE, ETAG, LAST_MODIFIED, LOCATION};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use raft_types::reserved::WEBSITE_REDIRECT;

use super::code::ErrorCode;
use super::cors;
use super::error::S3Error;
use super::observe::Watch;
use super::ops::website_page;
use super::percent::{Plus, decode, encode_for_listing};
use super::reply::{Content, Reply};
use super::request::{bucket_of_host, host, without_port};
use super::service::connection;
use crate::documents::website::{Redirect, Website};
use crate::port::{
    BucketName, Caller, Client, FindObject, Found, ObjectGateway, ObjectKey, Operation, RequestContext,
    RequestInfo,
};

/// Escaped in every `Location`. Browsers read a backslash as a slash.
const UNSAFE_IN_URL: &AsciiSet = &CONTROLS.add(b' ').add(b'\\');

/// The extension of requests that arrive on the website listener.
#[derive(Debug, Clone)]
pub struct WebsiteEndpoint {
    /// Its subdomains name buckets.
    pub domain: Option<Arc<str>>,
}

pub(super) async fn answer<G: ObjectGateway>(
    gateway: &G,
    endpoint: &WebsiteEndpoint,
    parts: &Parts,
    watch: &mut Watch,
    extra: &mut HeaderMap,
) -> Reply<G::ReadBody> {
    let served = serve(gateway, endpoint, parts, watch, extra).await;
    served.unwrap_or_else(|error| {
        watch.failed(&error, parts);
        error_page(&error, &parts.method)
    })
}

async fn serve<G: ObjectGateway>(
    gateway: &G,
    endpoint: &WebsiteEndpoint,
    parts: &Parts,
    watch: &mut Watch,
    extra: &mut HeaderMap,
) -> Result<Reply<G::ReadBody>, S3Error> {
    let operation = match parts.method {
        Method::GET => Operation::GetObject,
        Method::HEAD => Operation::HeadObject,
        Method::OPTIONS => Operation::Preflight,
        _ => {
            let allowed = HeaderValue::from_static("GET, HEAD, OPTIONS");
            return Err(S3Error::new(ErrorCode::MethodNotAllowed).header(ALLOW, allowed));
        }
    };
    watch.set_operation(operation);
    let path = parts.uri.path().strip_prefix('/').ok_or(ErrorCode::InvalidUri)?;
    let key = decode(path, Plus::Literal).map_err(|_| ErrorCode::InvalidUri)?;
    let name = without_port(host(parts)?)
        .trim_end_matches('.')
        .to_ascii_lowercase();
    let domain = endpoint.domain.as_deref();
    // The alias of a snapshot is not a valid name.
    let subdomain = domain.and_then(|domain| BucketName::new(bucket_of_host(&name, domain)?).ok());
    let info = RequestInfo {
        id: watch.record().id,
        operation,
    };
    let view = gateway.identify_anonymous(gateway.begin(&info)).await?;
    let found = gateway.website(&view, name, subdomain).await?;
    let (bucket, website) = found.ok_or(ErrorCode::NoSuchWebsiteConfiguration)?;
    watch.record().bucket = Some(bucket.clone());
    watch.record().key = ObjectKey::new(&key).ok();
    watch.admit(parts)?;
    let documents = gateway.bucket_documents(&view, &bucket).await?;
    cors::add_headers(&documents, parts, operation, extra);
    if operation == Operation::Preflight {
        return cors::preflight(parts, extra);
    }
    if let Some((rule, rest)) = website.redirect(&key, None) {
        return follow(rule, parts, &key, rest);
    }
    let mut visit = Visit {
        gateway,
        view,
        bucket,
        parts,
    };
    let error = match visit.page(&website, &key).await {
        Ok(reply) => return Ok(reply),
        Err(error) => error,
    };
    let status = error.code().status();
    if let Some((rule, rest)) = website.redirect(&key, Some(status)) {
        return follow(rule, parts, &key, rest);
    }
    watch.failed(&error, parts);
    visit.error_document(&website, status).await.ok_or(error)
}

/// The reads of one request. Its methods take `&mut self` because a view need not be `Sync`.
struct Visit<'r, G: ObjectGateway> {
    gateway: &'r G,
    view: G::View,
    bucket: BucketName,
    parts: &'r Parts,
}

impl<G: ObjectGateway> Visit<'_, G> {
    async fn find(&mut self, key: &str) -> Result<Found<G::Handle>, S3Error> {
        let mut context = RequestContext::of(connection(self.parts));
        context.client = Client::of(&self.parts.headers, &self.parts.extensions);
        let caller = Caller::anonymous().with_context(context);
        let request = FindObject {
            bucket: self.bucket.clone(),
            key: ObjectKey::new(key).map_err(|_| ErrorCode::KeyTooLong)?,
            part: None,
        };
        Ok(self.gateway.find_page(&self.view, caller, request).await?)
    }

    async fn page(&mut self, website: &Website, key: &str) -> Result<Reply<G::ReadBody>, S3Error> {
        let parts = self.parts;
        let index = website.index().unwrap_or_default();
        let is_directory = key.is_empty() || key.ends_with('/');
        let suffix = if is_directory { index } else { "" };
        let found = match self.find(&format!("{key}{suffix}")).await {
            Err(error) if !is_directory && error.code().status().is_client_error() => {
                return match self.find(&format!("{key}/{index}")).await {
                    Ok(_) => {
                        let path = format!("{}/", encode_for_listing(key));
                        redirect(StatusCode::FOUND, &target(&path, parts))
                    }
                    Err(failure) if failure.code().status().is_server_error() => Err(failure),
                    Err(_) => Err(error),
                };
            }
            found => found?,
        };
        if let Some(location) = found.info.metadata.reserved(WEBSITE_REDIRECT) {
            return redirect(StatusCode::MOVED_PERMANENTLY, location);
        }
        website_page(self.gateway, found, &parts.method, &parts.headers).await
    }

    async fn error_document(&mut self, website: &Website, status: StatusCode) -> Option<Reply<G::ReadBody>> {
        let applies = matches!(status.as_u16(), 400 | 403 | 404);
        let found = self.find(website.error().filter(|_| applies)?).await.ok()?;
        let unconditional = HeaderMap::new();
        let page = website_page(self.gateway, found, &self.parts.method, &unconditional);
        let mut reply = page.await.ok()?;
        reply.status = status;
        for name in [ACCEPT_RANGES, ETAG, LAST_MODIFIED] {
            reply.headers.remove(name);
        }
        Some(reply)
    }
}

/// `rest` is what follows the rule's prefix in `key`. A replacement may add a query or a fragment; a key cannot.
/// A replacement's leading slash means the site's root.
fn follow<R>(rule: &Redirect, parts: &Parts, key: &str, rest: &str) -> Result<Reply<R>, S3Error> {
    let path = match (&rule.replace_key_with, &rule.replace_key_prefix_with) {
        (Some(whole), _) => whole.trim_start_matches('/').to_owned(),
        (None, Some(prefix)) => format!("{}{}", prefix.trim_start_matches('/'), encode_for_listing(rest)),
        (None, None) => encode_for_listing(key).into_owned(),
    };
    let own = if connection(parts).is_https {
        "https"
    } else {
        "http"
    };
    let scheme = rule.protocol.as_deref().unwrap_or(own);
    let host = rule.host_name.as_deref().unwrap_or(host(parts)?);
    let status = StatusCode::from_u16(rule.http_redirect_code.unwrap_or(301));
    let status = status.map_err(|_| ErrorCode::InternalError)?;
    redirect(status, &format!("{scheme}://{host}{}", target(&path, parts)))
}

/// An absolute path with the request's query. It never begins with `//`, which would name another host.
fn target(path: &str, parts: &Parts) -> String {
    let path = match path.strip_prefix('/') {
        Some(rest) => format!("/%2F{rest}"),
        None => format!("/{path}"),
    };
    match parts.uri.query() {
        Some(query) if !path.contains(['?', '#']) => format!("{path}?{query}"),
        _ => path,
    }
}

fn redirect<R>(status: StatusCode, location: &str) -> Result<Reply<R>, S3Error> {
    let location = utf8_percent_encode(location, UNSAFE_IN_URL).to_string();
    let location = HeaderValue::try_from(location).map_err(|_| ErrorCode::InternalError)?;
    let mut reply = Reply::empty(status);
    reply.headers.insert(LOCATION, location);
    Ok(reply)
}

fn error_page<R>(error: &S3Error, method: &Method) -> Reply<R> {
    let status = error.code().status();
    let mut reply = Reply::empty(status);
    reply.headers.extend(error.headers().iter().cloned());
    let html = HeaderValue::from_static("text/html; charset=utf-8");
    reply.headers.insert(CONTENT_TYPE, html);
    if *method != Method::HEAD {
        let code = error.name();
        let message = quick_xml::escape::escape(error.message());
        let page = format!("<!doctype html><title>{status}</title><h1>{status}</h1><p>{code}: {message}\n");
        reply.content = Content::Whole(page.into());
    }
    reply
}
