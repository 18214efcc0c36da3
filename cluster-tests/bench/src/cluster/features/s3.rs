//! The rows that need only the S3 API, and so also run on MinIO.

use std::net::SocketAddr;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use md5::{Digest, Md5};

use super::Content;
use super::timings::{Timed, Timings, stopwatch};
use crate::cluster::client::{Client, Request};
use crate::cluster::http::Response;
use crate::cluster::{head, send_all};
use crate::presign::Presigner;
use crate::suite::{SuiteError, noise};

/// The folders of a [`Tree`].
pub(super) const FOLDERS: usize = 100;
/// The bucket of [`time_objects`].
pub(super) const OBJECTS: &str = "objects";
/// The name of a KMS key. The benchmark's MinIO has it built in.
pub(super) const KMS_KEY: &str = "test";
const OTHER: &str = "other";
/// The most keys in a listing or in a `DeleteObjects` request.
const PAGE: usize = 1_000;
const DELETED_FOLDERS: usize = FOLDERS / 4;
/// The size of the objects that only make up numbers.
pub(super) const FILLER_BYTES: usize = 1_000;
const RANGE_BYTES: usize = 1_500;

const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const TAGS: &str = "<Tagging><TagSet><Tag><Key>team</Key><Value>blue</Value></Tag></TagSet></Tagging>";
const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status>\
    <Filter><Prefix>tree/</Prefix></Filter><Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>";
const RETENTION: &str =
    "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2090-01-01T00:00:00Z</RetainUntilDate></Retention>";
const BUCKET_POLICY: &str = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Principal": {"AWS": ["*"]},
    "Action": ["s3:DeleteObject"], "Resource": ["arn:aws:s3:::other/kept/*"]}]}"#;

pub(super) struct S3Server {
    pub(super) address: SocketAddr,
    pub(super) signer: Presigner,
}

impl S3Server {
    pub(super) fn bucket(&self, name: &str) -> Client {
        Client::new(self.address, self.signer.renewed(), name)
    }

    pub(super) fn create(&self, name: &str) -> Result<Client, SuiteError> {
        let bucket = self.bucket(name);
        bucket.create_bucket()?;
        Ok(bucket)
    }
}

/// Also fails on an error in the body of a 200, as copies and `DeleteObjects` send it.
fn send(bucket: &Client, request: &Request<'_>) -> Result<Response, SuiteError> {
    let response = bucket.send(request)?;
    let text = response.text();
    if text.contains("<Error>") {
        return Err(SuiteError::Invalid(format!(
            "a {} returned {text:.500}",
            request.method
        )));
    }
    Ok(response)
}

/// Sends a document to a subresource of an object, or with an empty key of the bucket.
fn send_document(bucket: &Client, method: &str, key: &str, subresource: &str, document: &str) -> Timed {
    let digest = BASE64_STANDARD.encode(Md5::digest(document));
    let request = Request {
        query: &[(subresource, "")],
        headers: &[("content-md5", digest.as_str())],
        body: document.as_bytes(),
        ..Request::new(method, key)
    };
    Ok(send(bucket, &request)?.took)
}

pub(super) fn configure(bucket: &Client, subresource: &str, document: &str) -> Timed {
    send_document(bucket, "PUT", "", subresource, document)
}

pub(super) fn enable_versioning(bucket: &Client) -> Timed {
    configure(bucket, "versioning", VERSIONING)
}

pub(super) fn put_with(bucket: &Client, key: &str, headers: &[(&str, &str)], body: &[u8]) -> Timed {
    let request = Request {
        headers,
        body,
        ..Request::new("PUT", key)
    };
    Ok(send(bucket, &request)?.took)
}

/// Writes an object of `length` bytes for each key, from many clients.
pub(super) fn fill(
    bucket: &Client,
    keys: impl Iterator<Item = String>,
    length: usize,
) -> Result<(), SuiteError> {
    let heads = keys.map(|key| {
        head(
            &bucket.signer,
            "PUT",
            &format!("/{}/{key}", bucket.bucket),
            length,
        )
    });
    send_all("fill a bucket", bucket.address, heads.collect(), noise(length))?;
    Ok(())
}

/// One page of a listing, which must have `expected` elements that start with `tag`.
fn list(bucket: &Client, query: &[(&str, &str)], tag: &str, expected: usize) -> Timed {
    let request = Request {
        query,
        ..Request::new("GET", "")
    };
    let response = send(bucket, &request)?;
    let found = response.text().matches(tag).count();
    if found != expected {
        let name = &bucket.bucket;
        return Err(SuiteError::Invalid(format!(
            "{name} lists {found} of {tag} instead of {expected}"
        )));
    }
    Ok(response.took)
}

