//! PutObject, copies and multipart uploads.

use api_s3::s3::ErrorCode;
use api_s3::s3::proxy::document::{Element, document, root};
use api_s3::s3::proxy::{Body, Failure, Forward, Response};
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, ETAG};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use node_crypto::envelope::Part;
use node_crypto::keys::WrappedKey;

use super::chunks::Chunks;
use super::read::{PLAINTEXT, failure_of_head};
use super::upload_keys::KeyRecord;
use super::{
    ENCODING_TAG, Encrypting, KEY_TAG, failure, remove_checksums, text, with_suffix, without_suffix,
    wrapped_key,
};

/// An upload's metadata cannot be read until it is complete, so its id carries the wrapped key: this prefix, the key in
/// hex, a dot and the provider's id.
const UPLOAD_PREFIX: &str = "hf1.";

impl Encrypting {
    pub(super) async fn put(&self, mut request: Forward) -> Result<Response, Failure> {
        let wrapped = self.tag(&mut request, "1s")?;
        self.send_encrypted(request, &wrapped, 0).await
    }

    pub(super) async fn create_upload(&self, mut request: Forward) -> Result<Response, Failure> {
        let key = hex::encode(self.tag(&mut request, "1m")?.0);
        remove_checksums(&mut request.headers);
        let bucket = request.bucket.clone();
        let mut record = None;
        let id = |field: Element<'_>| {
            if field.name() != "UploadId" {
                return None;
            }
            record = field.text().map(|id| KeyRecord::new(&bucket, &id));
            Some(field.with(format!("{UPLOAD_PREFIX}{key}.{}", field.content)))
        };
        let response = edit(self.provider.send(request).await?, id).await?;
        if let Some(record) = record {
            record.save(&*self.provider, &key).await;
        }
        Ok(response)
    }

    /// Adds a new data key to the object's metadata.
    fn tag(&self, request: &mut Forward, kind: &str) -> Result<WrappedKey, Failure> {
        let wrapped = self.options.keys.generate().map_err(failure)?;
        let tag = format!("{kind}:{}", hex::encode(wrapped.0)).try_into();
        request
            .headers
            .insert(KEY_TAG, tag.map_err(|_| ErrorCode::InternalError)?);
        move_encoding(&mut request.headers);
        Ok(wrapped)
    }

    async fn send_encrypted(
        &self,
        mut request: Forward,
        wrapped: &WrappedKey,
        part: u16,
    ) -> Result<Response, Failure> {
        remove_checksums(&mut request.headers);
        request.headers.remove(CONTENT_ENCODING);
        request.body = Chunks::encrypt(
            request.body,
            self.options.keys.data_key(wrapped).map_err(failure)?,
            part,
        )?;
        let mut response = self.provider.send(request).await?;
        self.show_as_plaintext(response.headers_mut());
        Ok(response)
    }

    /// The provider copies the ciphertext, and the key goes with it.
    /// This works because the encryption does not authenticate the bucket or the object key.
    pub(super) async fn copy(&self, mut request: Forward) -> Result<Response, Failure> {
        let source = self.provider.send(source_of(&request, Method::HEAD)).await?;
        if source.status() != StatusCode::OK {
            return Err(failure_of_head(source.status()));
        }
        if self.format(source.headers())?.is_none() && self.options.refuses_plaintext {
            return Err(PLAINTEXT);
        }
        let is_encrypted = self.format(source.headers())?.is_some();
        if is_encrypted {
            move_encoding(&mut request.headers);
        }
        for tag in self.options.legacy_tags.iter().flatten().chain([&KEY_TAG]) {
            request.headers.extend(
                source
                    .headers()
                    .get(tag)
                    .map(|value| (tag.clone(), value.clone())),
            );
        }
        let etag = source.headers().get(ETAG).ok_or(ErrorCode::ServiceUnavailable)?;
        request.headers.insert("x-amz-copy-source-if-match", etag.clone());
        let response = self.provider.send(request).await?;
        if is_encrypted {
            edit(response, as_plaintext).await
        } else {
            Ok(response)
        }
    }

    pub(super) async fn on_upload(&self, mut request: Forward) -> Result<Response, Failure> {
        let mut wrapped = None;
        let mut prefix = String::new();
        if let Some((_, id)) = request.query.iter_mut().find(|(name, _)| name == "uploadId")
            && let Some((key, _)) = id
                .strip_prefix(UPLOAD_PREFIX)
                .and_then(|rest| rest.split_once('.'))
        {
            wrapped = Some(wrapped_key(key.as_bytes()).ok_or(ErrorCode::NoSuchUpload)?);
            let length = UPLOAD_PREFIX.len() + key.len() + 1;
            prefix = id.drain(..length).collect();
        }
        let record = KeyRecord::new(&request.bucket, request.parameter("uploadId").unwrap_or_default());
        match request.method {
            Method::PUT => {
                let wrapped = match wrapped {
                    Some(wrapped) => wrapped,
                    None => record.load(&*self.provider).await?,
                };
                self.put_part(request, &wrapped).await
            }
            Method::DELETE => {
                let response = self.provider.send(request).await?;
                if response.status().is_success() {
                    record.remove(&*self.provider).await;
                }
                Ok(response)
            }
            Method::POST => {
                remove_checksums(&mut request.headers);
                let field = |field: Element<'_>| match field.name() {
                    "ETag" => Some(
                        field.with(
                            without_suffix(&field.text()?)
                                .replace('&', "&amp;")
                                .replace('<', "&lt;"),
                        ),
                    ),
                    name => name.starts_with("Checksum").then(String::new),
                };
                let parts = std::mem::take(&mut request.body).text().await?;
                request.body = document(&root(&parts)?.edit(|part| Some(part.edit(field)))).into();
                // A completion can fail with status 200.
                let mut is_complete = false;
                let result = |field: Element<'_>| {
                    is_complete |= field.name() == "ETag";
                    as_plaintext(field)
                };
                let mut response = edit(self.provider.send(request).await?, result).await?;
                if is_complete {
                    record.remove(&*self.provider).await;
                }
                self.show_as_plaintext(response.headers_mut());
                Ok(response)
            }
            Method::GET => {
                let field = |field: Element<'_>| match field.name() {
                    "Size" => Some(field.with(Part::stored_in(1, field.content.parse().ok()?)?.length)),
                    _ => as_plaintext(field),
                };
                edit(self.provider.send(request).await?, |child| match child.name() {
                    "Part" => Some(child.edit(field)),
                    "UploadId" => Some(child.with(format!("{prefix}{}", child.content))),
                    _ => as_plaintext(child),
                })
                .await
            }
            _ => self.provider.send(request).await,
        }
    }

    async fn put_part(&self, mut request: Forward, wrapped: &WrappedKey) -> Result<Response, Failure> {
        let number = request
            .parameter("partNumber")
            .and_then(|number| number.parse().ok())
            .filter(|number| *number > 0);
        let number = number.ok_or(Failure::new(
            ErrorCode::InvalidArgument,
            "The part number must be from 1 to 10,000.",
        ))?;
        if request.source.is_none() {
            return self.send_encrypted(request, wrapped, number).await;
        }
        // The source has another key, so its bytes go through this gateway.
        let source = self.read(source_of(&request, Method::GET)).await?;
        if !source.status().is_success() {
            return Err(failure_of_head(source.status()));
        }
        let of_source: Vec<_> = request
            .headers
            .keys()
            .filter(|name| name.as_str().starts_with("x-amz-copy-source"))
            .cloned()
            .collect();
        for name in of_source {
            request.headers.remove(name);
        }
        (request.source, request.body) = (None, source.into_body());
        let mut response = self.send_encrypted(request, wrapped, number).await?;
        if response.status().is_success() {
            let etag = text(response.headers(), "etag").unwrap_or_default();
            let now = raft_time::timestamp();
            let result = format!(
                "<CopyPartResult><LastModified>{now:.3}</LastModified><ETag>{etag}</ETag></CopyPartResult>"
            );
            response
                .headers_mut()
                .insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
            *response.body_mut() = document(&result).into();
        }
        Ok(response)
    }
}

