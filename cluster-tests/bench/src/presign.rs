//! Presigned URLs, generated up front so that no signature is computed during a measurement.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use cluster_tests_kit::sigv4::{self, Signer};
use cluster_tests_provider::programs::rclone_remote;

/// Validity of the URLs in seconds: longer than any measurement, within the protocol's seven days.
const EXPIRES: &str = "86400";
const ASSUME_ROLE: &str = "Action=AssumeRole&Version=2011-06-15&DurationSeconds=3600";
const STS_TIMEOUT: Duration = Duration::from_secs(60);

/// Signs requests of one access key for one host, dated at its creation.
pub(crate) struct Presigner {
    signer: Signer,
    sts_signer: Signer,
    access_key: String,
    secret_key: String,
    host: String,
    session_token: Option<String>,
}

impl Presigner {
    pub(crate) fn new(access_key: &str, secret_key: &str, host: &str) -> Presigner {
        let now = jiff::Timestamp::now();
        Presigner {
            signer: Signer::new(access_key, secret_key, "us-east-1", now),
            sts_signer: Signer::for_service("sts", access_key, secret_key, "us-east-1", now),
            access_key: access_key.to_owned(),
            secret_key: secret_key.to_owned(),
            host: host.to_owned(),
            session_token: None,
        }
    }

    /// Another signer of the same key, dated now.
    pub(crate) fn renewed(&self) -> Presigner {
        Presigner {
            session_token: self.session_token.clone(),
            ..Presigner::new(&self.access_key, &self.secret_key, &self.host)
        }
    }

    /// The request target (path and query) of `method` on `path` with the given query parameters.
    pub(crate) fn target(&self, method: &str, path: &str, query: &[(&str, &str)]) -> String {
        self.target_with_headers(method, path, query, &[])
    }

    /// Like [`target`](Self::target). The request must also send `headers`.
    pub(crate) fn target_with_headers(
        &self,
        method: &str,
        path: &str,
        query: &[(&str, &str)],
        headers: &[(&str, &str)],
    ) -> String {
        let mut signed = vec![("host", self.host.as_str())];
        signed.extend_from_slice(headers);
        let headers = sigv4::headers(&signed);
        let mut query = query.to_vec();
        if let Some(token) = &self.session_token {
            query.push(("X-Amz-Security-Token", token.as_str()));
        }
        self.signer
            .presign(method, &sigv4::target(path, &query), &headers, EXPIRES)
    }

    /// An rclone remote with this key, to be followed by a bucket name.
    pub(crate) fn rclone_remote(&self, node: SocketAddr) -> String {
        rclone_remote(node, &self.access_key, &self.secret_key)
    }

    /// An `AssumeRole` request with its body. `connection` is the value of the `Connection` header.
    pub(crate) fn assume_role_request(&self, connection: &str) -> Vec<u8> {
        let mut headers = sigv4::headers(&[
            ("host", self.host.as_str()),
            ("content-type", "application/x-www-form-urlencoded"),
        ]);
        let hash = sigv4::sha256_hex(ASSUME_ROLE.as_bytes());
        self.sts_signer.sign("POST", "/", &mut headers, &hash);
        let mut request = format!("POST / HTTP/1.1\r\nConnection: {connection}\r\n").into_bytes();
        for (name, value) in &headers {
            request.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
        }
        let rest = format!("Content-Length: {}\r\n\r\n{ASSUME_ROLE}", ASSUME_ROLE.len());
        request.extend_from_slice(rest.as_bytes());
        request
    }

    /// Requests a session of this key from a node, and returns its signer.
    pub(crate) fn assume_role(&self, node: SocketAddr) -> io::Result<Presigner> {
        let mut stream = TcpStream::connect(node)?;
        stream.set_read_timeout(Some(STS_TIMEOUT))?;
        stream.write_all(&self.assume_role_request("close"))?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let access_key = element(&response, "<AccessKeyId>")?;
        let secret_key = element(&response, "<SecretAccessKey>")?;
        Ok(Presigner {
            session_token: Some(element(&response, "<SessionToken>")?.to_owned()),
            ..Presigner::new(access_key, secret_key, &self.host)
        })
    }
}

fn element<'a>(response: &'a str, tag: &str) -> io::Result<&'a str> {
    let text = response
        .split_once(tag)
        .and_then(|(_, rest)| rest.split('<').next());
    text.ok_or_else(|| io::Error::other(format!("AssumeRole returned no {tag}: {response}")))
}
