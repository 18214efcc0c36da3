//! The targets of replication and notification rules.

use std::collections::BTreeMap;
use std::time::Duration;

use node_backend::s3::{AccessKey, Addressing, S3Options};
use node_common::Webhook;
use node_common::targets::{Access, Broker, Grant, S3Target, Sasl, Target, TargetKind};
use raft_types::{BucketName, PrincipalName};

use super::{Diagnostics, automation, invalid_name, s3};
use crate::schema::RootKeys;
use crate::schema::field::Entry;
use crate::schema::targets::{GrantKeys, TargetKeys, TargetType};
use crate::values::forms::parse_endpoint;
use crate::{BackendKind, BackendSettings, Secret};

const MAX_TARGETS: usize = 64;
const MAX_GRANTS: usize = 1000;
const MAX_SERVERS: usize = 16;
const MAX_TEXT: usize = 1000;
const EVENT_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn build(
    root: &RootKeys,
    backends: &[BackendSettings],
    findings: &mut Diagnostics,
) -> Vec<Target> {
    if root.targets.len() > MAX_TARGETS {
        findings.problem(
            root.targets.path(),
            format!("may have at most {MAX_TARGETS} entries"),
        );
    }
    let mut targets: Vec<Target> = Vec::new();
    for keys in root.targets.iter().take(MAX_TARGETS) {
        let Some(target) = target(root, keys, findings) else {
            continue;
        };
        if targets.iter().any(|other| other.name == target.name) {
            findings.problem(keys.name.path(), "duplicates the name of another target");
        }
        targets.push(target);
    }
    if let Err(conflict) = reserve_destinations(&mut targets, backends) {
        findings.problem(root.targets.path(), conflict);
    }
    targets
}

/// The first key that needs `Feature::EventDelivery`.
pub(super) fn delivery_key(root: &RootKeys) -> Option<&str> {
    root.targets.iter().find_map(|keys| {
        let basic_login = keys.endpoint.given_at().and(keys.username.given_at());
        basic_login.or(keys.token.given_at()).or(keys.ca_file.given_at())
    })
}

fn target(root: &RootKeys, keys: &TargetKeys, findings: &mut Diagnostics) -> Option<Target> {
    let name = keys.name.value()?;
    let target_type = keys.kind.value()?;
    if !is_word(&name, 63, b"-_") || name.contains(char::is_uppercase) || name.starts_with(['-', '_']) {
        findings.problem(
            keys.name.path(),
            "must be 1 to 63 lower-case letters, digits, `-` or `_`, and start with a letter or digit",
        );
    }
    check_keys(keys, target_type, findings);
    check_lengths(keys, findings);
    let grants = keys
        .grants
        .iter()
        .map(|keys| grant(keys, target_type, findings))
        .collect();
    let timeout = keys.timeout.unwrap_or(match target_type {
        TargetType::S3 => *root.server.backend_timeout,
        _ => EVENT_TIMEOUT,
    });
    let kind = match target_type {
        TargetType::S3 => TargetKind::S3(Box::new(s3_target(keys, findings)?)),
        TargetType::Webhook => TargetKind::Webhook(
            Box::new(Webhook {
                name: name.clone(),
                url: automation::webhook_url(&keys.endpoint, findings)?,
                events: Vec::new(),
                prefix: String::new(),
                secret: keys
                    .secret
                    .as_ref()
                    .map(|secret| secret.expose().to_owned().into()),
                timeout,
                max_retries: None,
            }),
            access(keys, findings),
        ),
        TargetType::Nats => TargetKind::Nats {
            broker: broker(keys, findings)?,
            jetstream: keys.jetstream.unwrap_or(false),
        },
        TargetType::Kafka => TargetKind::Kafka {
            broker: broker(keys, findings)?,
            sasl: keys.sasl.unwrap_or(Sasl::Plain),
        },
    };
    Some(Target {
        name,
        kind,
        grants,
        timeout,
    })
}

