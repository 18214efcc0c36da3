//! Posts a signed body to a webhook.

use aws_lc_rs::hmac;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, USER_AGENT};
use http::{Request, Uri, response};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_util::rt::TokioExecutor;
use node_common::https::{self, MAX_REDIRECTS, Trust};
use node_common::{Webhook, chain};

pub(crate) type Client = hyper_util::client::legacy::Client<https::Connector, Full<Bytes>>;

pub(crate) async fn client(webhook: &Webhook) -> Result<Client, String> {
    let url = webhook.url.to_string();
    let loading = raft_time::spawn_blocking(move || Trust::for_url(&url, None));
    let trust = loading.await.map_err(|error| error.to_string())??;
    let connector = https::connector(trust).map_err(|error| error.to_string())?;
    Ok(hyper_util::client::legacy::Client::builder(TokioExecutor::new()).build(connector))
}

/// Follows only the redirects that repeat a POST, and sends an event to no other server than the configured one.
pub(crate) async fn post(
    client: &Client,
    webhook: &Webhook,
    content_type: &str,
    body: Bytes,
) -> Result<(), String> {
    let mut url = webhook.url.clone();
    for _ in 0..=MAX_REDIRECTS {
        let head = post_to(client, webhook, &url, content_type, body.clone()).await?;
        let status = head.status;
        match status.as_u16() {
            200..=299 => return Ok(()),
            307 | 308 => url = https::redirect_target(&url, &head.headers)?,
            301..=303 => {
                return Err(format!(
                    "the endpoint responds with {status}; configure the final URL"
                ));
            }
            _ => return Err(format!("the endpoint responds with {status}")),
        }
        if url.authority() != webhook.url.authority() {
            return Err("the endpoint redirects to another host or port; configure the final URL".to_owned());
        }
    }
    Err(format!(
        "more than {MAX_REDIRECTS} redirects; configure the final URL"
    ))
}

async fn post_to(
    client: &Client,
    webhook: &Webhook,
    url: &Uri,
    content_type: &str,
    body: Bytes,
) -> Result<response::Parts, String> {
    let mut request = Request::post(url)
        .header(CONTENT_TYPE, content_type)
        .header(USER_AGENT, https::USER_AGENT);
    if let Some(secret) = &webhook.secret {
        let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), &body);
        request = request.header(
            "x-webhook-signature",
            format!("sha256={}", hex::encode(signature)),
        );
    }
    let request = request.body(Full::new(body)).map_err(|error| error.to_string())?;
    let response = client.request(request).await.map_err(|error| chain(&error))?;
    let (head, content) = response.into_parts();
    // The body is read only so that the connection can be reused.
    drop(Limited::new(content, 64 << 10).collect().await);
    Ok(head)
}
