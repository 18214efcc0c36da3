//! Responses to operations that can outlast a client's read timeout.
//!
//! After `keep_alive` the response starts with 200 and white space, and the result or error document follows in the
//! body, as on AWS. Of the result headers, such a response has only those of SSE-KMS.

use std::sync::Arc;

use http::HeaderMap;

use super::Call;
use crate::port::{BucketName, EarlyKms, ObjectGateway, ObjectKey, RequestId};
use crate::s3::error::S3Error;
use crate::s3::reply::Reply;
use crate::s3::request::write_kms;
use crate::s3::service::Inner;
use crate::s3::xml::{self, DECLARATION, ErrorContext};

/// What a late response needs once the request is gone.
pub(super) struct SlowReply<G> {
    service: Arc<Inner<G>>,
    bucket: BucketName,
    key: ObjectKey,
    resource: String,
    id: RequestId,
    pub(super) early_kms: EarlyKms,
}

impl<G: ObjectGateway> SlowReply<G> {
    pub(super) fn new(call: &Call<'_, G>) -> Result<Self, S3Error> {
        let (bucket, key) = call.object()?;
        Ok(Self {
            service: Arc::clone(call.service),
            bucket: bucket.clone(),
            key: key.clone(),
            resource: call.parts.uri.path().to_owned(),
            id: call.id,
            early_kms: EarlyKms::default(),
        })
    }

    /// Runs `operation`, which returns the result headers and the document without its declaration.
    pub(super) async fn run(
        self,
        operation: impl Future<Output = Result<(HeaderMap, String), S3Error>> + Send + 'static,
    ) -> Result<Reply<G::ReadBody>, S3Error> {
        let mut operation = Box::pin(operation);
        let period = self.service.config.limits.keep_alive;
        if let Ok(outcome) = tokio::time::timeout(period, &mut operation).await {
            let (headers, document) = outcome?;
            let mut reply = Reply::xml([DECLARATION, &document].concat());
            reply.headers.extend(headers);
            return Ok(reply);
        }
        let kms = self.early_kms.get();
        let late = async move {
            match operation.await {
                Ok((_, document)) => (document, None),
                Err(error) => {
                    let context = ErrorContext {
                        bucket: Some(&self.bucket),
                        key: Some(&self.key),
                        resource: &self.resource,
                        request_id: self.id,
                        host_id: &self.service.config.host_id,
                    };
                    (xml::error(&error, &context), Some(error.code()))
                }
            }
        };
        let mut reply = Reply::keep_alive(Box::pin(late), period);
        write_kms(&mut reply.headers, kms.as_ref());
        Ok(reply)
    }
}
