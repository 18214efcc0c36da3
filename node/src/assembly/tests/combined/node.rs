//! One run of the node, on a runtime of its own.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use api::s3::{RequestObserver, RequestRecord, S3Service};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use cluster_tests_kit::sigv4::{self, Signer};
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Full};
use raft::{FakeClock, View};
use sha2::{Digest, Sha256};
use tokio::runtime::Runtime;

use crate::assembly::{NodeAssembly, RunningNode};
use crate::config::{Config, Loader};
use crate::jobs::{Schedule, SteppedJob};
use crate::lifecycle::Lifecycle;
use crate::objects::Gateway;

pub(super) struct Node {
    s3: S3Service<Gateway>,
    running: Arc<RunningNode>,
    runtime: Runtime,
}

#[derive(Debug)]
pub(super) struct Response {
    /// 500 if the body breaks off.
    pub(super) status: u16,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

struct Unobserved;

impl RequestObserver for Unobserved {
    fn finished(&self, _: &RequestRecord) {}
}

fn load(file: &Path) -> Config {
    let mut config = Loader::new()
        .file(file)
        .load()
        .unwrap_or_else(|problems| panic!("{problems}"))
        .config;
    // Every backup step writes what has changed.
    config.node.backup.log_interval = Duration::ZERO;
    config
}

impl Node {
    pub(super) fn start(file: &Path, clock: Arc<FakeClock>) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .on_thread_start(move || clock.install())
            .enable_all()
            .build()
            .unwrap();
        let assembly = NodeAssembly {
            observer: Arc::new(Unobserved),
        };
        let (s3, running) = runtime
            .block_on(Box::pin(assembly.start_with(load(file), Schedule::Stepped)))
            .unwrap();
        let node = Self { s3, running, runtime };
        node.runtime.block_on(node.running.settings.follow()).unwrap();
        node
    }

    pub(super) fn reload(&self, file: &Path) {
        let config = load(file);
        self.running.reconfigure_node(&config.node).unwrap();
        self.runtime
            .block_on(self.running.reconfigure(&config.cluster))
            .unwrap();
    }

    /// Why the cluster refuses the settings of a file.
    pub(super) fn refused_reload(&self, file: &Path) -> String {
        let refusal = self
            .runtime
            .block_on(self.running.reconfigure(&load(file).cluster))
            .unwrap_err();
        crate::lifecycle::chain(&refusal)
    }

    /// Stops without a last backup, which is all that a crash changes once the metadata is lost too.
    pub(super) fn crash(self) {
        self.running.parts.lock().as_mut().unwrap().shipper = None;
    }

    pub(super) fn has_other_settings(&self) -> bool {
        let _runtime = self.runtime.enter();
        !self.running.local_status.describe(0, 0).drift.is_empty()
    }

    pub(super) fn view(&self) -> View {
        self.running.metadata.local()
    }

    pub(super) fn jobs(&self) -> Vec<SteppedJob> {
        self.running
            .parts
            .lock()
            .as_ref()
            .unwrap()
            .jobs
            .stepped()
            .to_vec()
    }

    pub(super) fn run_job(&self, name: &str) {
        let job = self.jobs().into_iter().find(|job| job.name == name).unwrap();
        self.runtime.block_on(job.step());
    }

    pub(super) fn back_up(&self) {
        let shipper = self
            .running
            .parts
            .lock()
            .as_ref()
            .unwrap()
            .shipper
            .clone()
            .unwrap();
        self.runtime.block_on(Box::pin(shipper.step())).unwrap();
    }

    pub(super) fn end_epoch(&self) {
        self.running.epochs.rotate();
    }

    /// `line` is a method and a target.
    pub(super) fn send(
        &self,
        (key, secret): (&str, &str),
        line: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Response {
        let (method, target) = line.split_once(' ').unwrap();
        let mut headers = sigv4::headers(headers);
        headers.insert("host", "localhost".parse().unwrap());
        headers.insert("content-length", body.len().into());
        if method == "PUT" && !body.is_empty() && !target.contains("uploadId") {
            headers.insert(
                "x-amz-checksum-sha256",
                BASE64_STANDARD.encode(Sha256::digest(body)).parse().unwrap(),
            );
        }
        Signer::new(key, secret, "us-east-1", jiff::Timestamp::now()).sign(
            method,
            target,
            &mut headers,
            "UNSIGNED-PAYLOAD",
        );
        let connection = api::port::Connection {
            address: None,
            is_https: true,
        };
        let request = Request::builder()
            .method(method)
            .uri(target)
            .extension(connection);
        let mut request = request.body(Full::new(Bytes::copy_from_slice(body))).unwrap();
        *request.headers_mut() = headers;
        let (head, body) = self
            .runtime
            .block_on(Box::pin(self.s3.handle(request)))
            .into_parts();
        let body = self.runtime.block_on(body.collect());
        Response {
            status: if body.is_ok() { head.status.as_u16() } else { 500 },
            headers: head.headers,
            body: body.map(|body| body.to_bytes()).unwrap_or_default(),
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.runtime.block_on(self.running.stop());
    }
}

impl Response {
    #[track_caller]
    pub(super) fn ok(self) -> Self {
        assert!(self.status < 300, "{} {}", self.status, self.text());
        self
    }

    pub(super) fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        Some(self.headers.get(name)?.to_str().unwrap())
    }
}

/// The contents of the XML elements with this name.
pub(super) fn elements(text: &str, name: &str) -> Vec<String> {
    let end = format!("</{name}>");
    let start = format!("<{name}>");
    text.split(&start)
        .skip(1)
        .map(|rest| rest.split_once(&end).unwrap().0.to_owned())
        .collect()
}
