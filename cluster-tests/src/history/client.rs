//! An S3 client that records its requests and their outcomes in a history.

use std::sync::Arc;

use bytes::Bytes;
use http::{Method, StatusCode};

use crate::history::{Call, Condition, Recorder, Reply, Value, Values};
use crate::s3::{Answer, Client};

/// An S3 client whose requests for objects of one bucket go into a history. Nobody else writes to the
/// bucket.
#[derive(Debug, Clone)]
pub struct RecordingClient {
    name: Arc<str>,
    bucket: Arc<str>,
    s3: Client,
    recorder: Recorder,
}

impl RecordingClient {
    /// A client that is called `name` in the history: who it is and, of several nodes, through which it
    /// asks, `c3@n1`.
    pub fn new(name: &str, bucket: &str, s3: Client, recorder: &Recorder) -> Self {
        Self {
            name: Arc::from(name),
            bucket: Arc::from(bucket),
            s3,
            recorder: recorder.clone(),
        }
    }

    /// The same bucket and history under another name and through another node.
    #[must_use]
    pub fn through(&self, name: &str, s3: Client) -> Self {
        Self {
            name: Arc::from(name),
            s3,
            ..self.clone()
        }
    }

    /// The values of its history.
    pub fn values(&self) -> &Values {
        self.recorder.values()
    }

    /// PUT of a new value with a body of about `length` bytes; with what was put, and the clear answer.
    pub async fn put(&self, key: &Arc<str>, only_if: Condition, length: usize) -> (Value, Option<Reply>) {
        let (value, body) = self.recorder.values().draw(length);
        let reply = self.record(key, Call::Put(value), only_if, body).await;
        (value, reply)
    }

    /// DELETE.
    pub async fn delete(&self, key: &Arc<str>, only_if: Condition) -> Option<Reply> {
        self.record(key, Call::Delete, only_if, Bytes::new()).await
    }

    /// GET.
    pub async fn get(&self, key: &Arc<str>, only_if: Condition) -> Option<Reply> {
        self.record(key, Call::Get, only_if, Bytes::new()).await
    }

    /// HEAD.
    pub async fn head(&self, key: &Arc<str>, only_if: Condition) -> Option<Reply> {
        self.record(key, Call::Head, only_if, Bytes::new()).await
    }

    /// One page of LIST, as a read of each of these keys, which are all that were ever written. With
    /// whether a clear answer came.
    ///
    /// # Panics
    /// The bucket holds more than a page, or another key.
    pub async fn list(&self, keys: &[Arc<str>]) -> bool {
        let invocation = self
            .recorder
            .invoke_on_all(&self.name, keys, Call::List, Condition::Always);
        let path = format!("/{}", self.bucket);
        let sent = self
            .s3
            .try_send(Method::GET, &path, &[("list-type", "2")], &[], Bytes::new())
            .await;
        let Some(answer) = sent.ok().filter(|answer| is_clear(answer.status)) else {
            return false;
        };
        if answer.status != StatusCode::OK {
            let refused = self.refused(&answer);
            invocation.replied_of_each(keys.iter().map(|_| refused));
            return true;
        }
        assert!(
            answer.element("IsTruncated").as_deref() == Some("false"),
            "a page of {} is not the whole of it: {}",
            self.bucket,
            answer.text()
        );
        let listed: Vec<(String, String)> = answer
            .elements("Contents")
            .iter()
            .map(|entry| (inner(entry, "Key"), inner(entry, "ETag").replace("&quot;", "\"")))
            .collect();
        let unknown = listed
            .iter()
            .find(|(listed, _)| keys.iter().all(|key| **key != **listed));
        assert_eq!(unknown, None, "LIST of {} shows what nobody wrote", self.bucket);
        let said_of = |key: &Arc<str>| {
            let entry = listed.iter().find(|(listed, _)| **listed == **key);
            entry.map_or(Reply::Absent, |(_, etag)| {
                Reply::Found(self.recorder.values().of_etag(etag))
            })
        };
        invocation.replied_of_each(keys.iter().map(said_of));
        true
    }

