//! Reports a direct gateway call to the access log and the metrics, as the equivalent S3 request.

use std::fmt;
use std::sync::Arc;

use http::{Method, Request, StatusCode};

use super::error::S3Error;
use super::observe::{RequestObserver, Watch};
use crate::port::{BucketName, Caller, Error, ObjectKey, RequestInfo};

/// A call in progress. It is reported when dropped: as aborted, unless it has finished.
pub struct ObservedCall(Box<Watch>);

impl ObservedCall {
    /// Starts timing a call.
    pub fn start(
        observer: Arc<dyn RequestObserver>,
        info: RequestInfo,
        method: Method,
        caller: &Caller,
        bucket: &BucketName,
        key: Option<&ObjectKey>,
    ) -> Self {
        let (mut parts, ()) = Request::new(()).into_parts();
        parts.method = method;
        if let Some(address) = caller.context().connection.address {
            parts.extensions.insert(address);
        }
        let mut watch = Watch::new(observer, info.id, &parts, None);
        let record = watch.record();
        record.operation = Some(info.operation);
        record.bucket = Some(bucket.clone());
        record.key = key.cloned();
        record.access_key = Some(Arc::clone(caller.access_key()));
        record.user = Some(Arc::clone(caller.user()));
        watch.report_running();
        Self(Box::new(watch))
    }

    /// Counts content that was read for the client.
    pub fn sent(&mut self, bytes: usize) {
        self.0.record().status = Some(StatusCode::OK);
        self.0.sent(bytes);
    }

    /// Records the outcome and passes it on.
    pub fn finish<T>(&mut self, outcome: Result<T, Error>) -> Result<T, Error> {
        let record = self.0.record();
        record.error = outcome
            .as_ref()
            .err()
            .map(|error| S3Error::from(error.clone()).code());
        record.status = Some(match record.error {
            Some(code) => code.status(),
            None if record.method == Method::DELETE => StatusCode::NO_CONTENT,
            None => StatusCode::OK,
        });
        self.0.complete();
        outcome
    }
}

impl fmt::Debug for ObservedCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ObservedCall").finish_non_exhaustive()
    }
}