/// The operations that have no size. Also creates the buckets of [`time_objects`].
pub(super) fn time_settings(server: &S3Server, timings: &mut Timings) -> Result<(), SuiteError> {
    let objects = server.create(OBJECTS)?;
    let other = server.create(OTHER)?;
    objects.put("first", b"text")?;
    other.put("first", b"text")?;

    let new = |run: usize| server.bucket(&format!("new-{run}"));
    let created = timings.repeat("S3: CreateBucket", "", |run| {
        stopwatch(|| new(run).create_bucket())
    });
    timings.repeat_at_most(created, "S3: first PUT into a bucket", "", |run| {
        new(run).put("first", b"text")
    });
    timings.repeat_at_most(created, "S3: PutBucketVersioning", "", |run| {
        enable_versioning(&new(run))
    });
    timings.repeat_at_most(created, "S3: PutBucketLifecycleConfiguration", "", |run| {
        configure(&new(run), "lifecycle", LIFECYCLE)
    });
    timings.repeat("S3: PutBucketPolicy", "", |_| {
        configure(&other, "policy", BUCKET_POLICY)
    });
    timings.repeat("S3: PutObjectTagging", "", |_| {
        send_document(&objects, "PUT", "first", "tagging", TAGS)
    });
    timings.repeat("S3: CreateMultipartUpload", "", |run| {
        stopwatch(|| objects.create_upload(&format!("open-{run}")))
    });
    timings.repeat("S3: AssumeRole", "", |_| {
        stopwatch(|| Ok(server.signer.assume_role(server.address)?))
    });

    let locked = server.bucket("locked");
    put_with(&locked, "", &[("x-amz-bucket-object-lock-enabled", "true")], b"")?;
    timings.repeat("S3: PutObjectRetention", "", |run| {
        let key = run.to_string();
        locked.put(&key, b"text")?;
        send_document(&locked, "PUT", &key, "retention", RETENTION)
    });
    Ok(())
}

/// The key of the object that [`time_objects`] leaves in [`OBJECTS`].
pub(super) fn original(content: &Content) -> String {
    key(content, "plain", 0)
}

pub(super) fn key(content: &Content, kind: &str, run: usize) -> String {
    format!("{}/{kind}-{run}", content.bytes.len())
}

/// Times the PUTs of new objects and the first GET of each, and returns how many were read.
pub(super) fn time_round_trip(
    bucket: &Client,
    kind: &str,
    headers: &[(&str, &str)],
    content: &Content,
    timings: &mut Timings,
) -> usize {
    let Content { size, bytes } = content;
    let written = timings.repeat(&format!("S3: PUT, {kind}"), size, |run| {
        put_with(bucket, &key(content, kind, run), headers, bytes)
    });
    timings.repeat_at_most(written, &format!("S3: GET, {kind}"), size, |run| {
        bucket.get(&key(content, kind, run), bytes)
    })
}

pub(super) fn time_objects(
    server: &S3Server,
    content: &Content,
    timings: &mut Timings,
) -> Result<(), SuiteError> {
    let Content { size, bytes } = content;
    let objects = server.bucket(OBJECTS);
    let other = server.bucket(OTHER);
    let read = time_round_trip(&objects, "plain", &[], content, timings);
    timings.repeat_at_most(read, "S3: GET, repeated", size, |run| {
        objects.get(&key(content, "plain", run), bytes)
    });
    let kms = [
        ("x-amz-server-side-encryption", "aws:kms"),
        ("x-amz-server-side-encryption-aws-kms-key-id", KMS_KEY),
    ];
    time_round_trip(&objects, "SSE-KMS", &kms, content, timings);

    let uploaded = timings.repeat("S3: multipart upload", size, |run| {
        objects.put_in_parts(&key(content, "parts", run), bytes)
    });
    timings.repeat_at_most(uploaded, "S3: GET, range of 1.5 kB", size, |run| {
        let start = bytes.len() / 2;
        objects.get_range(&key(content, "parts", run), bytes, start..start + RANGE_BYTES)
    });

    let original = original(content);
    timings.repeat("S3: HEAD", size, |_| objects.head(&original, bytes.len()));
    let source = format!("/{OBJECTS}/{original}");
    let from = [("x-amz-copy-source", source.as_str())];
    for (operation, bucket) in [
        ("S3: CopyObject, same bucket", &objects),
        ("S3: CopyObject, other bucket", &other),
    ] {
        timings.repeat(operation, size, |run| {
            let copy = key(content, "copy", run);
            let took = put_with(bucket, &copy, &from, b"")?;
            bucket.head(&copy, bytes.len())?;
            Ok(took)
        });
    }
    let joined = key(content, "joined", 0);
    let upload = objects.create_upload(&joined)?;
    timings.repeat("S3: UploadPartCopy", size, |run| {
        let number = (run + 1).to_string();
        let request = Request {
            query: &[("partNumber", number.as_str()), ("uploadId", upload.as_str())],
            headers: &from,
            ..Request::new("PUT", &joined)
        };
        Ok(send(&objects, &request)?.took)
    });
    timings.repeat_at_most(uploaded, "S3: DELETE", size, |run| {
        Ok(send(&objects, &Request::new("DELETE", &key(content, "parts", run)))?.took)
    });
    Ok(())
}

