//! The credentials that sign a request.

use aws_lc_rs::hmac;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use cluster_tests_kit::sigv4::Signer;
use http::HeaderMap;

use super::server::value_after;

/// The secret of every configured key.
pub(super) const SECRET: &str = "a-secret-of-the-tests";
/// The table's query parameters that Signature Version 2 does not cover.
const UNSIGNED_IN_V2: [&str; 6] = [
    "metadata=",
    "delimiter=",
    "list-type=",
    "max-keys=",
    "max-uploads=",
    "prefix=",
];

#[derive(Clone)]
pub(super) struct Caller {
    /// Its name in policies.
    pub(super) user: String,
    pub(super) access_key: String,
    pub(super) token: Option<String>,
    pub(super) secret: String,
}

impl Caller {
    /// The key of a configured user.
    pub(super) fn key(user: &str) -> Self {
        Self {
            user: user.to_owned(),
            access_key: user.to_owned(),
            token: None,
            secret: SECRET.to_owned(),
        }
    }

    /// The session in an STS response.
    pub(super) fn issued(user: &str, response: &str) -> Result<Self, String> {
        Ok(Self {
            user: user.to_owned(),
            access_key: value_after(response, "<AccessKeyId>")?,
            token: Some(value_after(response, "<SessionToken>")?),
            secret: value_after(response, "<SecretAccessKey>")?,
        })
    }

    pub(super) fn signer(&self, service: &str, time: jiff::Timestamp) -> Signer {
        Signer::for_service(service, &self.access_key, &self.secret, "us-east-1", time)
    }

    /// Signs a request that has neither `Content-MD5` nor `Content-Type`.
    pub(super) fn sign_v2(&self, method: &str, target: &str, headers: &mut HeaderMap, time: jiff::Timestamp) {
        let date = time.strftime("%a, %d %b %Y %H:%M:%S GMT").to_string();
        let mut names: Vec<_> = headers.keys().map(http::HeaderName::as_str).collect();
        names.retain(|name| name.starts_with("x-amz-"));
        names.sort_unstable();
        let mut lines = vec![format!("{method}\n\n\n{date}")];
        for name in names {
            lines.push(format!("{name}:{}", headers[name].to_str().unwrap()));
        }
        lines.push(resource_v2(target));
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, self.secret.as_bytes());
        let signature = BASE64_STANDARD.encode(hmac::sign(&key, lines.join("\n").as_bytes()));
        let authorization = format!("AWS {}:{signature}", self.access_key);
        headers.insert("date", date.parse().unwrap());
        headers.insert("authorization", authorization.parse().unwrap());
    }
}

fn resource_v2(target: &str) -> String {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let mut signed: Vec<_> = query.split_terminator('&').collect();
    signed.retain(|pair| !UNSIGNED_IN_V2.iter().any(|name| pair.starts_with(*name)));
    signed.sort_unstable();
    let separator = if signed.is_empty() { "" } else { "?" };
    format!("{path}{separator}{}", signed.join("&").replace("%3A", ":"))
}
