//! What a provider bills: requests by kind, and the bytes of their bodies.

use std::collections::BTreeMap;

use serde::Serialize;

const METHODS: [&str; 5] = ["GET", "PUT", "HEAD", "POST", "DELETE"];
/// The folder of every key that Holdfast writes at a provider.
const HOLDFAST_FOLDER: &str = ".holdfast";
const EPOCH_DIGITS: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Traffic {
    /// By [`Request::kind`].
    pub(super) requests: BTreeMap<&'static str, u64>,
    pub(super) bytes_sent: u64,
    pub(super) bytes_fetched: u64,
    pub(super) new_connections: u64,
}

impl Traffic {
    pub(super) fn count(&self, kind: &str) -> u64 {
        self.requests.get(kind).copied().unwrap_or(0)
    }

    pub(super) fn total_requests(&self) -> u64 {
        self.requests.values().sum()
    }

    pub(super) fn plus(mut self, other: Self) -> Self {
        for (kind, count) in other.requests {
            *self.requests.entry(kind).or_default() += count;
        }
        self.bytes_sent += other.bytes_sent;
        self.bytes_fetched += other.bytes_fetched;
        self.new_connections += other.new_connections;
        self
    }

    /// The traffic after an `earlier` reading of the same counters.
    pub(super) fn since(mut self, earlier: &Self) -> Self {
        self.requests.retain(|kind, count| {
            *count -= earlier.count(kind);
            *count > 0
        });
        self.bytes_sent -= earlier.bytes_sent;
        self.bytes_fetched -= earlier.bytes_fetched;
        self.new_connections -= earlier.new_connections;
        self
    }

    /// The requests as a cell of a table, such as `6 GET, 1 HEAD`.
    pub(super) fn requests_text(&self) -> String {
        if self.requests.is_empty() {
            return "none".to_owned();
        }
        let counts = self
            .requests
            .iter()
            .map(|(kind, count)| format!("{count} {kind}"));
        counts.collect::<Vec<_>>().join(", ")
    }
}

/// A request, as far as its first line tells.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Request {
    /// The HTTP method, or `LIST` for a GET of a bucket.
    pub(super) kind: &'static str,
    /// It concerns Holdfast's backups, keyrings, markers or probes. These follow timers, so no row is charged for them.
    pub(super) is_bookkeeping: bool,
}

impl Request {
    /// Recognizes a request at the start of a read. S3 clients wait for each response, and write a head at once, so
    /// every request starts a read.
    pub(super) fn starting(bytes: &[u8]) -> Option<Self> {
        let method = METHODS
            .into_iter()
            .find(|method| bytes.starts_with(method.as_bytes()))?;
        let line = bytes[method.len()..].split(|byte| *byte == b'\r').next()?;
        let line = std::str::from_utf8(line).ok()?;
        let target = line.strip_prefix(" /")?.strip_suffix(" HTTP/1.1")?;
        let path = target.split('?').next()?;
        let key = path.split_once('/').map_or("", |(_bucket, key)| key);
        let is_listing = method == "GET" && key.is_empty();
        Some(Self {
            kind: if is_listing { "LIST" } else { method },
            is_bookkeeping: target.contains(HOLDFAST_FOLDER) && !is_replica(key),
        })
    }
}

/// Whether the key has the form `.holdfast/CLUSTER-INCARNATION/EPOCH/BLOB-ATTEMPT`.
fn is_replica(key: &str) -> bool {
    let segments: Vec<_> = key.split('/').collect();
    matches!(segments[..], [HOLDFAST_FOLDER, cluster, epoch, _] if cluster.contains('-') && epoch.len() == EPOCH_DIGITS)
}

/// The length of a read that starts with an HTTP head, without that head.
pub(super) fn length_after_head(bytes: &[u8]) -> usize {
    let blank_line = bytes.windows(4).position(|window| window == b"\r\n\r\n");
    blank_line.map_or(0, |start| bytes.len() - start - 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_classified_by_their_first_line() {
        for (line, kind, is_bookkeeping) in [
            ("GET /b/photo?x-id=GetObject", "GET", false),
            ("GET /b?list-type=2&prefix=a/b", "LIST", false),
            (
                "PUT /b/.holdfast/c1-i1/0000000000000007/b1-00000001",
                "PUT",
                false,
            ),
            ("HEAD /b/.holdfast/identity", "HEAD", true),
            ("GET /b/?prefix=.holdfast%2Fbackups", "LIST", true),
        ] {
            let request = Request::starting(format!("{line} HTTP/1.1\r\n\r\n").as_bytes());
            assert_eq!(request, Some(Request { kind, is_bookkeeping }), "{line}");
        }
        assert_eq!(Request::starting(b"GET in the middle of a body\r\n"), None);
    }
}