/// A bucket with `count` keys in [`FOLDERS`] folders below `tree/`, and another with many versions of one key.
pub(super) struct Tree {
    pub(super) bucket: Client,
    pub(super) count: usize,
    /// The label of its rows.
    pub(super) size: String,
    versioned: Client,
}

pub(super) fn folder(number: usize) -> String {
    format!("tree/{number:02}/")
}

pub(super) fn tree_key(number: usize) -> String {
    format!("{}{number}", folder(number % FOLDERS))
}

impl Tree {
    pub(super) fn fill(server: &S3Server, count: usize) -> Result<Self, SuiteError> {
        let tree = Self {
            bucket: server.create(&format!("keys-{count}"))?,
            count,
            size: format!("{count} keys"),
            versioned: server.create(&format!("versions-{count}"))?,
        };
        configure(&tree.bucket, "lifecycle", LIFECYCLE)?;
        fill(&tree.bucket, (0..count).map(tree_key), FILLER_BYTES)?;
        enable_versioning(&tree.versioned)?;
        fill(
            &tree.versioned,
            std::iter::repeat_n("key".to_owned(), tree.per_folder()),
            1,
        )?;
        Ok(tree)
    }

    /// Also the number of versions.
    pub(super) fn per_folder(&self) -> usize {
        self.count / FOLDERS
    }

    /// The first page of all keys, from this bucket or one of its snapshots.
    pub(super) fn list_page(&self, bucket: &Client) -> Timed {
        bucket.list("tree/", self.count.min(PAGE))
    }

    pub(super) fn time_listings(&self, timings: &mut Timings) {
        timings.repeat("S3: list a page of keys", &self.size, |_| {
            self.list_page(&self.bucket)
        });
        let folders = [("list-type", "2"), ("prefix", "tree/"), ("delimiter", "/")];
        timings.repeat("S3: list 100 folders", &self.size, |_| {
            list(&self.bucket, &folders, "<CommonPrefixes>", FOLDERS)
        });
        let size = format!("{} versions", self.per_folder());
        timings.repeat("S3: list the versions of a key", &size, |_| {
            list(
                &self.versioned,
                &[("versions", "")],
                "<Version>",
                self.per_folder(),
            )
        });
        timings.repeat("S3: PUT, another version", &size, |_| {
            self.versioned.put("key", b"text")
        });
    }

    /// The keys that [`time_deletes`](Self::time_deletes) removes, which start with folder 0.
    pub(super) fn deleted_size(&self) -> String {
        format!("{} keys", DELETED_FOLDERS * self.per_folder())
    }

    pub(super) fn time_deletes(&self, timings: &mut Timings) {
        let numbers = (0..self.count).filter(|number| number % FOLDERS < DELETED_FOLDERS);
        let objects: Vec<_> = numbers
            .map(|number| format!("<Object><Key>{}</Key></Object>", tree_key(number)))
            .collect();
        timings.once("S3: DeleteObjects", &self.deleted_size(), || {
            let mut took = Duration::ZERO;
            for batch in objects.chunks(PAGE) {
                let document = format!("<Delete>{}</Delete>", batch.concat());
                took += send_document(&self.bucket, "POST", "", "delete", &document)?;
            }
            self.bucket.list(&folder(0), 0)?;
            Ok(took)
        });
    }

    /// Fails unless a folder has all its keys.
    pub(super) fn check_folder(&self, number: usize) -> Result<(), SuiteError> {
        self.bucket.list(&folder(number), self.per_folder()).map(drop)
    }
}
