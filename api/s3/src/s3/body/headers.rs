//! The headers that describe a body.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, TRANSFER_ENCODING};
use http::{HeaderMap, Uri};
use percent_encoding::percent_decode_str;

use super::engine::Engine;
use super::error::SpecError;
use crate::port::{Checksum, ChecksumAlgorithm};
use crate::s3::checksum;

/// The prefix of the headers and trailers that carry a checksum, and of three that do not.
const CHECKSUM_PREFIX: &str = "x-amz-checksum-";
const NOT_CHECKSUMS: [&str; 3] = [
    "x-amz-checksum-algorithm",
    "x-amz-checksum-mode",
    "x-amz-checksum-type",
];

/// The body length that the client declares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SentLength {
    /// The length in bytes.
    Known(u64),
    /// Unknown until the body ends.
    Unknown,
    /// Nothing at all: without either header there is no body.
    NoBody,
}

/// The content coding that is stored with an object: a `Content-Encoding` without `aws-chunked`, which
/// names the framing of the request. `None` when nothing is left.
#[must_use]
pub fn stored_content_encoding(value: &str) -> Option<String> {
    let codings = value
        .split(',')
        .filter(|coding| !coding.trim().is_empty() && !is_chunked(coding.trim()));
    let stored = codings.collect::<Vec<_>>().join(",");
    (!stored.is_empty()).then(|| stored.trim().to_owned())
}

/// Whether `Content-Encoding` says `aws-chunked`.
pub(super) fn says_chunked(headers: &HeaderMap) -> bool {
    let values = headers.get_all(CONTENT_ENCODING).iter();
    values
        .flat_map(|value| value.as_bytes().split(|byte| *byte == b','))
        .any(|coding| std::str::from_utf8(coding).is_ok_and(|coding| is_chunked(coding.trim())))
}

fn is_chunked(coding: &str) -> bool {
    coding.eq_ignore_ascii_case("aws-chunked")
}

/// The only value of `name`.
pub(super) fn single<'h>(headers: &'h HeaderMap, name: &'static str) -> Result<Option<&'h [u8]>, SpecError> {
    let mut values = headers.get_all(name).iter();
    let Some(first) = values.next() else {
        return Ok(None);
    };
    match values.next() {
        Some(_) => Err(SpecError::DuplicateHeader(name)),
        None => Ok(Some(first.as_bytes().trim_ascii())),
    }
}

/// Parses a length, accepting digits only: `+5`, ` 5` and `5, 5` enable request smuggling.
pub(super) fn length(headers: &HeaderMap, name: &'static str) -> Result<Option<u64>, SpecError> {
    let Some(value) = single(headers, name)? else {
        return Ok(None);
    };
    let digits = std::str::from_utf8(value)
        .ok()
        .filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
    digits
        .and_then(|digits| digits.parse().ok())
        .map(Some)
        .ok_or(SpecError::InvalidLength(name))
}

/// The length of what follows the head.
pub(super) fn sent_length(headers: &HeaderMap) -> Result<SentLength, SpecError> {
    match length(headers, CONTENT_LENGTH.as_str())? {
        Some(length) => Ok(SentLength::Known(length)),
        None if headers.contains_key(TRANSFER_ENCODING) => Ok(SentLength::Unknown),
        None => Ok(SentLength::NoBody),
    }
}

/// The value of `Content-MD5`.
pub(super) fn content_md5(headers: &HeaderMap) -> Result<Option<[u8; 16]>, SpecError> {
    let Some(value) = single(headers, "content-md5")? else {
        return Ok(None);
    };
    let mut digest = [0; 16];
    // One byte of the estimate is for the padding that 16 bytes need.
    let mut decoded = [0; 18];
    let length = STANDARD
        .decode_slice(value, &mut decoded)
        .map_err(|_| SpecError::InvalidMd5)?;
    let bytes = decoded
        .get(..length)
        .filter(|bytes| bytes.len() == 16)
        .ok_or(SpecError::InvalidMd5)?;
    digest.copy_from_slice(bytes);
    Ok(Some(digest))
}

/// The checksum of a body of `length` bytes, from the headers or from the query of a presigned request.
pub(super) fn declared_checksum(
    headers: &HeaderMap,
    uri: &Uri,
    length: u64,
) -> Result<Option<Checksum>, SpecError> {
    let mut found = Vec::new();
    for (name, value) in headers {
        found.extend(checksum_of(name.as_str(), value.as_bytes())?);
    }
    for parameter in uri.query().unwrap_or_default().split('&') {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        let name: Cow<'_, [u8]> = percent_decode_str(name).into();
        let prefix = name.get(..CHECKSUM_PREFIX.len()).unwrap_or_default();
        if prefix.eq_ignore_ascii_case(CHECKSUM_PREFIX.as_bytes()) {
            let name = name.to_ascii_lowercase();
            let value: Vec<u8> = percent_decode_str(value).collect();
            let checksum = checksum_of(&String::from_utf8_lossy(&name), &value)?;
            // The JavaScript SDK presigns the checksum of an empty body, because it does not have the real one yet.
            let counts = |checksum: &Checksum| {
                !found.contains(checksum) && (length == 0 || !is_of_empty_body(checksum))
            };
            found.extend(checksum.filter(counts));
        }
    }
    match found[..] {
        [] => Ok(None),
        [checksum] => Ok(Some(checksum)),
        _ => Err(SpecError::SeveralChecksums),
    }
}

/// The checksum in a header; `None` for any other header.
fn checksum_of(name: &str, value: &[u8]) -> Result<Option<Checksum>, SpecError> {
    let Some(algorithm) = checksum_name(name)? else {
        return Ok(None);
    };
    let text = std::str::from_utf8(value.trim_ascii()).ok();
    let checksum = text.and_then(|text| checksum::decode(algorithm, text));
    checksum.map(Some).ok_or(SpecError::InvalidChecksum(algorithm))
}

fn is_of_empty_body(checksum: &Checksum) -> bool {
    match Engine::of(checksum.algorithm()) {
        Some(engine) => checksum.bytes() == engine.finish().bytes(),
        None => checksum.bytes().iter().all(|byte| *byte == 0),
    }
}

/// The only checksum that the trailer is to carry.
pub(super) fn announced_trailer(headers: &HeaderMap) -> Result<Option<ChecksumAlgorithm>, SpecError> {
    let Some(value) = single(headers, "x-amz-trailer")? else {
        return Ok(None);
    };
    let text = std::str::from_utf8(value).map_err(|_| SpecError::InvalidTrailer)?;
    if text.contains(',') {
        return Err(SpecError::SeveralChecksums);
    }
    checksum_name(&text.to_ascii_lowercase())?
        .map(Some)
        .ok_or(SpecError::InvalidTrailer)
}

/// The algorithm whose checksum a header of this name carries; `None` for any other header.
fn checksum_name(name: &str) -> Result<Option<ChecksumAlgorithm>, SpecError> {
    if !name.starts_with(CHECKSUM_PREFIX) || NOT_CHECKSUMS.contains(&name) {
        return Ok(None);
    }
    let algorithm = ChecksumAlgorithm::ALL
        .into_iter()
        .find(|algorithm| algorithm.header() == name);
    algorithm
        .map(Some)
        .ok_or_else(|| SpecError::UnknownChecksum(name.into()))
}
