//! Access to a request's headers, including those carried in its query.

use http::{HeaderMap, HeaderName, HeaderValue};

use super::query::{Query, is_amz};
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;

/// The headers of a request, and the `x-amz-` headers that a presigned one carries in its query. Each name that is
/// looked up occurs at most once, as [`guard`](super::guard) has checked.
#[derive(Debug)]
pub(crate) struct Headers<'r> {
    map: &'r HeaderMap,
    /// The `x-amz-` headers of `map`. A request has few, and dozens of absent ones are looked up.
    sent: Vec<(&'r HeaderName, &'r HeaderValue)>,
    /// Names in lower case.
    hoisted: Vec<(HeaderName, &'r str)>,
}

/// Headers that describe the body's framing. They count only in the request head.
const OF_THE_FRAMING: [&str; 2] = ["x-amz-decoded-content-length", "x-amz-trailer"];

impl<'r> Headers<'r> {
    /// The headers of a request with `query`.
    pub(crate) fn new(map: &'r HeaderMap, query: &'r Query<'_>) -> Result<Self, S3Error> {
        let mut hoisted = Vec::new();
        for (name, value) in query.hoisted() {
            let refuse = |message| S3Error::invalid_argument(name, value, message);
            let header = HeaderName::try_from(name)
                .map_err(|_| refuse("The parameter is not the name of a header."))?;
            if OF_THE_FRAMING.contains(&header.as_str()) {
                return Err(S3Error::header_not_implemented(header.as_str()));
            }
            // boto3 repeats the headers of a presigned request in its query.
            if map.get_all(&header).iter().eq([value]) {
                continue;
            }
            if map.contains_key(&header) || hoisted.iter().any(|(known, _)| *known == header) {
                return Err(refuse("A header was given more than once."));
            }
            hoisted.push((header, value));
        }
        let sent = map.iter().filter(|(name, _)| is_amz(name.as_str())).collect();
        Ok(Self { map, sent, hoisted })
    }

    /// The value of a header, which must be text.
    pub(crate) fn get(&self, name: &HeaderName) -> Result<Option<&'r str>, S3Error> {
        match self.map.get(name) {
            Some(value) => text(name, value).map(Some),
            None => Ok(self
                .hoisted
                .iter()
                .find(|(known, _)| known == name)
                .map(|(_, value)| *value)),
        }
    }

    /// The value of a list header, whose lines are joined with commas.
    pub(crate) fn joined(&self, name: &HeaderName) -> Result<Option<String>, S3Error> {
        let lines = self.map.get_all(name).iter().map(|value| text(name, value));
        let lines = lines.collect::<Result<Vec<_>, _>>()?;
        Ok((!lines.is_empty()).then(|| lines.join(",")))
    }

    /// The value of the `x-amz-` header with this lower-case name.
    pub(crate) fn amz(&self, name: &'static str) -> Result<Option<&'r str>, S3Error> {
        debug_assert!(is_amz(name), "{name}");
        if let Some(&(known, value)) = self.sent.iter().find(|(known, _)| known.as_str() == name) {
            return text(known, value).map(Some);
        }
        let hoisted = self.hoisted.iter().find(|(known, _)| known.as_str() == name);
        Ok(hoisted.map(|(_, value)| *value))
    }

    /// All `x-amz-` headers. A repeated header is yielded once per value.
    pub(crate) fn all_amz(&self) -> impl Iterator<Item = Result<(&HeaderName, &'r str), S3Error>> {
        let sent = self.map.iter().filter(|(name, _)| is_amz(name.as_str()));
        let hoisted = self.hoisted.iter().map(|(name, value)| Ok((name, *value)));
        sent.map(|(name, value)| Ok((name, text(name, value)?)))
            .chain(hoisted)
    }
}

/// A value as text. HTTP lets any byte above 0x7f into a value; what is not UTF-8 could not be stored
/// and given back.
fn text<'v>(name: &HeaderName, value: &'v HeaderValue) -> Result<&'v str, S3Error> {
    std::str::from_utf8(value.as_bytes()).map_err(|_| {
        S3Error::with_message(ErrorCode::InvalidArgument, "The value of a header is not UTF-8.")
            .detail("ArgumentName", name.as_str())
    })
}
