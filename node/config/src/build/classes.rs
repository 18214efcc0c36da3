//! Storage classes, and whether the backends can satisfy them.

use node_common::{ClassDefinition, ClassSettings};
use node_planner::{FailureDomain, fits_coding};
use raft_types::BucketName;
use raft_types::records::{Coding, StorageClass};

use super::{Diagnostics, storage};
use crate::BackendSettings;
use crate::schema::RootKeys;
use crate::schema::access::BucketKeys;
use crate::schema::classes::ClassKeys;
use crate::schema::field::Entry;

const DEFAULT_MIN_SIZE: u64 = 4 << 20;

/// The first key that needs `Feature::StorageClasses`.
pub(super) fn feature_key(root: &RootKeys) -> Option<&str> {
    [
        root.storage_classes.given_at(),
        root.default_storage_class.given_at(),
        root.buckets
            .iter()
            .find_map(|bucket| bucket.storage_class.given_at()),
    ]
    .into_iter()
    .flatten()
    .next()
}

pub(super) fn build(
    root: &RootKeys,
    backends: &[BackendSettings],
    findings: &mut Diagnostics,
) -> ClassSettings {
    let mut classes = ClassSettings::default();
    let some_are_limited = root.storage_classes.iter().any(|keys| keys.backends.is_given());
    for keys in root.storage_classes.iter() {
        let definition = definition(keys, backends, findings);
        check_backends(keys, &definition, *root.replication.factor, backends, findings);
        let Some(class) = *keys.name else { continue };
        if class == StorageClass::Standard && some_are_limited && definition.backends.is_none() {
            let message = "also uses the backends of the other classes; list its own under `backends`";
            findings.warning(keys.path(), message);
        }
        if classes.defined.insert(class, definition).is_some() {
            findings.problem(keys.name.path(), "duplicates the name of another class");
        }
    }
    classes.default = named(&root.default_storage_class, &classes, findings).unwrap_or_default();
    for bucket in root.buckets.iter() {
        let own = named(&bucket.storage_class, &classes, findings);
        let mut required = vec![StorageClass::Standard, own.unwrap_or(classes.default)];
        for step in bucket.lifecycle.iter().flat_map(|rule| rule.transitions.iter()) {
            required.extend(named(&step.storage_class, &classes, findings));
        }
        check_bucket(
            bucket,
            &required,
            &classes,
            *root.replication.factor,
            backends,
            findings,
        );
        let name = bucket.name.as_deref().and_then(|name| BucketName::new(name).ok());
        classes.bucket_defaults.extend(name.zip(own));
    }
    classes
}

/// The class that a key refers to.
fn named(
    key: &Entry<Option<StorageClass>>,
    classes: &ClassSettings,
    findings: &mut Diagnostics,
) -> Option<StorageClass> {
    let class = key.value()?;
    if class != StorageClass::Standard && !classes.defined.contains_key(&class) {
        findings.problem(
            key.path(),
            format!("{class} is not defined; add it to storage_classes"),
        );
    }
    Some(class)
}

fn definition(keys: &ClassKeys, backends: &[BackendSettings], findings: &mut Diagnostics) -> ClassDefinition {
    let coding = keys.erasure.as_deref().and_then(parse_coding);
    if keys.erasure.is_some() && coding.is_none() {
        let message = "must be data and parity shards such as 3+2: at least 2+1, and at most 12 in total";
        findings.problem(keys.erasure.path(), message);
    }
    if keys.erasure.is_given() && keys.replication_factor.is_given() {
        findings.problem(
            keys.erasure.path(),
            "excludes replication_factor; set only one of them",
        );
    }
    if keys.erasure_min_size.is_given() && !keys.erasure.is_given() {
        findings.problem(keys.erasure_min_size.path(), "applies only with erasure");
    }
    ClassDefinition {
        backends: storage::selected(&keys.backends, backends, findings),
        factor: coding
            .map(|coding| u32::from(coding.parity) + 1)
            .or(*keys.replication_factor),
        coding,
        min_size: keys.erasure_min_size.unwrap_or(DEFAULT_MIN_SIZE),
    }
}

fn parse_coding(text: &str) -> Option<Coding> {
    let (data, parity) = text.split_once('+')?;
    let coding = Coding {
        data: data.trim().parse().ok()?,
        parity: parity.trim().parse().ok()?,
    };
    coding.is_valid().then_some(coding)
}

fn backends_needed(class: &ClassDefinition, default_factor: u32) -> usize {
    match class.coding {
        Some(coding) => coding.shards(),
        None => class.factor.unwrap_or(default_factor) as usize,
    }
}

fn check_backends(
    keys: &Entry<ClassKeys>,
    class: &ClassDefinition,
    default_factor: u32,
    backends: &[BackendSettings],
    findings: &mut Diagnostics,
) {
    let allowed: Vec<_> = backends
        .iter()
        .filter(|backend| class.allows(&backend.name))
        .collect();
    let count = allowed.len();
    let needed = backends_needed(class, default_factor);
    if count < needed {
        let message = format!(
            "needs {needed} backends, one for each shard or replica, but has {count}; add backends, or lower its \
             erasure or replication_factor"
        );
        findings.problem(keys.path(), message);
    } else if let Some(coding) = class.coding
        && !fits_coding(domains(&allowed), coding)
    {
        let message = format!(
            "has too few failure domains for {coding}, which puts at most {} of its shards in each: its data stays \
             replicated until you add backends in other domains",
            coding.parity
        );
        findings.warning(keys.path(), message);
    }
}

/// One failure domain for each backend, numbered by its first member.
fn domains(backends: &[&BackendSettings]) -> Vec<FailureDomain> {
    let names: Vec<_> = backends.iter().map(|backend| backend.failure_domain()).collect();
    let mut domains = Vec::new();
    for (own, name) in (0..).zip(&names) {
        let first = (0..)
            .zip(&names)
            .find(|(_, other)| name.is_some() && *other == name);
        domains.push(FailureDomain::single_machine(
            first.map_or(own, |(first, _)| first),
        ));
    }
    domains
}

/// A bucket may lack the backends of a class that is not `required`. Requests for that class are then refused.
fn check_bucket(
    bucket: &Entry<BucketKeys>,
    required: &[StorageClass],
    classes: &ClassSettings,
    default_factor: u32,
    backends: &[BackendSettings],
    findings: &mut Diagnostics,
) {
    let names = bucket.backends.as_ref();
    if names.is_none() && bucket.replication_factor.is_none() {
        return;
    }
    for (class, definition) in &classes.defined {
        let shared = backends
            .iter()
            .filter(|backend| definition.allows(&backend.name))
            .filter(|backend| {
                names.is_none_or(|names| names.iter().any(|name| name == backend.name.as_str()))
            })
            .count();
        let needed = match *bucket.replication_factor {
            Some(factor) if *class == StorageClass::Standard => factor as usize,
            factor => backends_needed(definition, factor.unwrap_or(default_factor)),
        };
        if shared == 0 && required.contains(class) {
            let message = format!("has no backend of the class {class}; add one here or to the class");
            findings.problem(bucket.backends.path(), message);
        } else if (1..needed).contains(&shared) {
            let message = format!(
                "has {shared} of the {needed} backends that the class {class} needs: its objects there are not coded, \
                 and may be under-replicated"
            );
            findings.warning(bucket.path(), message);
        }
    }
}
