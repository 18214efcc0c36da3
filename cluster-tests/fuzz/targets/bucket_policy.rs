//! Input: a bucket policy, which is parsed and evaluated. `may_deny` must predict every Deny.

#![no_main]

use std::hint::black_box;

use api_s3::documents::{Effect, Facts, Permission, Policy};
use api_s3::port::RequestContext;
use raft_types::records::MetadataPair;

libfuzzer_sys::fuzz_target!(|input: &[u8]| check(input));

fn check(input: &[u8]) {
    let Ok(policy) = Policy::parse(&String::from_utf8_lossy(input), "bucket") else {
        return;
    };
    black_box(policy.is_public());
    let mut request = RequestContext::default();
    request.connection.address = Some([10, 1, 2, 3].into());
    request.attributes.tags = vec![MetadataPair {
        name: "team".into(),
        value: "red".into(),
    }];
    for (user, permission, resource) in [
        (None, Permission::GetObject, "bucket/key"),
        (Some("ann"), Permission::PutObject, "bucket/ann/é"),
        (Some("bob"), Permission::ListBucket, "bucket"),
    ] {
        let facts = Facts {
            user,
            request: &request,
            prefix: Some("1"),
            existing_tags: &request.attributes.tags,
        };
        if policy.evaluate(permission, resource, &facts) == Some(Effect::Deny) {
            assert!(policy.may_deny(permission));
        }
    }
}
