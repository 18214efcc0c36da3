//! Resolves the `Location` of a redirect.

use http::header::LOCATION;
use http::{HeaderMap, Uri};

/// The most redirects that one request follows.
pub const MAX_REDIRECTS: usize = 3;

/// Where a redirect from `from` leads. Errors omit the URL, which may hold a token.
pub fn redirect_target(from: &Uri, headers: &HeaderMap) -> Result<Uri, &'static str> {
    let target =
        resolve(from, headers).ok_or("a redirect has no usable Location; configure the final URL")?;
    if from.scheme_str() == Some("https") && target.scheme_str() != Some("https") {
        return Err("refused a redirect from https to http; have the server advertise an https address");
    }
    Ok(target)
}

fn resolve(from: &Uri, headers: &HeaderMap) -> Option<Uri> {
    let location = headers.get(LOCATION)?.to_str().ok()?;
    let scheme = from.scheme_str()?;
    let absolute = if location.starts_with("//") {
        format!("{scheme}:{location}")
    } else if location.starts_with('/') {
        format!("{scheme}://{}{location}", from.authority()?)
    } else {
        location.to_owned()
    };
    let target: Uri = absolute.parse().ok()?;
    matches!(target.scheme_str(), Some("http" | "https")).then_some(target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolves_without_downgrade() {
        let from = Uri::from_static("https://a.test:8200/x");
        for (location, expected) in [
            ("https://b.test/y", Some("https://b.test/y")),
            ("//b.test/y", Some("https://b.test/y")),
            ("/y?z", Some("https://a.test:8200/y?z")),
            ("http://a.test:8200/x", None),
            ("ftp://a.test/x", None),
            ("", None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(LOCATION, http::HeaderValue::from_static(location));
            let target = redirect_target(&from, &headers).ok().map(|url| url.to_string());
            assert_eq!(target.as_deref(), expected, "{location}");
        }
    }
}