/// Reports the keys that the type needs and lacks, and those that it would ignore.
fn check_keys(keys: &TargetKeys, target_type: TargetType, findings: &mut Diagnostics) {
    let is_s3 = target_type == TargetType::S3;
    let is_broker = matches!(target_type, TargetType::Nats | TargetType::Kafka);
    let has_login = !is_s3 && (keys.username.is_given() || keys.password.is_given() || keys.sasl.is_given());
    required_if(!is_broker, &keys.endpoint, findings);
    required_if(is_s3, &keys.access_key_id, findings);
    required_if(is_s3, &keys.secret_access_key, findings);
    required_if(is_broker, &keys.servers, findings);
    required_if(is_broker, &keys.topic, findings);
    required_if(has_login, &keys.username, findings);
    required_if(has_login, &keys.password, findings);
    allowed_if(is_s3, &keys.region, findings);
    allowed_if(is_s3, &keys.force_path_style, findings);
    allowed_if(is_broker, &keys.tls, findings);
    allowed_if(!is_s3, &keys.ca_file, findings);
    allowed_if(!is_s3 && target_type != TargetType::Kafka, &keys.token, findings);
    allowed_if(target_type == TargetType::Webhook, &keys.secret, findings);
    allowed_if(target_type == TargetType::Nats, &keys.jetstream, findings);
    allowed_if(target_type == TargetType::Kafka, &keys.sasl, findings);
}

fn required_if<T>(applies: bool, key: &Entry<T>, findings: &mut Diagnostics) {
    if applies && !key.is_given() {
        findings.problem(key.path(), "is required for this target");
    }
    allowed_if(applies, key, findings);
}

fn allowed_if<T>(applies: bool, key: &Entry<T>, findings: &mut Diagnostics) {
    if !applies && key.is_given() {
        findings.problem(key.path(), "does not apply to this type of target; remove it");
    }
}

fn check_lengths(keys: &TargetKeys, findings: &mut Diagnostics) {
    let texts = [&keys.endpoint, &keys.region, &keys.access_key_id, &keys.username];
    let texts = texts.map(|key| (key.path(), key.as_deref()));
    let secrets = [&keys.secret_access_key, &keys.secret, &keys.password, &keys.token];
    let secrets = secrets.map(|key| (key.path(), key.as_ref().map(Secret::expose)));
    for (path, text) in texts.into_iter().chain(secrets) {
        if text.is_some_and(|text| text.len() > MAX_TEXT) {
            findings.problem(path, format!("may have at most {MAX_TEXT} bytes"));
        }
    }
    if keys.grants.len() > MAX_GRANTS {
        findings.problem(
            keys.grants.path(),
            format!("may have at most {MAX_GRANTS} entries"),
        );
    }
}

fn s3_target(keys: &TargetKeys, findings: &mut Diagnostics) -> Option<S3Target> {
    let mut options = S3Options::of_account(s3::endpoint(&keys.endpoint, findings)?);
    if let Some(region) = keys.region.value() {
        options.region = region;
    }
    if *keys.force_path_style == Some(false) {
        options.addressing = Addressing::VirtualHost;
    }
    let secret = keys.secret_access_key.as_ref()?.expose();
    Some(S3Target {
        options,
        key: AccessKey::new(keys.access_key_id.as_deref()?, secret),
        reserved: BTreeMap::new(),
    })
}

fn broker(keys: &TargetKeys, findings: &mut Diagnostics) -> Option<Broker> {
    let servers = keys.servers.value()?;
    if !(1..=MAX_SERVERS).contains(&servers.len())
        || servers.iter().any(|server| parse_endpoint(server).is_err())
    {
        findings.problem(
            keys.servers.path(),
            format!("must list 1 to {MAX_SERVERS} servers as host:port, without a scheme or user"),
        );
    }
    let topic = keys.topic.value()?;
    if !is_word(&topic, 249, b".-_") || topic.split('.').any(str::is_empty) {
        findings.problem(
            keys.topic.path(),
            "must be at most 249 letters, digits, `-` or `_`, with single dots between them",
        );
    }
    Some(Broker {
        servers,
        topic,
        tls: keys.tls.unwrap_or(false),
        access: access(keys, findings),
    })
}

