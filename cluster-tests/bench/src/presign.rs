//! Presigned URLs, generated up front so that no signature is computed during a measurement.

use cluster_tests_kit::sigv4::{self, Signer};

/// Validity of the URLs in seconds: longer than any measurement, within the protocol's seven days.
const EXPIRES: &str = "86400";

/// Signs requests of one access key for one host, dated at its creation.
pub(crate) struct Presigner {
    signer: Signer,
    host: String,
}

impl Presigner {
    pub(crate) fn new(access_key: &str, secret_key: &str, host: &str) -> Presigner {
        Presigner {
            signer: Signer::new(access_key, secret_key, "us-east-1", jiff::Timestamp::now()),
            host: host.to_owned(),
        }
    }

    /// The request target (path and query) of `method` on `path` with the given query parameters.
    pub(crate) fn target(&self, method: &str, path: &str, query: &[(&str, &str)]) -> String {
        let headers = sigv4::headers(&[("host", self.host.as_str())]);
        self.signer
            .presign(method, &sigv4::target(path, query), &headers, EXPIRES)
    }
}
