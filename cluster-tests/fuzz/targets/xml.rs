//! Input: an XML request document, which is sent to each operation whose root element it names. A stored document
//! must be accepted again unchanged, because the node parses it whenever it loads the bucket.

#![no_main]

use std::hint::black_box;

use api_s3::s3::proxy::document;
use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::*;
use cluster_tests_fuzz::send;

const OPERATIONS: &[(&str, &str, &str)] = &[
    ("AccessControlPolicy", "PUT", "/bucket?acl"),
    ("CompleteMultipartUpload", "POST", "/bucket/key?uploadId=1"),
    ("CORSConfiguration", "PUT", "/bucket?cors"),
    ("CreateBucket", "PUT", "/bucket"),
    ("Delete", "POST", "/bucket?delete"),
    ("LegalHold", "PUT", "/bucket/key?legal-hold"),
    ("LifecycleConfiguration", "PUT", "/bucket?lifecycle"),
    ("ObjectLockConfiguration", "PUT", "/bucket?object-lock"),
    ("OwnershipControls", "PUT", "/bucket?ownershipControls"),
    ("PublicAccessBlock", "PUT", "/bucket?publicAccessBlock"),
    ("Retention", "PUT", "/bucket/key?retention"),
    ("ServerSideEncryption", "PUT", "/bucket?encryption"),
    ("Tagging", "PUT", "/bucket?tagging"),
    ("VersioningConfiguration", "PUT", "/bucket?versioning"),
];

libfuzzer_sys::fuzz_target!(|input: &[u8]| check(input));

fn check(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    for (_, method, target) in OPERATIONS.iter().filter(|(root, ..)| text.contains(root)) {
        let store = |body: &[u8]| {
            let checksum = BASE64_STANDARD.encode(digest(&SHA256, body));
            let request = http::Request::builder().method(*method).uri(*target);
            let (_, stored) = send(
                request.header("x-amz-checksum-sha256", checksum),
                body,
                usize::MAX,
            );
            stored.map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
        };
        if let Some(stored) = store(input) {
            assert_eq!(store(stored.as_bytes()), Some(stored));
        }
    }
    // Pass-through mode has its own parser.
    if let Ok(root) = document::root(&text) {
        black_box(root.edit(|child| child.listed_name(true).map(|name| child.with(name))));
    }
}
