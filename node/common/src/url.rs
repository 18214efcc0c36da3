//! Displays configured URLs, whose user info, path and query may hold a token.

use http::Uri;

/// The scheme, host and port of a URL or of `host:port`. Empty if the text is neither.
pub fn url_origin(text: &str) -> String {
    let url: Uri = text.parse().unwrap_or_default();
    let scheme = url.scheme_str().map(|scheme| format!("{scheme}://"));
    let host = url.host().map(str::to_owned);
    let port = url.port_u16().map(|port| format!(":{port}"));
    [scheme, host, port].into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origin_omits_every_secret_part() {
        for (url, origin) in [
            (
                "https://user:token@host:8443/token?token#token",
                "https://host:8443",
            ),
            ("https://host/token@token/token", "https://host"),
            ("https://host?token", "https://host"),
            ("http://[::1]:80/token", "http://[::1]:80"),
            ("host:4317", "host:4317"),
            ("a token", ""),
        ] {
            assert_eq!(url_origin(url), origin, "{url}");
        }
    }
}
