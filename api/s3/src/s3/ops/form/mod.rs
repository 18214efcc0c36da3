//! PostObject: uploads from HTML forms.
//!
//! A form does not declare the length of its file, so a file of more than one part is stored as a multipart upload,
//! with one part in memory at a time.

mod digests;
mod parser;
mod policy;

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use http::header::{CONTENT_TYPE, LOCATION};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use http_body::Body;

use self::digests::FileDigests;
use self::parser::{Fields, Form, MAX_FIELDS};
use super::multipart::checksum_algorithm;
use super::{write_checksum, write_etag, write_stored};
use crate::documents::{self, MAX_OBJECT_TAGS, Permission};
use crate::port::{
    AuthType, BucketName, Caller, Client, CompleteUpload, CompletedPart, CreateUpload, EarlyKms, Error,
    Intent, ObjectGateway, ObjectKey, PartNumber, PutObject, RequestInfo, Resource, SecretKey, StoredObject,
    UploadPart, UploadRef, VerifiedBody, WriteConditions,
};
use crate::s3::auth::{AuthError, FormSignature, PayloadMode};
use crate::s3::body::{BodyKind, BodySpec};
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;
use crate::s3::incoming::Tracked;
use crate::s3::observe::{RequestRecord, Watch};
use crate::s3::percent::encode_for_listing;
use crate::s3::reply::Reply;
use crate::s3::request::{
    Headers, Query, check_amz_headers, echo_customer_key, host, metadata, refuse_blocked_key,
    request_context, write_kms,
};
use crate::s3::service::{Inner, connection, refused};
use crate::s3::xml;

const PART: usize = raft_types::limits::MIN_PART_SIZE as usize;
/// The memory of all form uploads: 32 large ones run at once.
pub(crate) const FORM_MEMORY: usize = 32 * PART;
const MEMORY_WAIT: Duration = Duration::from_secs(30);

/// The gateway calls of one form. Dropping it aborts an upload that was not completed.
struct Upload<G: ObjectGateway> {
    service: Arc<Inner<G>>,
    info: RequestInfo,
    caller: Caller,
    open: Option<UploadRef>,
}

pub(crate) async fn post_object<G, B>(
    service: &Arc<Inner<G>>,
    parts: &Parts,
    body: Tracked<B>,
    (info, bucket): (RequestInfo, &BucketName),
    watch: &mut Watch,
) -> Result<Reply<G::ReadBody>, S3Error>
where
    G: ObjectGateway,
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let max_put = service.config.limits.max_put;
    let spec = BodySpec::parse(
        parts,
        PayloadMode::Unsigned,
        BodyKind::Object,
        max_put.saturating_add(2 * MAX_FIELDS as u64),
    )?;
    let length = spec.length();
    let content_type = parts
        .headers
        .get(CONTENT_TYPE)
        .and_then(|value| value.to_str().ok());
    let mut form = Form::new(content_type.unwrap_or_default(), service.bodies.open(spec, body))?;
    let mut fields = form.fields().await?;
    // The policy must name the bucket of the request, whatever the form says.
    fields.insert("bucket".to_owned(), bucket.to_string());
    let key = fields.get("key").filter(|key| !key.is_empty()).ok_or_else(|| {
        S3Error::invalid_argument("key", "", "The form needs a field named key before the file.")
    })?;
    let key = ObjectKey::new(key).map_err(|_| ErrorCode::KeyTooLong)?;
    let record = watch.record();
    record.key = Some(key.clone());
    let mut client = Client::of(&parts.headers, &parts.extensions);
    let (caller, sizes) = authenticate(service, &info, &fields, &mut client, record).await?;
    watch.admit(parts)?;

    let map = as_headers(&fields)?;
    let query = Query::parse(None)?;
    let headers = Headers::new(&map, &query)?;
    check_amz_headers(&headers, &parts.method, info.operation, service.config.encryption)?;
    let mut context = request_context(info.operation, &headers, connection(parts), client)?;
    if let Some(tagging) = fields.get("tagging") {
        context.attributes.tags = documents::parse_tags(tagging, MAX_OBJECT_TAGS)?;
    }
    let mut upload = Upload {
        service: Arc::clone(service),
        info,
        caller: caller
            .with_context(context)
            .intending(Intent::Put(&WriteConditions::default())),
        open: None,
    };
    // Authorize before taking memory.
    let resource = Resource {
        key: Some(key.clone()),
        ..Resource::bucket(bucket.clone(), Permission::PutObject)
    };
    let settings = service
        .gateway
        .bucket_settings(upload.view().await?, upload.caller.clone(), resource)
        .await?;
    refuse_blocked_key(upload.caller.context(), &settings.documents)?;
    let memory = tokio::time::timeout(MEMORY_WAIT, service.forms.reserve(length.min(PART as u64))).await;
    let _memory = memory.map_err(|_| Error::SlowDown {
        retry_after: Duration::from_secs(1),
    })?;

    let request = PutObject {
        bucket: bucket.clone(),
        key: key.clone(),
        metadata: metadata(&headers)?,
        conditions: WriteConditions::default(),
    };
    let stored = upload
        .store(
            form,
            request,
            *sizes.start()..=max_put.min(*sizes.end()),
            FileDigests::new(&fields, checksum_algorithm(&headers)?)?,
        )
        .await?;
    let location = format!(
        "{}/{}",
        service.request_url(parts, host(parts)?).trim_end_matches('/'),
        encode_for_listing(key.as_str())
    );
    let mut reply = respond(&fields, &location, (bucket, &key), &stored);
    write_etag(&mut reply.headers, &stored.etag)?;
    write_stored(&mut reply.headers, stored.version.as_ref(), stored.encryption);
    if let Some(checksum) = &stored.checksum {
        write_checksum(&mut reply.headers, checksum);
    }
    write_kms(&mut reply.headers, stored.kms.as_ref());
    echo_customer_key(&headers, &mut reply.headers);
    Ok(reply)
}

