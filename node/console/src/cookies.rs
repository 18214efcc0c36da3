//! The console's cookies. They have no `Path`, so they apply to the console's path as the browser sees it.

use std::time::Duration;

use http::HeaderMap;
use http::header::{COOKIE, SET_COOKIE};
use node_server::lifecycle::ConsoleClient;

use crate::console::Console;
use crate::problem::Problem;
use crate::reply::Reply;

/// Browsers silently drop a cookie whose name and value exceed 4,096 bytes.
const MAX_VALUE: usize = 4_000;

pub(crate) struct Cookie {
    name: &'static str,
    same_site: &'static str,
}

pub(crate) const SESSION: Cookie = Cookie {
    name: "holdfast_session",
    same_site: "Strict",
};

/// A sign-on in progress. The identity provider's redirect would not carry a `Strict` cookie.
pub(crate) const SIGN_ON: Cookie = Cookie {
    name: "holdfast_sign_on",
    same_site: "Lax",
};

impl Cookie {
    pub(crate) fn read<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        headers
            .get_all(COOKIE)
            .iter()
            .flat_map(|header| header.as_bytes().split(|byte| *byte == b';'))
            .filter_map(|cookie| str::from_utf8(cookie).ok()?.trim().split_once('='))
            .find_map(|(name, value)| (name == self.name).then_some(value))
    }
}

impl Console {
    pub(crate) fn with_cookie(
        &self,
        mut reply: Reply,
        client: ConsoleClient,
        cookie: &Cookie,
        value: &str,
        age: Duration,
    ) -> Result<Reply, Problem> {
        if value.len() > MAX_VALUE {
            return Err(Problem::invalid(format!(
                "This login needs a cookie of more than {MAX_VALUE} bytes. Log in from the start page, or ask an administrator for fewer roles."
            )));
        }
        let Cookie { name, same_site } = cookie;
        let secure = if self.is_secure(client) { "; Secure" } else { "" };
        let seconds = age.as_secs();
        let header = format!("{name}={value}; Max-Age={seconds}; HttpOnly; SameSite={same_site}{secure}");
        reply
            .headers_mut()
            .append(SET_COOKIE, header.parse().map_err(Problem::internal)?);
        Ok(reply)
    }
}
