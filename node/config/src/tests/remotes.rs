use super::minimal;
use crate::Remote;

#[test]
fn remote_needs_no_bucket() {
    let loaded = minimal(
        "remotes: [{name: old, endpoint: 'https://s3.example.com', access_key_id: a, secret_access_key: b}]",
    );
    let remote = loaded.config.node.remotes.values().next();
    assert!(matches!(remote, Some(Remote::S3(options, _)) if options.bucket.is_empty()));
}
