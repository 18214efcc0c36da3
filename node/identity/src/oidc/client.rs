//! Sends one request to an issuer, within limits of time and size. Redirects are not followed.

use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, USER_AGENT};
use http::request::Builder;
use http::{StatusCode, Uri};
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use node_common::chain;
use node_common::https::{self, Trust};
use node_config::IssuerSettings;
use node_server::lifecycle::AssembleError;
use serde_json::Value;

use super::OidcError;

const TIMEOUT: Duration = Duration::from_secs(5);
pub(super) const MAX_RESPONSE: usize = 256 * 1024;

/// Logs the cause, which may name internal addresses, and returns an error without it.
pub(super) fn unavailable(issuer: &IssuerSettings, cause: &str) -> OidcError {
    let name = issuer.name.as_str();
    tracing::warn!(issuer = name, cause, "a request to an identity provider failed");
    OidcError::Unavailable(format!(
        "The identity provider {name} is unreachable or misconfigured. Try again later; the node's log has the cause."
    ))
}

/// As [`unavailable`], for a request to `url`.
pub(super) fn failed_at(issuer: &IssuerSettings, url: &str, cause: &str) -> OidcError {
    unavailable(issuer, &format!("{}: {cause}", for_log(url)))
}

/// Omits the user, path and query, any of which may hold a token.
fn for_log(url: &str) -> String {
    let origin = node_common::url_origin(url);
    if url.ends_with("/.well-known/openid-configuration") {
        format!("the discovery document at {origin}")
    } else {
        origin
    }
}

/// Whether a discovered endpoint uses HTTPS. An issuer without TLS, which is on loopback, may name others there.
pub(super) fn is_secure(issuer_url: &str, endpoint: &str) -> bool {
    let Ok(uri) = endpoint.parse::<Uri>() else {
        return false;
    };
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_loopback =
        host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    match uri.scheme_str() {
        Some("https") => true,
        Some("http") => is_loopback && issuer_url.starts_with("http://"),
        _ => false,
    }
}

pub(super) async fn get(issuer: &IssuerSettings, url: &str) -> Result<Value, OidcError> {
    let (status, document) = send(issuer, url, Builder::new(), Bytes::new()).await?;
    if status != StatusCode::OK || !document.is_object() {
        let cause = format!("responded with {status}; expected 200 and a JSON object");
        return Err(failed_at(issuer, url, &cause));
    }
    Ok(document)
}

/// A response that is not JSON is returned as null.
pub(super) async fn send(
    issuer: &IssuerSettings,
    url: &str,
    head: Builder,
    body: Bytes,
) -> Result<(StatusCode, Value), OidcError> {
    let url = &internal(issuer, url);
    let cause = match tokio::time::timeout(TIMEOUT, Box::pin(round_trip(issuer, url, head, body))).await {
        Ok(Ok(response)) => return Ok(response),
        Ok(Err(error)) => chain(&*error),
        Err(_) => format!("no response within {TIMEOUT:?}"),
    };
    Err(failed_at(issuer, url, &cause))
}

/// Moves a URL under the issuer's, or on the same host, to `internal_url`.
fn internal(issuer: &IssuerSettings, url: &str) -> String {
    let moved = |from: &str, to: &str| {
        let rest = url
            .strip_prefix(from.trim_end_matches('/'))
            .filter(|rest| rest.starts_with('/'))?;
        Some(format!("{}{rest}", to.trim_end_matches('/')))
    };
    let origin = |url: &str| Vec::from_iter(url.split('/').take(3)).join("/");
    let internal = issuer.internal_url.as_deref();
    let moved =
        internal.and_then(|to| moved(&issuer.url, to).or_else(|| moved(&origin(&issuer.url), &origin(to))));
    moved.unwrap_or_else(|| url.to_owned())
}

async fn round_trip(
    issuer: &IssuerSettings,
    url: &str,
    head: Builder,
    body: Bytes,
) -> Result<(StatusCode, Value), AssembleError> {
    let request = head
        .uri(url)
        .header(ACCEPT, "application/json, application/jwk-set+json")
        .header(USER_AGENT, https::USER_AGENT)
        .body(Full::new(body))?;
    // Requests are rare, and a client for each one picks up a renewed CA file.
    let url = url.to_owned();
    let ca_file = issuer.ca_file.clone();
    let trust = raft_time::spawn_blocking(move || Trust::for_url(&url, ca_file.as_deref())).await??;
    let client: Client<_, Full<Bytes>> = Client::builder(TokioExecutor::new())
        .pool_max_idle_per_host(0)
        .build(https::connector(trust)?);
    let (response, mut frames) = client.request(request).await?.into_parts();
    let mut content = Vec::new();
    while let Some(frame) = frames.frame().await {
        content.extend_from_slice(&frame?.into_data().unwrap_or_default());
        if content.len() > MAX_RESPONSE {
            return Err(format!("the response has more than {MAX_RESPONSE} bytes").into());
        }
    }
    Ok((
        response.status,
        serde_json::from_slice(&content).unwrap_or_default(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_logged_url_has_no_token() {
        assert_eq!(for_log("https://a:token@id.test/token?token"), "https://id.test");
        assert_eq!(
            for_log("https://id.test/token/.well-known/openid-configuration"),
            "the discovery document at https://id.test"
        );
    }
}
