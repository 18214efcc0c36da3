//! Sends signed requests to a webhook.

use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, RETRY_AFTER, USER_AGENT};
use http::{Request, Uri, response};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_util::rt::TokioExecutor;
use node_common::https::{self, MAX_REDIRECTS, Trust};
use node_common::targets::Access;
use node_common::{Webhook, chain};

use super::throttle::Throttle;

pub(crate) struct Client {
    http: hyper_util::client::legacy::Client<https::Connector, Full<Bytes>>,
    access: Access,
    pub(crate) throttle: Throttle,
}

pub(crate) async fn client(webhook: &Webhook, access: Access) -> Result<Client, String> {
    let url = webhook.url.to_string();
    let ca_file = access.ca_file.clone();
    let loading = raft_time::spawn_blocking(move || Trust::for_url(&url, ca_file.as_deref()));
    let trust = loading.await.map_err(|error| error.to_string())??;
    let connector = https::connector(trust).map_err(|error| error.to_string())?;
    Ok(Client {
        http: hyper_util::client::legacy::Client::builder(TokioExecutor::new()).build(connector),
        access,
        throttle: Throttle::default(),
    })
}

pub(crate) async fn post(
    client: &Client,
    webhook: &Webhook,
    content_type: &str,
    body: Bytes,
) -> Result<(), String> {
    send(client, webhook, Some((content_type, body))).await.map(drop)
}

/// Posts `content`, a content type and a body, or sends a GET if there is none. Returns the body of the response.
/// Follows only the redirects that repeat a POST, and sends to no other server than the configured one.
pub(super) async fn send(
    client: &Client,
    webhook: &Webhook,
    content: Option<(&str, Bytes)>,
) -> Result<Bytes, String> {
    let mut url = webhook.url.clone();
    for _ in 0..=MAX_REDIRECTS {
        let (head, response) = send_to(client, webhook, &url, content.clone()).await?;
        let status = head.status;
        match status.as_u16() {
            200..=299 => return Ok(response),
            307 | 308 => url = https::redirect_target(&url, &head.headers)?,
            301..=303 => {
                return Err(format!(
                    "the endpoint responds with {status}; configure the final URL"
                ));
            }
            _ => {
                client.throttle.pause(retry_after(&head).unwrap_or_default());
                return Err(format!("the endpoint responds with {status}"));
            }
        }
        if url.authority() != webhook.url.authority() {
            return Err("the endpoint redirects to another host or port; configure the final URL".to_owned());
        }
    }
    Err(format!(
        "more than {MAX_REDIRECTS} redirects; configure the final URL"
    ))
}

fn retry_after(head: &response::Parts) -> Option<Duration> {
    let text = head.headers.get(RETRY_AFTER)?.to_str().ok()?;
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = jiff::fmt::rfc2822::parse(text).ok()?.timestamp();
    date.duration_since(raft_time::timestamp()).try_into().ok()
}

async fn send_to(
    client: &Client,
    webhook: &Webhook,
    url: &Uri,
    content: Option<(&str, Bytes)>,
) -> Result<(response::Parts, Bytes), String> {
    let (request, body) = match content {
        Some((content_type, body)) => (Request::post(url).header(CONTENT_TYPE, content_type), body),
        None => (Request::get(url), Bytes::new()),
    };
    let mut request = request.header(USER_AGENT, https::USER_AGENT);
    if let Some(token) = &client.access.token {
        request = request.header(AUTHORIZATION, format!("Bearer {}", token.as_str()).into_bytes());
    } else if let Some((user, password)) = &client.access.login {
        let login = STANDARD.encode(format!("{user}:{}", password.as_str()));
        request = request.header(AUTHORIZATION, format!("Basic {login}"));
    }
    if let Some(secret) = &webhook.secret {
        let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), &body);
        request = request.header(
            "x-webhook-signature",
            format!("sha256={}", hex::encode(signature)),
        );
    }
    let request = request.body(Full::new(body)).map_err(|error| error.to_string())?;
    let response = client
        .http
        .request(request)
        .await
        .map_err(|error| chain(&error))?;
    let (head, content) = response.into_parts();
    // The status alone decides the result, so an overlong or broken body counts as empty.
    let content = Limited::new(content, 64 << 10).collect().await;
    Ok((
        head,
        content.map(|content| content.to_bytes()).unwrap_or_default(),
    ))
}