    /// CopyObject of `value`, if `from` still holds it. Recorded as a read of `from` and a write of `to`, so each value
    /// may be copied only once: see [`Values::claim_copy`](crate::history::Values::claim_copy).
    ///
    /// # Panics
    /// The copy has another ETag than its source.
    pub async fn copy(&self, from: &Arc<str>, to: &Arc<str>, value: Value) -> Option<Reply> {
        let (source, etag) = (
            format!("{}/{from}", self.bucket),
            self.recorder.values().etag(value),
        );
        let headers = [
            ("x-amz-copy-source", &*source),
            ("x-amz-copy-source-if-match", &*etag),
        ];
        let asked = [
            (from, Call::Head, Condition::IfIs(value)),
            (to, Call::Put(value), Condition::Always),
        ];
        let invocation = self.recorder.invoke_each(&self.name, asked);
        let path = format!("/{}/{to}", self.bucket);
        let answer = self
            .s3
            .try_send(Method::PUT, &path, &[], &headers, "")
            .await
            .ok()?;
        if answer.status == StatusCode::OK {
            // A slow copy reports its error in the body of a 200.
            assert_eq!(answer.element("ETag")?.replace("&quot;", "\""), etag);
            invocation.replied_of_each([Reply::Found(value), Reply::Done]);
            return Some(Reply::Done);
        }
        // During an upgrade, a node of 0.1.0 has no CopyObject.
        let source = match answer.status {
            StatusCode::NOT_IMPLEMENTED => None,
            _ => Some(self.understand(Call::Head, &answer)?),
        };
        invocation.wrote_nothing();
        invocation.replied_of_each(source);
        source
    }

    /// Creates `key` if it is absent and, in a versioned bucket, deletes the new version by its id.
    ///
    /// Nothing but a delete marker is below that version, so the delete empties the key if the version is still
    /// current, and changes nothing otherwise. The response does not say which, so a read follows.
    ///
    /// # Panics
    /// The read still finds the version.
    pub async fn create_and_undo(&self, key: &Arc<str>, length: usize) -> Option<Reply> {
        let (value, body) = self.recorder.values().draw(length);
        let (reply, created) = self
            .exchange(key, Call::Put(value), Condition::IfAbsent, body)
            .await?;
        let (Reply::Done, Some(version)) = (reply, created.header("x-amz-version-id")) else {
            return Some(reply);
        };
        let invocation = self
            .recorder
            .invoke(&self.name, key, Call::Delete, Condition::IfIs(value));
        let path = format!("/{}/{key}", self.bucket);
        let sent = self
            .s3
            .try_send(Method::DELETE, &path, &[("versionId", version)], &[], "")
            .await;
        let deleted = sent.ok().filter(|answer| is_clear(answer.status))?;
        assert_eq!(deleted.expect(204).header("x-amz-version-id"), Some(version));
        invocation.replied_inconclusively();
        let after = self.head(key, Condition::Always).await?;
        assert_ne!(
            after,
            Reply::Found(value),
            "a deleted version of {key} is still current"
        );
        Some(after)
    }

    async fn record(&self, key: &Arc<str>, call: Call, only_if: Condition, body: Bytes) -> Option<Reply> {
        Some(self.exchange(key, call, only_if, body).await?.0)
    }

    async fn exchange(
        &self,
        key: &Arc<str>,
        call: Call,
        only_if: Condition,
        body: Bytes,
    ) -> Option<(Reply, Answer)> {
        let etag;
        let headers: &[(&str, &str)] = match only_if {
            Condition::Always => &[],
            Condition::IfAbsent => &[("if-none-match", "*")],
            Condition::IfIs(value) => {
                etag = self.recorder.values().etag(value);
                &[("if-match", &etag)]
            }
        };
        let method = match call {
            Call::Put(_) => Method::PUT,
            Call::Delete => Method::DELETE,
            Call::Head => Method::HEAD,
            Call::Get | Call::List => Method::GET,
        };
        let path = format!("/{}/{key}", self.bucket);
        let invocation = self.recorder.invoke(&self.name, key, call, only_if);
        let answer = self.s3.try_send(method, &path, &[], headers, body).await.ok()?;
        let reply = self.understand(call, &answer)?;
        invocation.replied(reply);
        Some((reply, answer))
    }

    /// What an answer says; `None` where it leaves the outcome open.
    ///
    /// # Panics
    /// The answer contradicts itself: an ETag that is not the body's, a body that is not what was put.
    fn understand(&self, call: Call, answer: &Answer) -> Option<Reply> {
        let values = self.recorder.values();
        let status = answer.status;
        if status.is_success() {
            let seen = || {
                let etag = answer.header("etag").unwrap_or_default();
                let seen = values.of_etag(etag);
                let same = call != Call::Get || values.of_body(&answer.body) == seen;
                assert!(same, "a body that is not the one of its ETag {etag}");
                seen
            };
            return Some(match call {
                Call::Put(value) => {
                    assert_eq!(seen(), value, "the ETag of another value answers a PUT");
                    Reply::Done
                }
                Call::Delete => Reply::Done,
                Call::Get | Call::Head | Call::List => Reply::Found(seen()),
            });
        }
        if !is_clear(status) {
            return None;
        }
        Some(match status {
            StatusCode::PRECONDITION_FAILED | StatusCode::NOT_MODIFIED => Reply::ConditionFailed,
            // An answer to HEAD has no body that could say what is not there.
            StatusCode::NOT_FOUND if call == Call::Head || says(answer, "NoSuchKey") => Reply::Absent,
            _ => self.refused(answer),
        })
    }