fn access(keys: &TargetKeys, findings: &mut Diagnostics) -> Access {
    let (is_plain, remedy) = match keys.endpoint.as_deref() {
        Some(url) => (url.starts_with("http://"), "use an https endpoint"),
        None => (*keys.tls != Some(true), "set `tls: true`"),
    };
    if is_plain && keys.ca_file.is_given() {
        findings.problem(keys.ca_file.path(), format!("needs TLS; {remedy}"));
    }
    for secret in [&keys.password, &keys.token] {
        if is_plain && secret.is_given() {
            findings.warning(secret.path(), format!("is used without encryption; {remedy}"));
        }
    }
    let token = keys.token.as_ref().map(Secret::expose);
    if token.is_some() && keys.username.is_given() {
        findings.problem(keys.token.path(), "excludes `username`; remove one of them");
    } else if token.is_some_and(|token| !token.bytes().all(|byte| byte.is_ascii_graphic())) {
        findings.problem(keys.token.path(), "must be ASCII without spaces; omit `Bearer`");
    }
    let password = keys
        .password
        .as_ref()
        .map(|secret| secret.expose().to_owned().into());
    Access {
        ca_file: keys.ca_file.value(),
        token: token.map(|token| token.to_owned().into()),
        login: keys.username.value().zip(password),
    }
}

fn grant(keys: &Entry<GrantKeys>, target_type: TargetType, findings: &mut Diagnostics) -> Grant {
    let grant = Grant {
        bucket: keys.bucket.value(),
        user: keys.user.value(),
        destination: keys.destination.value(),
    };
    let is_s3 = target_type == TargetType::S3;
    let is_pattern = |pattern: &str| match pattern.strip_suffix('*') {
        Some(prefix) => prefix.is_empty() || is_word(prefix, 63, b".-_"),
        None => BucketName::new(pattern).is_ok(),
    };
    // Users choose their buckets' names, so `user` alone would open every bucket of an S3 target.
    if !grant
        .bucket
        .as_deref()
        .map_or(!is_s3 && grant.user.is_some(), is_pattern)
    {
        findings.problem(
            keys.bucket.path(),
            "must be a bucket name, a prefix followed by `*`, or `*`",
        );
    }
    if let Some(Err(invalid)) = grant.user.as_deref().map(PrincipalName::new) {
        findings.problem(keys.user.path(), invalid_name(&invalid));
    }
    allowed_if(is_s3, &keys.destination, findings);
    if let Some(destination) = grant.destination.as_deref() {
        if let Err(invalid) = BucketName::new(destination) {
            findings.problem(keys.destination.path(), invalid_name(&invalid));
        } else if grant.bucket_pair().is_none() {
            findings.problem(keys.destination.path(), "needs a `bucket` without `*`");
        }
    }
    grant
}

/// Gives each named destination to one source, across all targets and backends with the same endpoint.
fn reserve_destinations(targets: &mut [Target], backends: &[BackendSettings]) -> Result<(), String> {
    let mut endpoints: BTreeMap<String, BTreeMap<String, Option<String>>> = BTreeMap::new();
    for backend in backends {
        if let BackendKind::S3(options) = &backend.kind {
            let reserved = endpoints.entry(options.endpoint.canonical()).or_default();
            reserved.insert(options.bucket.clone(), None);
        }
    }
    for target in targets.iter() {
        let TargetKind::S3(s3) = &target.kind else {
            continue;
        };
        let reserved = endpoints.entry(s3.options.endpoint.canonical()).or_default();
        let mut destinations = BTreeMap::new();
        for (source, destination) in target.grants.iter().filter_map(Grant::bucket_pair) {
            if *destinations.entry(source).or_insert(destination) != destination {
                return Err(format!(
                    "gives bucket {source} two destinations at one target; keep one"
                ));
            }
            let earlier = reserved.insert(destination.to_owned(), Some(source.to_owned()));
            if earlier.is_some_and(|earlier| earlier.as_deref() != Some(source)) {
                return Err(format!(
                    "gives bucket {source} the destination {destination}, which a backend or another bucket uses; choose another"
                ));
            }
        }
    }
    for target in targets {
        if let TargetKind::S3(s3) = &mut target.kind {
            s3.reserved = endpoints
                .get(&s3.options.endpoint.canonical())
                .cloned()
                .unwrap_or_default();
        }
    }
    Ok(())
}

fn is_word(text: &str, longest: usize, punctuation: &[u8]) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || punctuation.contains(&byte);
    (1..=longest).contains(&text.len()) && text.bytes().all(is_allowed)
}
