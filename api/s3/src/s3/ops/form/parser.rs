//! A streaming reader of `multipart/form-data`: the fields, then one file. What follows the file is ignored, as on AWS.

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes, BytesMut};
use memchr::memmem;

use crate::port::VerifiedBody;
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;

/// Most bytes before the content of the file, and after it.
pub(super) const MAX_FIELDS: usize = 20 << 10;

/// Field values by lower-case name.
pub(super) type Fields = BTreeMap<String, String>;

pub(super) struct Form<B> {
    body: B,
    buffer: BytesMut,
    delimiter: Vec<u8>,
    fields_left: usize,
    has_file_ended: bool,
}

fn malformed(message: &'static str) -> S3Error {
    S3Error::with_message(ErrorCode::MalformedPost, message)
}

/// A parameter of a header value. Browsers percent-encode a quote inside a name, so the next quote ends it.
fn parameter<'a>(value: &'a str, wanted: &str) -> Option<&'a str> {
    let mut rest = value;
    loop {
        let (name, after) = rest.split_once(';')?.1.split_once('=')?;
        let found;
        (found, rest) = match after.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => after.split_at(after.find(';').unwrap_or(after.len())),
        };
        if name.trim().eq_ignore_ascii_case(wanted) {
            return Some(found);
        }
    }
}

impl<B: VerifiedBody> Form<B> {
    pub(super) fn new(content_type: &str, body: B) -> Result<Self, S3Error> {
        let boundary = parameter(content_type, "boundary")
            .filter(|boundary| {
                content_type
                    .to_ascii_lowercase()
                    .starts_with("multipart/form-data")
                    && (1..=70).contains(&boundary.len())
            })
            .ok_or_else(|| malformed("A POST to a bucket must be multipart/form-data with a boundary."))?;
        // The first delimiter need not follow a line break.
        Ok(Self {
            body,
            buffer: "\r\n".into(),
            delimiter: format!("\r\n--{boundary}").into(),
            fields_left: MAX_FIELDS,
            has_file_ended: false,
        })
    }

    async fn fill(&mut self) -> Result<(), S3Error> {
        let piece = self
            .body
            .next()
            .await?
            .ok_or_else(|| malformed("The form ends early, or has no field named file."))?;
        self.buffer.extend_from_slice(&piece);
        Ok(())
    }

    /// The text before `end`. Both are consumed.
    async fn text_until(&mut self, end: &[u8]) -> Result<String, S3Error> {
        loop {
            if let Some(length) = memmem::find(&self.buffer[..self.buffer.len().min(self.fields_left)], end) {
                let text = String::from_utf8(self.buffer.split_to(length).into());
                self.buffer.advance(end.len());
                self.fields_left -= length + end.len();
                return text.map_err(|_| malformed("A field of the form is not UTF-8."));
            }
            if self.buffer.len() >= self.fields_left {
                return Err(ErrorCode::MaxPostPreDataLengthExceeded.into());
            }
            self.fill().await?;
        }
    }

    /// Reads up to the content of the file, and replaces `${filename}` in every field.
    pub(super) async fn fields(&mut self) -> Result<Fields, S3Error> {
        let mut fields = Fields::new();
        let delimiter = self.delimiter.clone();
        self.text_until(&delimiter).await?;
        loop {
            let head = self.text_until(b"\r\n\r\n").await?;
            let mut lines = head.lines().filter_map(|line| line.split_once(':'));
            let disposition = lines
                .find(|(name, _)| name.eq_ignore_ascii_case("content-disposition"))
                .unwrap_or_default()
                .1;
            let name = parameter(disposition, "name")
                .ok_or_else(|| malformed("A part of the form has no name."))?
                .to_ascii_lowercase();
            if name == "file" {
                let path = parameter(disposition, "filename").unwrap_or_default();
                let file_name = path
                    .rsplit(['/', '\\'])
                    .next()
                    .filter(|name| name.len() <= 1024)
                    .ok_or(ErrorCode::KeyTooLong)?;
                self.insert_file_name(&mut fields, file_name)?;
                return Ok(fields);
            }
            let mut value = self.text_until(&delimiter).await?;
            if let Some(earlier) = fields.get(&name) {
                if !name.starts_with("x-amz-meta-") {
                    return Err(malformed("A field of the form is given twice."));
                }
                value = format!("{earlier},{value}");
            }
            fields.insert(name, value);
        }
    }