    /// Writes down why something was refused: of an operation only that it was is remembered.
    fn refused(&self, answer: &Answer) -> Reply {
        let code = answer.element("Code").unwrap_or_default();
        let message = answer.element("Message").unwrap_or_default();
        self.recorder
            .mark(&format!("{}: {} {code} {message}", self.name, answer.status));
        Reply::Refused
    }
}

/// Whether an answer says that something happened, or that it did not. After a 408 nobody knows.
fn is_clear(status: StatusCode) -> bool {
    let refused = status.is_client_error() && status != StatusCode::REQUEST_TIMEOUT;
    refused || status.is_success() || status == StatusCode::NOT_MODIFIED
}

fn says(answer: &Answer, code: &str) -> bool {
    answer.element("Code").as_deref() == Some(code)
}

/// The text of an element within a fragment of XML.
fn inner(fragment: &str, name: &str) -> String {
    let rest = fragment.split_once(&format!("<{name}>")).map(|(_, rest)| rest);
    let text = rest.and_then(|rest| rest.split_once(&format!("</{name}>")));
    text.map(|(text, _)| text.to_owned()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};

    use http::HeaderMap;

    use super::*;

    fn client() -> RecordingClient {
        let nowhere = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        RecordingClient::new("c1", "b", Client::new(nowhere, "key", "secret"), &Recorder::new())
    }

    fn answer(status: u16, etag: Option<&str>, body: impl Into<Bytes>) -> Answer {
        let mut headers = HeaderMap::new();
        if let Some(etag) = etag {
            headers.insert("etag", etag.parse().expect("a header"));
        }
        Answer {
            status: StatusCode::from_u16(status).expect("a status"),
            headers,
            body: body.into(),
        }
    }

    #[test]
    fn each_status_says_what_happened_or_leaves_it_open() {
        let client = client();
        let (value, body) = client.recorder.values().draw(10);
        let etag = client.recorder.values().etag(value);
        let no_such_key = "<Error><Code>NoSuchKey</Code></Error>";
        let no_such_bucket = "<Error><Code>NoSuchBucket</Code></Error>";
        let cases = [
            (Call::Put(value), answer(200, Some(&etag), ""), Some(Reply::Done)),
            (
                Call::Put(value),
                answer(404, None, no_such_key),
                Some(Reply::Absent),
            ),
            (
                Call::Put(value),
                answer(404, None, no_such_bucket),
                Some(Reply::Refused),
            ),
            (Call::Put(value), answer(409, None, ""), Some(Reply::Refused)),
            (
                Call::Put(value),
                answer(412, None, ""),
                Some(Reply::ConditionFailed),
            ),
            (Call::Put(value), answer(408, None, ""), None),
            (Call::Put(value), answer(500, None, ""), None),
            (Call::Put(value), answer(503, None, ""), None),
            (Call::Delete, answer(204, None, ""), Some(Reply::Done)),
            (
                Call::Get,
                answer(200, Some(&etag), body),
                Some(Reply::Found(value)),
            ),
            (Call::Get, answer(304, None, ""), Some(Reply::ConditionFailed)),
            (
                Call::Head,
                answer(200, Some(&etag), ""),
                Some(Reply::Found(value)),
            ),
            (Call::Head, answer(404, None, ""), Some(Reply::Absent)),
            (Call::Get, answer(502, None, ""), None),
        ];
        for (call, answer, reply) in cases {
            assert_eq!(client.understand(call, &answer), reply, "{call} {answer:?}");
        }
    }

    #[test]
    #[should_panic(expected = "a body that is not the one of its ETag")]
    fn a_body_of_one_version_with_the_etag_of_another_is_told_at_once() {
        let client = client();
        let (value, _) = client.recorder.values().draw(10);
        let (_, body) = client.recorder.values().draw(10);
        let etag = client.recorder.values().etag(value);
        client.understand(Call::Get, &answer(200, Some(&etag), body));
    }

    #[tokio::test]
    async fn a_request_that_reaches_nobody_stays_open() {
        let client = client();
        let (_, reply) = client.put(&Arc::from("k"), Condition::Always, 10).await;
        assert_eq!(reply, None);
        let history = client.recorder.history();
        assert_eq!(history.operations().len(), 1);
        assert_eq!(history.operations()[0].returned(), None);
    }
}