/// Moves `Content-Encoding` into the metadata, because it does not describe the ciphertext.
fn move_encoding(headers: &mut HeaderMap) {
    let lines: Vec<_> = headers
        .get_all(CONTENT_ENCODING)
        .iter()
        .map(HeaderValue::as_bytes)
        .collect();
    let joined = HeaderValue::from_bytes(&lines.join(&b','));
    if headers.remove(CONTENT_ENCODING).is_some()
        && let Ok(encoding) = joined
    {
        headers.insert(ENCODING_TAG, encoding);
    }
}

/// The request that reads the source of a copy, with its conditions, range and customer key.
fn source_of(request: &Forward, method: Method) -> Forward {
    let mut source = Forward {
        method,
        ..Forward::default()
    };
    if let Some(named) = &request.source {
        (source.bucket, source.key, source.query) =
            (named.bucket.clone(), named.key.clone(), named.query.clone());
    }
    source
        .headers
        .extend(request.headers.iter().filter_map(|(name, value)| {
            let name = name.as_str().strip_prefix("x-amz-copy-source-")?;
            let prefix = match name {
                _ if name == "range" || name.starts_with("if-") => "",
                _ if name.starts_with("server-side-encryption-customer-") => "x-amz-",
                _ => return None,
            };
            Some((
                HeaderName::try_from(format!("{prefix}{name}")).ok()?,
                value.clone(),
            ))
        }));
    source
}

/// Edits the fields that describe the ciphertext.
pub(super) fn as_plaintext(field: Element<'_>) -> Option<String> {
    match field.name() {
        "ETag" => Some(field.with(with_suffix(&field.text()?))),
        name => name.starts_with("Checksum").then(String::new),
    }
}

/// Edits the children of a successful response's root.
async fn edit(
    response: Response,
    edit: impl FnMut(Element<'_>) -> Option<String>,
) -> Result<Response, Failure> {
    if response.status() != StatusCode::OK {
        return Ok(response);
    }
    let (mut head, body) = response.into_parts();
    head.headers.remove(CONTENT_LENGTH);
    let text = body.text().await?;
    Ok(Response::from_parts(
        head,
        Body::from(document(&root(text.trim_start())?.edit(edit))),
    ))
}