    /// The bytes that this adds count against the limit of the fields.
    fn insert_file_name(&self, fields: &mut Fields, file_name: &str) -> Result<(), S3Error> {
        const VARIABLE: &str = "${filename}";
        let uses = fields.values().flat_map(|value| value.matches(VARIABLE)).count();
        if uses * file_name.len().saturating_sub(VARIABLE.len()) > self.fields_left {
            return Err(ErrorCode::MaxPostPreDataLengthExceeded.into());
        }
        for value in fields.values_mut() {
            *value = value.replace(VARIABLE, file_name);
        }
        Ok(())
    }

    /// The next `limit` bytes of the file. Fewer mean that it has ended and the whole body is verified.
    pub(super) async fn read_file(&mut self, limit: usize) -> Result<Bytes, S3Error> {
        let mut searched = 0;
        while !self.has_file_ended {
            if let Some(at) = memmem::find(&self.buffer[searched..], &self.delimiter) {
                let mut trailing = self.buffer.split_off(searched + at).len();
                while let Some(piece) = self.body.next().await? {
                    trailing += piece.len();
                    if trailing > MAX_FIELDS {
                        return Err(malformed("The file must be the last field of the form."));
                    }
                }
                self.has_file_ended = true;
                break;
            }
            searched = self.buffer.len().saturating_sub(self.delimiter.len());
            if searched >= limit {
                break;
            }
            self.fill().await?;
        }
        Ok(self.buffer.split_to(limit.min(self.buffer.len())).freeze())
    }

    /// Checks the digests of the request.
    pub(super) async fn finish(self) -> Result<(), S3Error> {
        self.body.finish().await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream;
    use proptest::prelude::*;

    use super::*;
    use crate::s3::body::{BodyConfig, BodyResources};

    async fn parse(body: &[u8], piece: usize, limit: usize) -> Result<(Fields, Vec<u8>), S3Error> {
        static BODIES: std::sync::LazyLock<BodyResources> =
            std::sync::LazyLock::new(|| BodyResources::new(&BodyConfig::default()).unwrap());
        let pieces = Vec::from_iter(body.chunks(piece).map(Bytes::copy_from_slice));
        let mut form = Form::new(
            "multipart/form-data; boundary=\"b\"",
            BODIES.copied(stream::iter(pieces), body.len() as u64, None),
        )?;
        let fields = form.fields().await?;
        let mut file = Vec::new();
        loop {
            let part = form.read_file(limit).await?;
            file.extend(&part);
            if part.len() < limit {
                return form.finish().await.map(|()| (fields, file));
            }
        }
    }

    proptest! {
        #[test]
        fn the_file_is_whole_however_it_arrives(file in "[\r\na-]{0,60}", piece in 1..40_usize, limit in 1..40_usize) {
            let body = format!(
                "--b\r\nContent-Disposition: form-data; name=\"Key\"\r\n\r\nup/${{filename}}\r\n\
                 --b\r\nContent-Disposition: form-data; filename=\"C:\\x; name=y\"; name=file\r\n\r\n{file}\r\n--b--\r\n"
            );
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            let (fields, read) = runtime.block_on(parse(body.as_bytes(), piece, limit)).unwrap();
            prop_assert_eq!((&*fields["key"], &*read), ("up/x; name=y", file.as_bytes()));
            prop_assert!(runtime.block_on(parse(&body.as_bytes()[..body.len() - 5], piece, limit)).is_err());
        }
    }

    #[tokio::test]
    async fn fields_are_bounded() {
        let error = parse(&[b'a'; 2 * MAX_FIELDS], 1000, 1).await.unwrap_err();
        assert_eq!(error.code(), ErrorCode::MaxPostPreDataLengthExceeded);
    }
}
