//! Replaces the provider's URL in the result of CompleteMultipartUpload.

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::request::Parts;

use super::document::root;
use super::{Body, Failure};
use crate::port::Connection;

/// The URL that the client used, without its query.
pub(super) fn client_url(parts: &Parts, host: &str) -> String {
    let has_tls = parts
        .extensions
        .get::<Connection>()
        .is_some_and(|connection| connection.is_https);
    let scheme = if has_tls { "https" } else { "http" };
    format!("{scheme}://{host}{}", parts.uri.path())
}

/// Streams the padding with which a provider keeps a slow completion alive, then edits the document.
pub(super) fn replace(body: Body, url: String) -> Body {
    let pieces = stream::try_unfold((body, url), |(mut body, url)| async move {
        let Some(piece) = body.stream.try_next().await? else {
            return Ok::<_, Failure>(None);
        };
        if piece.trim_ascii().is_empty() || piece.trim_ascii().ends_with(b"?>") {
            return Ok(Some((piece, (body, url))));
        }
        body.stream = stream::iter([Ok(piece)]).chain(body.stream).boxed();
        let edited = with_location(&body.text().await?, &url)?;
        Ok(Some((Bytes::from(edited), (Body::default(), url))))
    });
    Body {
        length: None,
        stream: pieces.boxed(),
    }
}

fn with_location(text: &str, url: &str) -> Result<String, Failure> {
    let result = root(text)?;
    let edited =
        result.edit(|field| (field.name() == "Location").then(|| field.with(quick_xml::escape::escape(url))));
    Ok(text.replacen(result.markup, &edited, 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn location_is_replaced_after_padding() {
        let pieces = [
            "<?xml version='1.0'?>",
            " ",
            "<R><Location>http://pro",
            "vider/b</Location></R>",
        ];
        let body = Body {
            length: None,
            stream: stream::iter(pieces.map(|piece| Ok(Bytes::from(piece)))).boxed(),
        };
        let replaced = replace(body, "https://gateway/a&b".to_owned());
        let shown: Vec<Bytes> = replaced.stream.try_collect().await.unwrap();
        assert_eq!(
            shown,
            [
                pieces[0],
                " ",
                "<R><Location>https://gateway/a&amp;b</Location></R>"
            ]
        );
    }
}
