//! `buckets[].limits_only` and `storage_classes[].provider_class`.

use super::Diagnostics;
use crate::schema::RootKeys;
use crate::{BackendKind, ClusterSettings};

/// The first key that needs `Feature::Safeguards`.
pub(super) fn feature_key(root: &RootKeys) -> Option<&str> {
    [
        root.buckets
            .iter()
            .find_map(|bucket| bucket.limits_only.given_at()),
        root.storage_classes
            .iter()
            .find_map(|class| class.provider_class.given_at()),
        root.oidc
            .issuers
            .iter()
            .find_map(|issuer| issuer.internal_url.given_at()),
    ]
    .into_iter()
    .flatten()
    .next()
}

pub(super) fn complete(root: &RootKeys, settings: &mut ClusterSettings, findings: &mut Diagnostics) {
    for bucket in root
        .buckets
        .iter()
        .filter(|bucket| *bucket.limits_only == Some(true))
    {
        let declaring = [
            bucket.credentials.given_at(),
            bucket.versioning.given_at(),
            bucket.policy.given_at(),
            bucket.cors.given_at(),
            bucket.lifecycle.given_at(),
        ];
        for path in declaring.into_iter().flatten() {
            findings.problem(
                path,
                "declares the bucket, and so cannot be combined with limits_only",
            );
        }
        settings
            .buckets
            .retain(|declared| Some(declared.name.as_str()) != bucket.name.as_deref());
    }
    provider_classes(root, settings, findings);
}

fn provider_classes(root: &RootKeys, settings: &mut ClusterSettings, findings: &mut Diagnostics) {
    for class in root.storage_classes.iter() {
        let Some(name) = class.provider_class.as_deref() else {
            continue;
        };
        let mut refuse = |why: &str| findings.problem(class.provider_class.path(), why);
        if name.is_empty() {
            refuse("must not be empty; name a class of the provider, such as STANDARD_IA");
        }
        let listed = class.backends.as_deref().unwrap_or_default();
        let mut providers = settings
            .backends
            .iter()
            .filter(|backend| {
                matches!(backend.kind, BackendKind::S3 { .. })
                    && listed.iter().any(|listed| listed == backend.name.as_str())
            })
            .peekable();
        let others = root
            .storage_classes
            .iter()
            .filter(|other| other.provider_class.as_deref() != Some(name));
        let is_shared = others
            .flat_map(|other| other.backends.iter().flatten())
            .any(|backend| listed.contains(backend));
        if name.len() > 32 || !name.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_') {
            refuse("must be at most 32 capital letters and underscores, such as STANDARD_IA");
        } else if ["GLACIER", "DEEP_ARCHIVE"].contains(&name) {
            refuse("would make the replicas unreadable; use a class with instant access, such as GLACIER_IR");
        } else if providers.peek().is_none() {
            refuse("needs a backend of type s3 in this class's `backends`");
        } else if is_shared {
            refuse(
                "applies to whole backends, and a class with another value lists one of them; give each its own backends",
            );
        }
        settings
            .provider_classes
            .extend(providers.map(|backend| (backend.name.clone(), name.to_owned())));
    }
}