/// The signer of the policy and the sizes that it allows. A form without a policy is anonymous.
async fn authenticate<G: ObjectGateway>(
    service: &Inner<G>,
    info: &RequestInfo,
    fields: &Fields,
    client: &mut Client,
    record: &mut RequestRecord,
) -> Result<(Caller, RangeInclusive<u64>), S3Error> {
    let field = |name: &str| fields.get(name).map(|value| &**value);
    let signature = FormSignature::parse(field, &service.auth, service.config.options.presigned_v2)
        .map_err(|error| refused(&error, record))?;
    let token = field("x-amz-security-token").filter(|token| !token.is_empty());
    let Some(signature) = signature else {
        if token.is_some() {
            return Err(refused(&AuthError::SessionToken, record));
        }
        return Ok((Caller::anonymous(), 0..=u64::MAX));
    };
    let verify = |secret: &SecretKey| signature.verify(secret);
    let (_, caller, ()) = service
        .verify_signer(info, signature.access_key(), token, verify, record)
        .await?;
    client.auth_type = Some(AuthType::Form);
    client.signature_age = signature.age;
    service.gateway.admit(&caller)?;
    Ok((caller, policy::check(signature.policy, fields)?))
}

/// The fields that mean the same as a header of a PUT.
fn as_headers(fields: &Fields) -> Result<HeaderMap, S3Error> {
    let is_header = |name: &&String| {
        ["acl", "cache-control", "expires"].contains(&name.as_str())
            || name.starts_with("content-")
            || name.starts_with("x-amz-")
    };
    let header = |name: &String| {
        let header = HeaderName::try_from(if name == "acl" { "x-amz-acl" } else { name }).ok();
        header
            .zip(HeaderValue::from_bytes(fields[name].as_bytes()).ok())
            .ok_or_else(|| S3Error::invalid_argument(name, "", "The field cannot be stored as a header."))
    };
    fields.keys().filter(is_header).map(header).collect()
}

fn respond<R>(
    fields: &Fields,
    location: &str,
    (bucket, key): (&BucketName, &ObjectKey),
    stored: &StoredObject,
) -> Reply<R> {
    let redirect = fields
        .get("success_action_redirect")
        .or(fields.get("redirect"))
        .filter(|url| url.starts_with("http://") || url.starts_with("https://"));
    let redirect = redirect.and_then(|url| {
        let (url, fragment) = url.split_at(url.find('#').unwrap_or(url.len()));
        let result = [
            ("bucket", bucket.as_str()),
            ("key", key.as_str()),
            ("etag", &format!("\"{}\"", stored.etag.as_str())),
        ];
        let target = format!(
            "{url}{}{}{fragment}",
            if url.contains('?') { '&' } else { '?' },
            serde_urlencoded::to_string(result).ok()?
        );
        HeaderValue::try_from(target.into_bytes()).ok()
    });
    let mut reply = match fields.get("success_action_status").map(|status| &**status) {
        _ if redirect.is_some() => Reply::empty(StatusCode::SEE_OTHER),
        Some("200") => Reply::empty(StatusCode::OK),
        Some("201") => Reply {
            status: StatusCode::CREATED,
            ..Reply::xml(xml::post_response(
                location,
                bucket.as_str(),
                key.as_str(),
                &stored.etag,
            ))
        },
        _ => Reply::empty(StatusCode::NO_CONTENT),
    };
    reply.headers.extend(
        redirect
            .or(HeaderValue::from_str(location).ok())
            .map(|value| (LOCATION, value)),
    );
    reply
}

