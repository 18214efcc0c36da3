//! Watches and reflection.

use std::sync::Arc;
use std::time::Duration;

use api_admin::AdminCaller;
use api_admin::proto::RequestWatch;
use api_s3::port::{ObjectKey, Operation, RequestId};
use api_s3::s3::{Ending, RequestDetails, RequestObserver, RequestRecord};
use axum::body::Body;
use http_body_util::BodyExt;
use prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use raft_trace::timings::Cause;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1::{ServerReflectionRequest, ServerReflectionResponse};
use tower::ServiceExt;

use crate::Administrator;
use crate::base::watchers::Watchers;
use crate::dispatch::servers::services;

struct Unobserved;

impl RequestObserver for Unobserved {
    fn finished(&self, _: &RequestRecord) {}
}

fn record(user: &str, key: &str) -> RequestRecord {
    RequestRecord {
        id: RequestId::new(1),
        operation: Some(Operation::GetObject),
        method: http::Method::GET,
        bucket: None,
        key: Some(ObjectKey::new(key).unwrap()),
        access_key: None,
        user: Some(user.into()),
        status: Some(http::StatusCode::OK),
        error: None,
        unauthenticated: None,
        bytes_in: 0,
        bytes_out: 5,
        first_byte: Duration::ZERO,
        duration: Duration::from_micros(10),
        ending: Ending::Complete,
        details: RequestDetails::default(),
    }
}

fn watch(json: &str) -> RequestWatch {
    serde_json::from_str(json).unwrap()
}

#[tokio::test(start_paused = true)]
async fn filters_select_requests_and_reveal_no_hidden_key() {
    for (filter, shows_keys, expected) in [
        (
            r#"{"user": "ann", "prefix": "a/", "operation": "getobject"}"#,
            true,
            1,
        ),
        (r#"{"min_duration_us": 10}"#, false, 1),
        (r#"{"min_duration_us": 11}"#, true, 0),
        (r#"{"prefix": "a/"}"#, false, 0),
        (r#"{"prefix": "b"}"#, true, 0),
        (r#"{"user": "bob"}"#, true, 0),
        (r#"{"bucket": "other"}"#, true, 0),
        (r#"{"operation": "PutObject"}"#, true, 0),
        (r#"{"only_errors": true}"#, true, 0),
    ] {
        let watchers = Arc::new(Watchers::default());
        let observer = watchers.observing(Arc::new(Unobserved), shows_keys);
        watchers.poll("ops", watch(filter));
        observer.finished(&record("ann", "a/b"));
        assert!(watchers.poll("other", watch(filter)).requests.is_empty());
        let requests = watchers.poll("ops", watch(filter)).requests;
        assert_eq!(requests.len(), expected, "{filter}");
        assert!(requests.iter().all(|request| request.key.is_some() == shows_keys));
    }
}

#[tokio::test(start_paused = true)]
async fn watches_are_bounded_and_expire() {
    let watchers = Arc::new(Watchers::default());
    let observer = watchers.observing(Arc::new(Unobserved), true);
    let begin = || observer.progressed(&record("ann", "a")).timer(|| Cause::Memory);
    let trace = |admin: &str| watchers.poll(admin, watch("{}"));
    let top = || watchers.poll("top", watch(r#"{"summarize": true}"#));
    assert!(!begin().is_recording());
    assert!(trace("ops").is_new && top().is_new);

    let timer = begin();
    timer.set_running(true);
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(top().requests[0].waits[0].time_us, 1_000_000);

    for user in 0..1100 {
        observer.finished(&record(&user.to_string(), &"\t".repeat(1000)));
    }
    let traced = trace("ops");
    assert!(traced.dropped > 0);
    assert_eq!(traced.requests.len() as u64 + traced.dropped, 1100);
    let summed = top();
    assert!(summed.requests.is_empty());
    let other = summed.totals.iter().find(|total| total.name == "(other)");
    assert_eq!(other.unwrap().requests, 100);

    for number in 3..=9 {
        assert_eq!(trace(&number.to_string()).error.is_some(), number == 9);
    }
    tokio::time::advance(Duration::from_secs(10)).await;
    assert!(!begin().is_recording());
    assert!(trace("9").is_new);
}

#[tokio::test(start_paused = true)]
async fn top_shows_requests_that_began_before_it() {
    let watchers = Arc::new(Watchers::default());
    let observer = watchers.observing(Arc::new(Unobserved), false);
    observer.progressed(&record("ann", "a"));
    tokio::time::advance(Duration::from_secs(1)).await;
    let top = || watchers.poll("top", watch(r#"{"summarize": true}"#));
    let shown = top();
    assert_eq!(shown.requests[0].duration_us, 1_000_000);
    assert_eq!(shown.requests[0].key, None);
    let total = &shown.totals[0];
    assert_eq!(
        (total.kind.as_str(), total.name.as_str(), total.requests),
        ("running", "ann", 1)
    );
    observer.finished(&record("ann", "a"));
    assert!(top().requests.is_empty());
}

#[tokio::test(start_paused = true)]
async fn waits_cover_the_whole_duration() {
    let watchers = Arc::new(Watchers::default());
    let observer = watchers.observing(Arc::new(Unobserved), true);
    watchers.poll("ops", watch("{}"));
    let timings = observer.progressed(&record("ann", "a"));
    timings.add(Cause::Admission, Duration::from_micros(3));
    observer.finished(&record("ann", "a"));
    let traced = watchers.poll("ops", watch("{}"));
    let waits = traced.requests[0].waits.iter();
    let waits: Vec<_> = waits.map(|wait| (wait.kind.as_str(), wait.time_us)).collect();
    assert_eq!(waits, [("admission", 3), ("other", 7)]);
}

#[tokio::test]
async fn reflection_serves_resolved_descriptors_behind_the_role_check() {
    let message = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::FileContainingSymbol(
            "holdfast.admin.v1.Diagnosis".to_owned(),
        )),
    };
    let mut frame = vec![0, 0, 0, 0, message.encoded_len() as u8];
    message.encode(&mut frame).unwrap();
    for version in ["v1", "v1alpha"] {
        let send = |caller: AdminCaller| {
            let path = format!("/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo");
            let request = http::Request::post(path)
                .header("content-type", "application/grpc")
                .extension(caller);
            services(&Administrator::default()).oneshot(request.body(Body::from(frame.clone())).unwrap())
        };
        let refused = send(AdminCaller::without_role("ann".to_owned())).await.unwrap();
        assert_eq!(refused.headers()["grpc-status"], "7");
        let response = send(AdminCaller::local(None)).await.unwrap();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        let response = ServerReflectionResponse::decode(&body[5..]).unwrap();
        let Some(MessageResponse::FileDescriptorResponse(files)) = response.message_response else {
            panic!("no descriptor");
        };
        let file = FileDescriptorProto::decode(&files.file_descriptor_proto[0][..]).unwrap();
        assert_eq!(
            file.service[0].method[0].input_type(),
            ".holdfast.admin.v1.RequestWatch"
        );
    }
}
