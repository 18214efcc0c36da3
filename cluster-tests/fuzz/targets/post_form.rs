//! Input: a POST policy, an empty line and a form with the boundary `b`. Unless the policy is empty, it is signed and
//! added to the form. The result must not depend on how the form is split into frames.

#![no_main]

use aws_lc_rs::hmac;
use base64::prelude::*;
use cluster_tests_fuzz::{SECRET, send, split};

libfuzzer_sys::fuzz_target!(|input: &[u8]| check(input));

fn check(input: &[u8]) {
    let Some((policy, form)) = split(input) else {
        return;
    };
    let body = [signed_fields(policy).as_bytes(), form].concat();
    let post = |frame_size| {
        let request =
            http::Request::post("/bucket").header("content-type", "multipart/form-data; boundary=b");
        send(request, &body, frame_size)
    };
    assert_eq!(post(usize::MAX), post(1 + input.len() % 64));
}

fn signed_fields(policy: &[u8]) -> String {
    if policy.is_empty() {
        return String::new();
    }
    let policy = BASE64_STANDARD.encode(policy);
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, SECRET.as_bytes());
    let signature = BASE64_STANDARD.encode(hmac::sign(&key, policy.as_bytes()));
    [
        ("AWSAccessKeyId", "key"),
        ("policy", &policy),
        ("signature", &signature),
    ]
    .map(|(name, value)| format!("--b\r\nContent-Disposition: form-data; name={name}\r\n\r\n{value}\r\n"))
    .concat()
}
