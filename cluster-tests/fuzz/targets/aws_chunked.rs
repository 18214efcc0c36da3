//! Input: a request head, an empty line and a body. The result must not depend on how the body is split into frames.

#![no_main]

use api_s3::port::{Digests, SecretKey};
use api_s3::s3::auth::{AuthConfig, PayloadMode, SigningKeys, parse};
use api_s3::s3::body::{BodyKind, BodySpec};
use cluster_tests_fuzz::{BODIES, NOW, RUNTIME, SECRET, frames, head, read, server_time, split};
use cluster_tests_kit::sigv4::Signer;
use http::request::Parts;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    assert_eq!(decode(input, usize::MAX), decode(input, 1 + input.len() % 16));
});

fn decode(input: &[u8], frame_size: usize) -> Option<(Vec<u8>, Digests)> {
    let (text, body) = split(input)?;
    let parts = head(text)?;
    let spec = BodySpec::parse(&parts, payload_mode(&parts)?, BodyKind::Object, 5 << 30).ok()?;
    let length = spec.length();
    let decoded = RUNTIME.block_on(async { read(BODIES.open(spec, frames(body, frame_size))).await });
    decoded
        .ok()
        .inspect(|(payload, _)| assert_eq!(payload.len() as u64, length))
}

/// Signs a fixed request, so that the chunk signatures of the seeds stay valid when their heads are mutated.
fn payload_mode(parts: &Parts) -> Option<PayloadMode> {
    let declared = parts.headers.get("x-amz-content-sha256")?.to_str().ok()?;
    let mut signed = head(b"PUT /\nhost:localhost")?;
    Signer::new("key", SECRET, "us-east-1", NOW).sign("PUT", "/", &mut signed.headers, declared);
    let auth = parse(&signed, &AuthConfig::default(), server_time()).ok()?;
    let verified = auth.verify(Some(&SecretKey::new(SECRET.to_owned())), &SigningKeys::new());
    Some(verified.ok()?.payload)
}
