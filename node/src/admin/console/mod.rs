//! The web console: server-rendered pages over the admin services and the object gateway.
//!
//! All paths have one segment below `ui.path` and all links are relative, so the console also works below another path
//! of a reverse proxy. Object keys travel in the query, where browsers do not normalize them.

mod actions;
mod archive;
mod charts;
mod context;
mod copying;
mod deleting;
mod html;
mod objects;
mod pages;
mod session;
mod share;
mod store;

use std::sync::Arc;

use api::s3::S3Service;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, LOCATION};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use parking_lot::RwLock;

use super::Administrator;
use crate::config::ConsoleConfig;
use crate::http::Throttle;
use crate::lifecycle::{ConsoleBody, ConsoleClient};
use crate::objects::Gateway;
use context::{Params, Problem};
use store::StoreFactory;

type Reply = Response<ConsoleBody>;

/// Sent with every response that does not set its own value.
const HEADERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; media-src 'self'; \
         connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cache-control", "no-store"),
];

const ASSETS: [(&str, &str, &str); 4] = [
    ("console.css", "text/css", include_str!("assets/console.css")),
    ("console.js", "text/javascript", include_str!("assets/console.js")),
    ("upload.js", "text/javascript", include_str!("assets/upload.js")),
    ("icon.svg", "image/svg+xml", include_str!("assets/icon.svg")),
];

#[derive(Debug)]
pub(crate) struct Console {
    administrator: Administrator,
    stores: StoreFactory,
    config: RwLock<Arc<ConsoleConfig>>,
    /// Locked during a login, so that parallel guesses are counted and bcrypt takes one core at most.
    logins: tokio::sync::Mutex<Throttle>,
}

impl Console {
    pub(crate) fn new(administrator: Administrator, s3: S3Service<Gateway>, config: ConsoleConfig) -> Self {
        Self {
            administrator,
            stores: StoreFactory::new(s3),
            config: RwLock::new(Arc::new(config)),
            logins: Throttle::new(session::MAX_FAILURES, session::FAILURE_WINDOW).into(),
        }
    }

    /// Takes over a reloaded section, except for the path, which the listener keeps.
    pub(crate) fn reconfigure(&self, mut config: ConsoleConfig) {
        config.path.clone_from(&self.config().path);
        *self.config.write() = Arc::new(config);
    }

    fn config(&self) -> Arc<ConsoleConfig> {
        Arc::clone(&self.config.read())
    }

    pub(crate) async fn answer(&self, client: ConsoleClient, request: Request<Incoming>) -> Reply {
        let is_page = request.method() == Method::GET;
        let mut response = Box::pin(self.route(client, request))
            .await
            .unwrap_or_else(|problem| {
                if is_page {
                    html::problem(None, &problem)
                } else {
                    reply(problem.status, "text/plain; charset=utf-8", problem.message)
                }
            });
        for (name, value) in HEADERS {
            response
                .headers_mut()
                .entry(name)
                .or_insert(HeaderValue::from_static(value));
        }
        response
    }

    async fn route(&self, client: ConsoleClient, request: Request<Incoming>) -> Result<Reply, Problem> {
        let config = self.config();
        let uri = request.uri().clone();
        let method = request.method().clone();
        let Some(page) = uri
            .path()
            .strip_prefix(&config.path)
            .and_then(|rest| rest.strip_prefix('/'))
        else {
            return redirect(&format!(
                "{}/",
                config.path.rsplit('/').next().unwrap_or_default()
            ));
        };
        if page.contains('/') {
            return redirect(&"../".repeat(page.matches('/').count()));
        }
        if let Some((_, kind, text)) = ASSETS.iter().find(|(name, ..)| *name == page) {
            return Ok(reply(StatusCode::OK, kind, *text));
        }
        let params = Params::parse(uri.query().unwrap_or_default().as_bytes())?;
        let is_read = method == Method::GET || method == Method::HEAD;
        match page {
            "login" if is_read => return Ok(html::login(StatusCode::OK, None)),
            "login" => return self.log_in(client, request).await,
            "share" if is_read => return self.open_share(client, params, request).await,
            _ => {}
        }
        // These pages are needed most when there is no quorum.
        let allows_stale = is_read && matches!(page, "" | "logs");
        let sender = api::port::Client::of(request.headers(), request.extensions());
        let Some(mut context) = self
            .session_context(client, sender, request.headers(), params, allows_stale)
            .await?
        else {
            return if is_read {
                redirect("login")
            } else {
                Err(Problem::new(
                    StatusCode::UNAUTHORIZED,
                    "Your session has ended. Log in again.",
                ))
            };
        };
        if !is_read && !context.has_csrf_token(request.headers()) {
            return Err(Problem::new(
                StatusCode::FORBIDDEN,
                "This page belongs to another session. Reload it and try again.",
            ));
        }
        match page {
            "data" => objects::forward(&context, request).await,
            "zip" if is_read => archive::download(&context).await,
            _ if is_read => Ok(Box::pin(pages::render(&context, page)).await),
            "logout" if method == Method::POST => context.log_out().await,
            _ if method == Method::POST => {
                context.params.extend(Params::of_form(request).await?);
                Ok(Box::pin(actions::run(&context, page)).await?.into())
            }
            _ => Err(Problem::new(
                StatusCode::METHOD_NOT_ALLOWED,
                "The console takes only GET and POST here.",
            )),
        }
    }
}

fn reply(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Reply {
    let mut response = Response::new(
        Full::new(body.into())
            .map_err(|never| match never {})
            .boxed_unsync(),
    );
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

fn redirect(location: &str) -> Result<Reply, Problem> {
    let mut response = reply(StatusCode::SEE_OTHER, "text/plain", "");
    response
        .headers_mut()
        .insert(LOCATION, location.parse().map_err(Problem::invalid)?);
    Ok(response)
}
