//! Delete markers, tags and locks of versions, and requests to another Holdfast.

use std::sync::Arc;

use aws_sdk_s3::types::{ObjectLockLegalHold, ObjectLockRetention, Tag, Tagging};
use aws_smithy_types::DateTime;
use bytes::Bytes;
use http::Method;
use http_body_util::{BodyExt, Limited};
use raft_types::BackendName;
use raft_types::replication::{CONTENT_TYPE, SUBRESOURCE};
use tokio::time::timeout;

use crate::download::ReadBody;
use crate::error::{Error, ErrorKind, Operation, Result};
use crate::plain::{Attribute, NewVersion, Reread, Retention, VersionedStore};
use crate::port::Reply;
use crate::s3::S3Backend;
use crate::s3::connector::MAX_DOCUMENT;
use crate::s3::direct::header;
use crate::s3::failure::Refusal;
use crate::s3::remove::use_content_md5;

impl Error {
    /// The S3 error code, if a provider has refused the request.
    pub fn s3_code(&self) -> Option<&str> {
        Refusal::of(self).map(|refusal| refusal.code.as_str())
    }
}

impl Retention {
    pub(super) fn mode(self) -> &'static str {
        if self.is_compliance {
            "COMPLIANCE"
        } else {
            "GOVERNANCE"
        }
    }

    pub(super) fn date(self) -> DateTime {
        DateTime::from_millis(self.until_ms.cast_signed())
    }
}

impl VersionedStore for S3Backend {
    fn store_name(&self) -> &Arc<BackendName> {
        &self.name
    }

    fn max_parts(&self) -> usize {
        super::write::max_parts(&self.options.endpoint)
    }

    fn put_version<'a>(
        &'a self,
        key: &'a str,
        version: &'a NewVersion,
        body: ReadBody,
        reread: Option<Reread>,
    ) -> Reply<'a, Option<String>> {
        Box::pin(self.write_object(key, version, body, reread))
    }

    fn put_marker<'a>(&'a self, key: &'a str) -> Reply<'a, Option<String>> {
        Box::pin(async move {
            let key = self.safe(Operation::Delete, key)?;
            let request = self.client.delete_object().bucket(&self.options.bucket).key(key);
            let id = self.charged(Operation::Delete, request.send()).await?.version_id;
            // A store with real folders keeps one that is not empty.
            if id.is_none() && !key.ends_with('/') {
                Box::pin(self.confirm_absent(key)).await?;
            }
            Ok(id)
        })
    }

    fn put_attribute<'a>(&'a self, key: &'a str, version: &'a str, attribute: Attribute) -> Reply<'a, ()> {
        Box::pin(self.within(
            self.timeout,
            Box::pin(self.write_attribute(key, version, attribute)),
        ))
    }

    fn call_peer(&self, request: Bytes) -> Reply<'_, Bytes> {
        Box::pin(async move {
            let response = timeout(self.timeout, Box::pin(self.post_to_peer(request))).await;
            response.map_err(|elapsed| self.unanswered(Operation::Get, elapsed.into()))?
        })
    }
}

impl S3Backend {
    /// A delete that names no marker counts only if the key has no current object.
    async fn confirm_absent(&self, key: &str) -> Result<()> {
        match self.fetch_headers(key, &[]).await {
            Ok(_) => Err(self.garbled(
                Operation::Delete,
                "the provider reported success, but still returns the object",
            )),
            Err(error) if error.is_not_found() => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn write_attribute(&self, key: &str, version: &str, attribute: Attribute) -> Result<()> {
        let key = self.safe(Operation::Put, key)?;
        macro_rules! send {
            ($request:expr) => {{
                let request = $request
                    .bucket(&self.options.bucket)
                    .key(key)
                    .version_id(version);
                let request = request.customize().mutate_request(use_content_md5);
                self.charged(Operation::Put, request.send()).await.map(drop)
            }};
        }
        match attribute {
            Attribute::Tags(tags) => {
                let tagging = tags
                    .into_iter()
                    .map(|(name, value)| Tag::builder().key(name).value(value).build())
                    .collect::<Result<Vec<_>, _>>()
                    .and_then(|tags| Tagging::builder().set_tag_set(Some(tags)).build())
                    .map_err(|cause| self.unanswered(Operation::Put, cause.into()))?;
                send!(self.client.put_object_tagging().tagging(tagging))
            }
            Attribute::Retention {
                retention,
                bypasses_governance,
            } => {
                let document = ObjectLockRetention::builder()
                    .set_mode(retention.map(|retention| retention.mode().into()))
                    .set_retain_until_date(retention.map(Retention::date));
                let request = self.client.put_object_retention().retention(document.build());
                send!(request.set_bypass_governance_retention(bypasses_governance.then_some(true)))
            }
            Attribute::LegalHold(is_on) => {
                let status = if is_on { "ON" } else { "OFF" };
                let hold = ObjectLockLegalHold::builder().status(status.into()).build();
                send!(self.client.put_object_legal_hold().legal_hold(hold))
            }
        }
    }

    async fn post_to_peer(&self, body: Bytes) -> Result<Bytes> {
        let operation = Operation::Get;
        let target = format!("?{SUBRESOURCE}=");
        let headers = [("content-type", Some(CONTENT_TYPE))];
        let request = self.signer.sign(Method::POST, &target, &headers, body).await;
        let request = request.map_err(|cause| self.unanswered(operation, cause).unsent())?;
        let (head, body) = self.send_signed(operation, request).await?.into_parts();
        if header(&head.headers, "content-type") != Some(CONTENT_TYPE) {
            return Err(self
                .error(ErrorKind::Denied, operation)
                .with_source("the server is not a Holdfast"));
        }
        let body = Limited::new(body, MAX_DOCUMENT).collect().await;
        Ok(body
            .map_err(|cause| self.unanswered(operation, cause))?
            .to_bytes())
    }
}
