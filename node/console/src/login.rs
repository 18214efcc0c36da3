//! The login page, and the way back to the page that was opened.

use http::header::HOST;
use http::uri::Authority;
use http::{Request, StatusCode};
use maud::html;
use node_config::OidcSettings;
use node_identity::grants::oidc_settings;
use node_server::lifecycle::ConsoleClient;

use crate::context::Problem;
use crate::html::{brand, document, name, prose, url};
use crate::{Console, Reply};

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
    /// The console's origin as the browser sees it.
    pub(crate) fn origin(&self, client: ConsoleClient, host: &Authority) -> String {
        let scheme = if self.is_secure(client) { "https" } else { "http" };
        format!("{scheme}://{host}")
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
                    label { "Name or access key" input name="access_key" required autofocus[issuers.is_empty()] autocomplete="username" autocapitalize="none"; }
                    label { "Password or secret key" input name="secret_key" type="password" required autocomplete="current-password"; }
                    button.primary[issuers.is_empty()] { "Log in" }
                }
            }
        };
        let status = problem.map_or(StatusCode::OK, |problem| problem.status);
        document(status, "Log in", "", &body)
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
