//! The web console: server-rendered pages over the admin services and the object gateway.
//!
//! All paths have one segment below `ui.path` and all links are relative, so the console also works below another path
//! of a reverse proxy. Object keys travel in the query, where browsers do not normalize them.
//!
//! Internal to Holdfast: items are public only for the other crates of the workspace.

#![doc(hidden)]

mod actions;
mod archive;
mod attributes;
mod bucket_settings;
mod calls;
mod charts;
mod client_configs;
mod context;
mod cookies;
mod copying;
mod credentials;
mod deleting;
mod html;
mod invitations;
mod login;
mod new_backend;
mod objects;
mod pages;
mod selection;
mod session;
mod share;
mod sign_on;
mod store;
mod tags;
mod wording;

use std::sync::Arc;

use api_s3::s3::S3Service;
use bytes::Bytes;
use context::{Params, Problem};
use credentials::KeyChanges;
use http::header::{CONTENT_TYPE, LOCATION};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use login::Destination;
use node_admin::Administrator;
use node_config::ConsoleConfig;
use node_server::http::Throttle;
use node_server::lifecycle::{ConsoleBody, ConsoleClient};
use node_storage::objects::Gateway;
use parking_lot::RwLock;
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

const ASSETS: [(&str, &str, &str); 7] = [
    ("console.css", "text/css", include_str!("assets/console.css")),
    ("console.js", "text/javascript", include_str!("assets/console.js")),
    ("forms.js", "text/javascript", include_str!("assets/forms.js")),
    ("listing.js", "text/javascript", include_str!("assets/listing.js")),
    ("sorting.js", "text/javascript", include_str!("assets/sorting.js")),
    ("upload.js", "text/javascript", include_str!("assets/upload.js")),
    ("icon.svg", "image/svg+xml", include_str!("assets/icon.svg")),
];

#[derive(Debug)]
pub struct Console {
    services: calls::Services,
    stores: StoreFactory,
    config: RwLock<Arc<ConsoleConfig>>,
    /// Locked during a login, so that parallel guesses are counted and bcrypt takes one core at most.
    logins: tokio::sync::Mutex<Throttle>,
    /// Apart from `logins`, so that a slow or broken issuer blocks no password login.
    sign_ons: Throttle,
    key_changes: KeyChanges,
}

impl Console {
    pub fn new(administrator: Administrator, s3: S3Service<Gateway>, config: ConsoleConfig) -> Self {
        Self {
            services: calls::Services::new(administrator),
            stores: StoreFactory::new(s3),
            config: RwLock::new(Arc::new(config)),
            logins: Throttle::new(session::MAX_FAILURES, session::FAILURE_WINDOW).into(),
            sign_ons: Throttle::new(sign_on::MAX_FAILURES, session::FAILURE_WINDOW),
            key_changes: KeyChanges::new(),
        }
    }

    /// Applies a reloaded section, except for the path, which the listener keeps.
    pub fn reconfigure(&self, mut config: ConsoleConfig) {
        config.path.clone_from(&self.config().path);
        *self.config.write() = Arc::new(config);
    }

    fn config(&self) -> Arc<ConsoleConfig> {
        Arc::clone(&self.config.read())
    }

    pub async fn answer(&self, client: ConsoleClient, request: Request<Incoming>) -> Reply {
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
        let host = login::host_of(&request);
        match page {
            "login" if is_read => {
                let next = Destination::new(params.get("next"));
                return Ok(self.login_page(&next, None).await);
            }
            "login" => return self.log_in(client, request).await,
            "sign-on" if is_read => return Ok(Box::pin(self.start_sign_on(client, host, &params)).await),
            "callback" if is_read => {
                return Box::pin(self.finish_sign_on(client, request.headers(), &params)).await;
            }
            "share" if is_read => return self.open_share(client, params, request).await,
            _ => {}
        }
        // These pages are needed most when there is no quorum.
        let allows_stale = is_read && matches!(page, "" | "logs");
        let sender = api_s3::port::Client::of(request.headers(), request.extensions());
        let Some(mut context) = self
            .session_context(client, sender, request.headers(), params, allows_stale)
            .await?
        else {
            return if is_read {
                let opened = format!("{page}?{}", uri.query().unwrap_or_default());
                redirect(&Destination::new(&opened).login_link())
            } else {
                Err(Problem::new(
                    StatusCode::UNAUTHORIZED,
                    "Your session has ended. Log in again.",
                ))
            };
        };
        context.host = host;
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
                let (done, warnings) =
                    node_cluster::warnings::collect(Box::pin(actions::run(&context, page))).await;
                Ok(done?.with_warnings(&warnings).into())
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
