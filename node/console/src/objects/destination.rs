//! Finds a place that a login can copy to, so that the console offers no copy that must fail.

use api_s3::documents::Permission;
use api_s3::port::{BucketName, ListBuckets};
use node_storage::objects::{BucketRights, granted_prefixes};

use crate::context::ConsoleContext;

/// Buckets that are searched.
const MAX_BUCKETS: u32 = 200;

/// The values that a copy form starts with.
pub(crate) struct Destination {
    /// Empty if the user must name it.
    pub(crate) bucket: String,
    pub(crate) path: String,
}

/// The source's own `path` if the login may write there. Otherwise that path below the first prefix that it may write
/// to in `bucket`. Another bucket may be public, so it is never proposed, but a writable one makes a copy possible.
pub(crate) async fn propose(
    context: &ConsoleContext<'_>,
    bucket: &BucketName,
    rights: &BucketRights,
    path: &str,
) -> Option<Destination> {
    if let Some(path) = writable_path(context, bucket, rights, path) {
        let bucket = bucket.to_string();
        return Some(Destination { bucket, path });
    }
    let request = ListBuckets {
        prefix: String::new(),
        after: None,
        limit: MAX_BUCKETS,
    };
    let listed = context.store.list_buckets(request).await.ok()?;
    let names: Vec<_> = listed.buckets.into_iter().map(|listed| listed.name).collect();
    let all = context.store.rights_among(&names).await.ok()?;
    let path = names
        .iter()
        .find_map(|name| writable_path(context, name, all.get(name.as_str())?, path))?;
    Some(Destination {
        bucket: String::new(),
        path,
    })
}

fn writable_path(
    context: &ConsoleContext<'_>,
    bucket: &BucketName,
    rights: &BucketRights,
    path: &str,
) -> Option<String> {
    let policy = &*context.policy;
    let scopes = policy.prefixes(context.caller.access_key(), bucket.as_str());
    let mut prefixes = vec![String::new()];
    prefixes.extend(scopes);
    prefixes.extend(granted_prefixes(policy, &context.caller, bucket.as_str()));
    prefixes.extend(rights.shared_prefixes());
    prefixes
        .iter()
        .map(|prefix| format!("{prefix}{path}"))
        .find(|path| rights.can(Permission::PutObject, path))
}
