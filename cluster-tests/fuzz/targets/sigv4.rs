//! Input: a request head, signed in its header or its query. No input may verify, because no seed was signed with the
//! secret.

#![no_main]

use std::hint::black_box;

use api_s3::port::SecretKey;
use api_s3::s3::auth::{AuthConfig, AuthScheme, SigningKeys, parse};
use cluster_tests_fuzz::{SECRET, head, server_time};

libfuzzer_sys::fuzz_target!(|input: &[u8]| check(input));

fn check(input: &[u8]) {
    let Some(parts) = head(input) else { return };
    let config = AuthConfig {
        region: Some("us-east-1".into()),
    };
    let secret = SecretKey::new(SECRET.to_owned());
    match parse(&parts, &config, server_time())
        .and_then(|auth| auth.verify(Some(&secret), &SigningKeys::new()))
    {
        Ok(verified) => assert_eq!(verified.scheme, AuthScheme::Anonymous),
        Err(error) => drop(black_box((error.to_string(), error.details()))),
    }
}