impl<G: ObjectGateway> Upload<G> {
    /// A new view for each call, on which a revoked key or session is noticed.
    async fn view(&self) -> Result<G::View, Error> {
        let gateway = &self.service.gateway;
        let barrier = self.service.gateway.begin(&self.info);
        if self.caller.is_anonymous() {
            return gateway.identify_anonymous(barrier).await;
        }
        let (view, credential) = gateway.identify(barrier, self.caller.access_key()).await?;
        let is_valid = match self.caller.session() {
            Some(_) => gateway.confirm_session(&view, &self.caller).is_ok(),
            None => credential.is_some(),
        };
        is_valid.then_some(view).ok_or(Error::AccessDenied)
    }

    async fn store(
        &mut self,
        mut form: Form<impl VerifiedBody>,
        request: PutObject,
        sizes: RangeInclusive<u64>,
        mut digests: FileDigests,
    ) -> Result<StoredObject, S3Error> {
        let service = Arc::clone(&self.service);
        let gateway = &service.gateway;
        let algorithm = digests.algorithm;
        let body = |bytes: Bytes, algorithm| {
            service
                .bodies
                .copied(stream::iter([bytes.clone()]), bytes.len() as u64, algorithm)
        };
        let mut size = 0;
        let mut parts = Vec::new();
        let last = loop {
            let bytes = form.read_file(PART).await?;
            size += bytes.len() as u64;
            if size > *sizes.end() {
                return Err(Error::TooLarge {
                    maximum: *sizes.end(),
                }
                .into());
            }
            digests.update(&bytes);
            if bytes.len() < PART {
                break bytes;
            }
            self.add_part(&request, &mut parts, body(bytes, None)).await?;
        };
        form.finish().await?;
        if size < *sizes.start() {
            return Err(
                S3Error::new(ErrorCode::EntityTooSmall).detail("MinSizeAllowed", sizes.start().to_string())
            );
        }
        digests.verify()?;
        let Some(upload) = self.open.clone() else {
            return Ok(gateway
                .put_object(
                    self.view().await?,
                    self.caller.clone(),
                    request,
                    body(last, algorithm),
                )
                .await?);
        };
        if !last.is_empty() {
            self.add_part(&request, &mut parts, body(last, None)).await?;
        }
        let complete = CompleteUpload {
            upload,
            parts,
            conditions: request.conditions,
            checksum: None,
            checksum_type: None,
            size: Some(size),
        };
        let done = gateway
            .complete_upload(
                self.view().await?,
                self.caller.clone(),
                complete,
                EarlyKms::default(),
            )
            .await?;
        self.open = None;
        Ok(StoredObject {
            etag: done.etag,
            version: done.version,
            checksum: None,
            encryption: done.encryption,
            kms: done.kms,
        })
    }

    async fn add_part(
        &mut self,
        request: &PutObject,
        parts: &mut Vec<CompletedPart>,
        body: impl VerifiedBody,
    ) -> Result<(), Error> {
        if self.open.is_none() {
            let PutObject {
                bucket,
                key,
                metadata,
                ..
            } = request.clone();
            let create = CreateUpload {
                bucket: bucket.clone(),
                key: key.clone(),
                metadata,
                checksum: None,
            };
            let created = self
                .service
                .gateway
                .create_upload(self.view().await?, self.caller.clone(), create)
                .await?;
            self.open = Some(UploadRef {
                bucket,
                key,
                upload: created.upload,
            });
            let mut context = self.caller.context().clone();
            context.continues_upload = true;
            self.caller = self.caller.clone().with_context(context);
        }
        let (upload, number) = self
            .open
            .clone()
            .zip(PartNumber::new(parts.len() as u64 + 1))
            .ok_or(Error::Internal)?;
        let stored = self
            .service
            .gateway
            .upload_part(
                self.view().await?,
                self.caller.clone(),
                UploadPart { upload, number },
                body,
            )
            .await?;
        parts.push(CompletedPart {
            number,
            etag: stored.etag,
            checksum: None,
        });
        Ok(())
    }
}

impl<G: ObjectGateway> Drop for Upload<G> {
    fn drop(&mut self) {
        let (Some(upload), Ok(runtime)) = (self.open.take(), tokio::runtime::Handle::try_current()) else {
            return;
        };
        let this = Self {
            service: Arc::clone(&self.service),
            info: self.info,
            caller: self.caller.clone(),
            open: None,
        };
        runtime.spawn(async move {
            let aborted = async {
                this.service
                    .gateway
                    .abort_upload(this.view().await?, this.caller.clone(), upload)
                    .await
            };
            if let Err(error) = aborted.await {
                tracing::warn!(%error, "cannot abort the multipart upload of a failed form upload");
            }
        });
    }
}
