//! The login page, its form, and the redirect after a login.

use http::header::{HOST, ORIGIN};
use http::uri::Authority;
use http::{HeaderMap, Request, StatusCode};
use hyper::body::Incoming;
use maud::html;
use node_config::OidcSettings;
use node_identity::grants::oidc_settings;
use node_server::lifecycle::ConsoleClient;

use crate::console::Console;
use crate::context::session::LIFETIME;
use crate::cookies::SESSION;
use crate::html::{brand, document, name, prose, url};
use crate::params::Params;
use crate::problem::Problem;
use crate::reply::{Reply, redirect};

/// A destination must fit into the sign-on cookie.
const MAX_DESTINATION: usize = 2_000;
/// A DNS name and a port.
const MAX_HOST: usize = 260;

/// The page and query to open after a login. It cannot lead out of the console.
#[derive(Default)]
pub(crate) struct Destination(String);

impl Destination {
    /// Anything but a console page becomes the start page.
    pub(crate) fn new(link: &str) -> Self {
        let (page, query) = link.split_once('?').unwrap_or((link, ""));
        let is_page = page.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-');
        let is_query = query.bytes().all(|byte| byte.is_ascii_graphic());
        let is_login = matches!(page, "login" | "logout" | "sign-on" | "callback");
        if !is_page || !is_query || is_login || link.len() > MAX_DESTINATION {
            return Self::default();
        }
        Self(if query.is_empty() { page } else { link }.to_owned())
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    pub(crate) fn link(&self) -> String {
        format!("./{}", self.0)
    }

    /// The login page that continues here.
    pub(crate) fn login_link(&self) -> String {
        if self.0.is_empty() {
            "login".to_owned()
        } else {
            url("login", &[("next", self.as_str())])
        }
    }
}

/// The host and port that the browser has addressed. It needs no quoting in URLs and configuration files.
pub(crate) fn host_of<B>(request: &Request<B>) -> Option<Authority> {
    let host = match request.uri().authority() {
        Some(authority) => authority.as_str(),
        None => request.headers().get(HOST)?.to_str().ok()?,
    };
    let is_plain = host
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte));
    host.parse().ok().filter(|_| is_plain && host.len() <= MAX_HOST)
}

pub(crate) fn no_host() -> Problem {
    Problem::invalid("The request has no valid Host header. A reverse proxy must pass it unchanged.")
}

impl Console {
    pub(crate) async fn log_in(
        &self,
        client: ConsoleClient,
        request: Request<Incoming>,
    ) -> Result<Reply, Problem> {
        let form = match login_form(request).await {
            Ok(form) => form,
            Err(problem) => return Ok(self.login_page(&Destination::default(), Some(&problem)).await),
        };
        let next = Destination::new(form.get("next"));
        match self.start_session(client, &form).await {
            Ok(token) => self.with_cookie(redirect(&next.link())?, client, &SESSION, &token, LIFETIME),
            Err(problem) => Ok(self.login_page(&next, Some(&problem)).await),
        }
    }

    /// Contacts no issuer, and needs no quorum.
    pub(crate) async fn login_page(&self, next: &Destination, problem: Option<&Problem>) -> Reply {
        let policy = match self.state(true).await {
            Ok((_, policy)) => policy,
            Err(_) => self.stores.parts().access.policy(),
        };
        let issuers: Vec<_> = oidc_settings(&*policy)
            .into_iter()
            .flat_map(OidcSettings::enabled_issuers)
            .filter(|issuer| issuer.client_id.is_some())
            .collect();
        let login_label = if self.config().admin.is_some() {
            "Access key, or the name of the admin login"
        } else {
            "Access key"
        };
        let body = html! {
            main.alone {
                form.card method="post" action="login" {
                    (brand())
                    h1 { "Log in" }
                    @if let Some(problem) = problem { p.error role="alert" { (prose(&problem.message)) } }
                    // These are links, because `form-action 'self'` stops a form's redirect to another site.
                    @for issuer in &issuers {
                        a.button.primary href=(url("sign-on", &[("issuer", issuer.name.as_str()), ("next", next.as_str())])) {
                            span { "Log in with " (name(&issuer.display_name)) }
                        }
                    }
                    @if !issuers.is_empty() { p.or { "or" } }
                    input type="hidden" name="next" value=(next.as_str());
                    label { (login_label) input name="access_key" required autofocus[issuers.is_empty()] autocomplete="username" autocapitalize="none"; }
                    label { "Password or secret key" input name="secret_key" type="password" required autocomplete="current-password"; }
                    button.primary[issuers.is_empty()] { "Log in" }
                }
            }
        };
        let status = problem.map_or(StatusCode::OK, |problem| problem.status);
        document(status, "Log in", "", &body)
    }
}

async fn login_form(request: Request<Incoming>) -> Result<Params, Problem> {
    if is_cross_origin(request.headers()) {
        return Err(Problem::new(
            StatusCode::FORBIDDEN,
            "That login came from another site. Log in here instead.",
        ));
    }
    Params::of_form(request).await
}

/// Browsers send `Sec-Fetch-Site` only to HTTPS origins and localhost.
fn is_cross_origin(headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    match (text("sec-fetch-site"), text(ORIGIN.as_str())) {
        (Some(site), _) => site != "same-origin" && site != "none",
        (None, Some(origin)) => origin.split_once("://").map(|(_, host)| host) != text(HOST.as_str()),
        (None, None) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn destination_keeps_page_and_query() {
        let next = Destination::new("browse?bucket=b&prefix=a%2F");
        assert_eq!(next.link(), "./browse?bucket=b&prefix=a%2F");
        assert_eq!(
            next.login_link(),
            "login?next=browse%3Fbucket%3Db%26prefix%3Da%252F"
        );
        assert_eq!(Destination::new("jobs?").login_link(), "login?next=jobs");
        assert_eq!(Destination::new("?").login_link(), "login");
    }

    #[test]
    fn destination_stays_in_the_console() {
        let long = format!("browse?{}", "a".repeat(MAX_DESTINATION));
        for link in [
            "https://elsewhere.invalid",
            "//elsewhere.invalid",
            "\\\\elsewhere.invalid",
            "javascript:alert(1)",
            "../bucket/page",
            "%2e%2e",
            "jobs?\r\nx: y",
            "sign-on?issuer=corp",
            long.as_str(),
        ] {
            assert_eq!(Destination::new(link).link(), "./", "{link}");
        }
    }

    #[test]
    fn only_a_plain_host_is_used() {
        let host = |text: &str| host_of(&Request::builder().header(HOST, text).body(()).unwrap());
        assert_eq!(host("[::1]:9000").unwrap().host(), "[::1]");
        for text in ["", "a@b", "a/b", "a$(b)", "a'b"] {
            assert!(host(text).is_none(), "{text}");
        }
    }
}
