//! Options of the S3 listener.

/// The response to an unsigned `GET /`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RootAnswer {
    /// An error, as in S3.
    S3,
    /// 200, for health checks that cannot use another path.
    Health,
}

/// A TLS version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsVersion {
    /// TLS 1.2.
    V1_2,
    /// TLS 1.3.
    V1_3,
}

/// The HTTP versions that a listener supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpProtocols {
    /// HTTP/1.1 only.
    Http1,
    /// HTTP/1.1, and HTTP/2 if the client negotiates it with ALPN.
    Http1AndHttp2,
}
