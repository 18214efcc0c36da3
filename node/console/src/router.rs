//! Routes a request to an asset, a login step, a page or an action.

use http::{HeaderValue, Method, Request, StatusCode};
use hyper::body::Incoming;
use node_server::lifecycle::ConsoleClient;

use crate::console::Console;
use crate::login::Destination;
use crate::objects::{archive, share};
use crate::params::Params;
use crate::problem::Problem;
use crate::reply::{Reply, redirect, reply, with_translated_error};
use crate::{actions, login, objects, pages};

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

const ASSETS: [(&str, &str, &str); 13] = [
    ("console.css", "text/css", include_str!("assets/console.css")),
    ("console.js", "text/javascript", include_str!("assets/console.js")),
    ("dialogs.js", "text/javascript", include_str!("assets/dialogs.js")),
    ("folders.js", "text/javascript", include_str!("assets/folders.js")),
    ("forms.js", "text/javascript", include_str!("assets/forms.js")),
    ("listing.js", "text/javascript", include_str!("assets/listing.js")),
    (
        "messages.js",
        "text/javascript",
        include_str!("assets/messages.js"),
    ),
    ("page.js", "text/javascript", include_str!("assets/page.js")),
    (
        "requests.js",
        "text/javascript",
        include_str!("assets/requests.js"),
    ),
    ("sorting.js", "text/javascript", include_str!("assets/sorting.js")),
    ("steps.js", "text/javascript", include_str!("assets/steps.js")),
    ("upload.js", "text/javascript", include_str!("assets/upload.js")),
    ("icon.svg", "image/svg+xml", include_str!("assets/icon.svg")),
];

impl Console {
    /// Handles one request. A failure becomes an error page or a plain-text response.
    pub async fn answer(&self, client: ConsoleClient, request: Request<Incoming>) -> Reply {
        let is_page = request.method() == Method::GET;
        let mut response = Box::pin(self.route(client, request))
            .await
            .unwrap_or_else(|problem| {
                if is_page {
                    pages::error_page(None, &problem)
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
            "share" if is_read => return share::open(self, client, params, request).await,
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
            "data" if is_read => objects::forward(&context, request).await,
            "data" => with_translated_error(objects::forward(&context, request).await?).await,
            "zip" if is_read => archive::download(&context).await,
            _ if is_read => Ok(Box::pin(pages::render(&context, page)).await),
            "logout" if method == Method::POST => context.log_out().await,
            _ if method == Method::POST => {
                // Only a browser has a page that can be stale, and it sends `Origin` with every POST.
                let is_browser = request.headers().contains_key(http::header::ORIGIN);
                context.params.extend(Params::of_form(request).await?);
                if is_browser {
                    crate::revisions::require(page, &context.params)?;
                }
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
