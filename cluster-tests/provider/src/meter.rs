//! Counts the requests and body bytes that pass a provider's listener.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use http_body_util::BodyExt;
use hyper::Method;
use hyper::body::{Bytes, Frame};
use s3s::Body;

/// The traffic that a [`Meter`] has counted, including refused requests.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Usage {
    /// Requests by HTTP method, such as `PUT`.
    pub requests: BTreeMap<String, usize>,
    /// Bytes of request bodies.
    pub bytes_in: usize,
    /// Bytes of response bodies.
    pub bytes_out: usize,
    /// Requests whose response has not ended.
    pub open_requests: usize,
    /// The highest value of `open_requests` so far.
    pub peak_requests: usize,
}

/// Traffic counters. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Meter(Arc<Mutex<Usage>>);

impl Meter {
    /// The current counts.
    pub fn usage(&self) -> Usage {
        self.lock().clone()
    }

    pub(crate) fn open(&self, method: &Method) -> OpenRequest {
        let mut usage = self.lock();
        *usage.requests.entry(method.to_string()).or_default() += 1;
        usage.open_requests += 1;
        usage.peak_requests = usage.peak_requests.max(usage.open_requests);
        OpenRequest(self.clone())
    }

    fn lock(&self) -> MutexGuard<'_, Usage> {
        self.0.lock().unwrap()
    }
}

/// Counts as an open request until it is dropped.
pub(crate) struct OpenRequest(Meter);

impl OpenRequest {
    pub(crate) fn count_request_body(&self, body: Body) -> Body {
        let meter = self.0.clone();
        Body::http_body_unsync(body.inspect_frame(move |frame| meter.lock().bytes_in += length(frame)))
    }

    /// The request stays open until the returned body is dropped.
    pub(crate) fn count_response_body(self, body: Body) -> Body {
        Body::http_body_unsync(body.inspect_frame(move |frame| self.add_bytes_out(length(frame))))
    }

    fn add_bytes_out(&self, bytes: usize) {
        self.0.lock().bytes_out += bytes;
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        self.0.lock().open_requests -= 1;
    }
}

fn length(frame: &Frame<Bytes>) -> usize {
    frame.data_ref().map_or(0, Bytes::len)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_is_open_until_its_response_ends() {
        let meter = Meter::default();
        let (put, get) = (meter.open(&Method::PUT), meter.open(&Method::GET));
        let upload = put.count_request_body(Body::from("abc".to_owned()));
        upload.collect().await.unwrap();
        drop(put);
        let download = get.count_response_body(Body::from("abcde".to_owned()));
        assert_eq!(meter.usage().open_requests, 1);
        download.collect().await.unwrap();

        let expected = Usage {
            requests: BTreeMap::from([("GET".to_owned(), 1), ("PUT".to_owned(), 1)]),
            bytes_in: 3,
            bytes_out: 5,
            open_requests: 0,
            peak_requests: 2,
        };
        assert_eq!(meter.usage(), expected);
    }
}
