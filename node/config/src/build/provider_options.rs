//! The keys of `Feature::ProviderOptions`.

use std::collections::BTreeMap;

use node_common::allowance::Allowance;
use raft_types::BackendName;
use raft_types::records::{Limit, Resource};

use super::Diagnostics;
use crate::schema::RootKeys;
use crate::schema::field::Entry;
use crate::schema::storage::BackendKeys;
use crate::values::provider::{Profile, Provider};

/// Backup files are cut once they exceed 16 MiB, so they can be somewhat larger.
const FITS_BACKUP_FILES: u64 = 32 << 20;

/// The first key that needs `Feature::ProviderOptions`.
pub(super) fn feature_key(root: &RootKeys) -> Option<&str> {
    let of_backends = root
        .backends
        .iter()
        .find_map(|backend| backend_feature_key(backend));
    of_backends.or_else(|| {
        root.buckets
            .iter()
            .find_map(|bucket| bucket.stored_form.given_at())
    })
}

fn backend_feature_key(backend: &BackendKeys) -> Option<&str> {
    let limited = backend.request_limits.iter().map(|class| &class.operations);
    let with_parts = limited
        .chain([&backend.unmetered])
        .find(|operations| operations.iter().flatten().any(|name| name == "GetParts"));
    let has_new_provider = matches!(*backend.provider, Some(Provider::E2 | Provider::Ibm));
    [
        with_parts.map(Entry::path),
        has_new_provider.then_some(backend.provider.path()),
        backend.price.free.given_at(),
        backend.max_object_size.given_at(),
    ]
    .into_iter()
    .flatten()
    .next()
}

fn named_backends(root: &RootKeys) -> impl Iterator<Item = (BackendName, &BackendKeys)> {
    root.backends.iter().filter_map(|backend| {
        let name = BackendName::new(backend.name.as_deref()?).ok()?;
        Some((name, &**backend))
    })
}

pub(super) fn size_limits(root: &RootKeys, findings: &mut Diagnostics) -> BTreeMap<BackendName, u64> {
    let mut limits = BTreeMap::new();
    for (name, backend) in named_backends(root) {
        let Some(limit) = backend.max_object_size.value().filter(|limit| *limit > 0) else {
            continue;
        };
        if limit < FITS_BACKUP_FILES {
            findings.warning(
                backend.max_object_size.path(),
                "is below 32MiB, so metadata backups may not fit; list other backends in backup.backends",
            );
        }
        limits.insert(name, limit);
    }
    limits
}

pub(super) fn allowances(root: &RootKeys, findings: &mut Diagnostics) -> BTreeMap<BackendName, Allowance> {
    let mut all = BTreeMap::new();
    for (name, backend) in named_backends(root) {
        let Some(path) = backend.price.free.given_at() else {
            continue;
        };
        let own = allowance(backend);
        let contradicts = |other: &Allowance| other.account == own.account && *other != own;
        if own.account.is_some() && all.values().any(contradicts) {
            findings.problem(
                path,
                "differs from another backend of this account; give them the same amounts and provider",
            );
        }
        all.insert(name, own);
    }
    all
}

fn allowance(backend: &BackendKeys) -> Allowance {
    let free = &backend.price.free;
    let [class_a, class_b, class_c] = Profile::of(*backend.provider).classes;
    let limit = |resources: &[Resource], amount: Option<u64>| {
        Limit::new(resources.iter().copied(), amount.unwrap_or(0))
    };
    Allowance {
        account: free.account.value(),
        byte_months: free.storage_bytes.unwrap_or(0),
        traffic: vec![
            limit(class_a, *free.class_a),
            limit(class_b, *free.class_b),
            limit(class_c, *free.class_c),
            limit(&[Resource::Egress], *free.egress_bytes),
            limit(&[Resource::Ingress], *free.ingress_bytes),
        ],
    }
}
