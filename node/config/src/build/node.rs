//! Builds the node-local configuration.

use std::path::Path;
use std::time::Duration;

use node_common::UsageFlush;
use raft_types::NodeName;

use super::peers::{self, LocalNode};
use super::{Diagnostics, climbs, invalid_name};
use crate::schema::RootKeys;
use crate::schema::field::Entry;
use crate::schema::server::TlsKeys;
use crate::settings::master_key;
use crate::settings::node::{first_segment, reserved_names};
use crate::tls::TlsFile;
use crate::tls::listener as tls;
use crate::{
    ConsoleConfig, ListenAddr, LoggingConfig, MetadataConfig, MetricsConfig, NodeConfig, RequestLabels,
    RequestLimits, Secret, ServerConfig, TlsConfig, TracingConfig, WebsiteConfig,
};

const MIN_TOKEN_LENGTH: usize = 16;
const SMALLEST_DEFAULT_BODY_MEMORY: u64 = 256 << 20;

pub(super) fn build(root: &RootKeys, findings: &mut Diagnostics) -> Option<NodeConfig> {
    let body_memory = root.server.body_memory.unwrap_or(SMALLEST_DEFAULT_BODY_MEMORY);
    let server = ServerConfig::from_keys(
        &root.server,
        tls(&root.server.tls, findings),
        body_memory,
        root.server.body_memory.is_given(),
        root.server.max_connections.is_given(),
    );
    let metrics = metrics(root, findings);
    if let Some(address) = metrics.as_ref().and_then(|metrics| metrics.address.as_ref())
        && address.collides_with(&server.listen_addr)
    {
        findings.problem(
            root.metrics.address.path(),
            format!(
                "conflicts with the S3 listener on {}; omit it to serve metrics on that listener",
                server.listen_addr
            ),
        );
    }
    let data_dir = root.data_directory().unwrap_or_default();
    if climbs(&data_dir) {
        findings.problem(root.data_dir.path(), "must not contain `..`");
    }
    let master_key = master_key::find(&root.encryption, &mut findings.problems);
    let name = root.node_name.checked().and_then(|name| {
        NodeName::new(name.as_str())
            .map_err(|invalid| findings.problem(root.node_name.path(), invalid_name(&invalid)))
            .ok()
    });
    let local = LocalNode {
        name: name.as_ref(),
        listeners: listeners(root, metrics.as_ref()),
    };
    let cluster = peers::build(root, &local, findings);
    let backend_secrets = super::s3::secrets(root.backends.iter(), findings);
    let limits = RequestLimits::build(root, &mut findings.problems);
    let mut logging = LoggingConfig::from_keys(&root.logging);
    if !root.logging.level.is_given() {
        logging.level = root.server.log_level.unwrap_or(logging.level);
    }
    let flush = &root.usage_flush;
    let previous_keys = master_key::previous(&root.encryption, &mut findings.problems);
    let vault = master_key::vault(&root.encryption, &mut findings.problems);
    if master_key.is_some() && vault.is_some() {
        let why = "only opens earlier keys while a master key is set; to move to Vault, move that key to previous_keys";
        findings.warning(root.encryption.vault.path(), why);
    }
    if vault
        .as_ref()
        .and_then(|vault| vault.ca_cert.as_ref())
        .is_some_and(|path| !path.is_file())
    {
        findings.warning(
            root.encryption.vault.ca_cert.path(),
            "is not a file; the node cannot start without it",
        );
    }
    let admin_token = admin_token(root, findings);
    for name in root
        .backup
        .backends
        .iter()
        .flatten()
        .filter(|_| !root.is_managed())
    {
        if !root
            .backends
            .iter()
            .any(|backend| backend.name.as_ref() == Some(name))
        {
            findings.problem(
                root.backup.backends.path(),
                format!("lists {name:?}, which is not under `backends`"),
            );
        }
    }
    Some(NodeConfig {
        tracing: TracingConfig::from_keys(&root.telemetry.tracing),
        request_labels: request_labels(root, findings),
        pass_through: super::pass_through::build(root, findings),
        remotes: super::remotes::build(root, findings),
        reconcile_every: root.reconcile.enabled.then_some(*root.reconcile.interval),
        backup: super::protection::backup(&root.backup),
        cache: cache(root, findings),
        previous_keys,
        vault,
        rotate_every: *root.encryption.rotate_every,
        admin_token,
        console: console(root, findings),
        website: WebsiteConfig::from_keys(&root.website),
        cold_start_wait: root.garbage.cold_start_wait.value(),
        admin_api_addr: root.admin_api.listen_addr.value(),
        limits,
        usage_flush: UsageFlush {
            interval: *flush.interval,
            fast_interval: *flush.fast_interval,
            threshold: flush.adaptive_enabled.then_some(*flush.adaptive_threshold),
        },
        max_staleness: max_staleness(root, findings),
        has_database: root.database.is_given(),
        name: name?,
        data_dir,
        metadata: MetadataConfig::from_keys(&root.metadata, root.metadata.block_cache_size.is_given()),
        server,
        metrics,
        logging,
        master_key,
        backend_secrets,
        cluster,
    })
}

/// `None` if degraded reads are off.
fn max_staleness(root: &RootKeys, findings: &mut Diagnostics) -> Option<Duration> {
    let keys = &root.circuit_breaker;
    let alias = &keys.degraded_reads_enabled;
    if let Some((key, path)) = keys.degraded_reads.given_at().zip(alias.given_at()) {
        findings.problem(path, format!("is an alias of {key}; set only one of them"));
    }
    if alias.value() == Some(true) {
        findings.warning(
            alias.path(),
            "lets a node without a quorum accept revoked keys and return deleted objects; rename it to \
             degraded_reads to confirm this",
        );
    }
    let is_enabled = alias.unwrap_or(*keys.degraded_reads);
    is_enabled.then_some(*keys.max_staleness)
}

fn cache(root: &RootKeys, findings: &mut Diagnostics) -> crate::CacheConfig {
    let keys = &root.cache;
    // Longer reads stream. A node with `enabled` may have no disk tier, so its memory takes them.
    let max_read = if *keys.enabled || keys.max_object_size.is_given() {
        *keys.max_object_size
    } else {
        256 << 10
    };
    let config = crate::CacheConfig::from_keys(
        keys,
        keys.enabled.is_given(),
        keys.max_size.is_given(),
        keys.disk_size.is_given(),
        max_read,
    );
    // A managed file does not show the cluster's size.
    let may_have_size = keys.size.is_given() || root.is_managed();
    if !may_have_size && !keys.enabled.is_given() && (keys.max_size.is_given() || keys.dir.is_given()) {
        findings.warning(keys.path(), "has no effect without `enabled: true` or cache.size");
    } else if config.enabled && config.max_size.min(config.max_object_size) == 0 {
        findings.warning(
            keys.path(),
            "has no effect while max_size or max_object_size is 0",
        );
    } else if keys.max_object_size.is_given() && config.max_object_size > config.max_size / 4 {
        findings.warning(keys.max_object_size.path(), "is limited to a quarter of max_size");
    }
    if !may_have_size && keys.disk_size.is_given() && !keys.dir.is_given() {
        findings.warning(
            keys.disk_size.path(),
            "has no effect without cache.dir or cache.size",
        );
    }
    config
}

fn request_labels(root: &RootKeys, findings: &mut Diagnostics) -> RequestLabels {
    let labels = root.metrics.labels.value().unwrap_or_default();
    let has = |name| labels.iter().any(|label| label == name);
    if labels.iter().any(|label| label != "bucket" && label != "user") {
        findings.problem(root.metrics.labels.path(), "may contain only `bucket` and `user`");
    }
    RequestLabels {
        object_keys: *root.logging.object_keys,
        bucket: has("bucket"),
        user: has("user"),
        max_sets: *root.metrics.max_label_sets,
    }
}

fn console(root: &RootKeys, findings: &mut Diagnostics) -> ConsoleConfig {
    let ui = &root.ui;
    let path = root.ui.path.trim_end_matches('/');
    let admin = ui.admin_key.value().zip(ui.admin_secret.value());
    let admin = admin.or(root_login(root, findings));
    if *ui.enabled && admin.is_none() && (ui.admin_key.is_given() || ui.admin_secret.is_given()) {
        findings.warning(
            ui.path(),
            "needs both admin_key and admin_secret for an admin login; only access keys can log in",
        );
    }
    let wrong =
        wrong_path(path).or((first_segment(path) == "admin").then_some("is reserved for the admin API"));
    if let Some(why) = wrong.filter(|_| *ui.enabled) {
        findings.warning(ui.path.path(), format!("leaves the console off: it {why}"));
    }
    ConsoleConfig {
        enabled: *ui.enabled && wrong.is_none(),
        path: path.to_owned(),
        listen_addr: ui.listen_addr.value(),
        admin,
        session_secret: ui.session_secret.value(),
        force_secure_cookies: *ui.force_secure_cookies,
    }
}

fn root_login(root: &RootKeys, findings: &mut Diagnostics) -> Option<(Secret, Secret)> {
    let login = &root.auth.root;
    findings.warning(
        login.given_at()?,
        "only logs in to the console; list the key under `users` for S3 requests, and set admin_api.token for the \
         admin API",
    );
    login.access_key_id.value().zip(login.secret_access_key.value())
}

fn admin_token(root: &RootKeys, findings: &mut Diagnostics) -> Option<Secret> {
    let own = &root.admin_api.token;
    let alias = &root.ui.admin_token;
    let token = own.value().or_else(|| alias.value())?;
    if token.expose().len() >= MIN_TOKEN_LENGTH {
        return Some(token);
    }
    let why = format!("must have at least {MIN_TOKEN_LENGTH} characters; use `openssl rand -hex 32`");
    match own.given_at() {
        Some(path) => findings.problem(path, why),
        // Release 0.1.0 accepted any value here.
        None => findings.warning(alias.path(), format!("leaves the admin API off: it {why}")),
    }
    None
}

/// The S3 and metrics listen addresses, each with its configuration key.
fn listeners<'a>(root: &'a RootKeys, metrics: Option<&'a MetricsConfig>) -> Vec<(&'a str, &'a ListenAddr)> {
    let s3 = (root.server.listen_addr.path(), &*root.server.listen_addr);
    let metrics = metrics
        .and_then(|metrics| metrics.address.as_ref())
        .map(|address| (root.metrics.address.path(), address));
    std::iter::once(s3).chain(metrics).collect()
}

fn tls(section: &Entry<TlsKeys>, findings: &mut Diagnostics) -> Option<TlsConfig> {
    let (cert_file, key_file) = match (section.cert_file.value(), section.key_file.value()) {
        (Some(cert), Some(key)) => (cert, key),
        (Some(_), None) if !section.key_file.is_given() => {
            findings.problem(section.key_file.path(), "is required when cert_file is set");
            return None;
        }
        (None, Some(_)) if !section.cert_file.is_given() => {
            findings.problem(section.cert_file.path(), "is required when key_file is set");
            return None;
        }
        (None, None)
            if section.min_version.is_given()
                || section.protocols.is_given()
                || section.client_ca_file.is_given() =>
        {
            findings.problem(
                section.path(),
                "cert_file and key_file are required to enable TLS",
            );
            return None;
        }
        _ => return None,
    };
    let config = TlsConfig::from_keys(section, cert_file, key_file);
    if let Err(error) = tls::server_config(&config) {
        let key = match error.file() {
            TlsFile::Key => section.key_file.path(),
            TlsFile::Certificate => section.cert_file.path(),
            TlsFile::Authorities => section.client_ca_file.path(),
        };
        findings.problem(key, error.to_string());
    }
    Some(config)
}

fn metrics(root: &RootKeys, findings: &mut Diagnostics) -> Option<MetricsConfig> {
    let here = &root.metrics;
    let there = &root.telemetry.metrics;
    let both = [
        here.enabled.given_at().zip(there.enabled.given_at()),
        here.address.given_at().zip(there.listen.given_at()),
        here.path.given_at().zip(there.path.given_at()),
    ];
    for (key, alias) in both.into_iter().flatten() {
        findings.problem(alias, format!("is an alias of {key}; set only one of them"));
    }
    let path_key = there.path.given_at().unwrap_or(here.path.path());
    let path = there
        .path
        .as_deref()
        .or(here.path.as_deref())
        .unwrap_or("/metrics");
    if let Some(why) = wrong_path(path) {
        findings.problem(path_key, why);
    }
    let enabled = there.enabled.or(*here.enabled).unwrap_or(true);
    let address = there.listen.value().or_else(|| here.address.value());
    enabled.then(|| MetricsConfig {
        address,
        path: path.to_owned(),
    })
}

fn wrong_path(path: &str) -> Option<&'static str> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'/' | b'-' | b'_' | b'.' | b'~');
    if !path.starts_with('/') || path.len() < 2 {
        return Some("must be a slash followed by a name, such as /metrics");
    }
    if !path.bytes().all(plain) || path.contains("//") {
        return Some("must contain only letters, digits and -_.~ separated by single slashes");
    }
    (first_segment(path) == "health").then_some("is reserved for health checks")
}

/// Bucket names that would collide with the S3 listener's own endpoints.
pub(super) fn reserved_bucket_names(root: &RootKeys) -> Vec<String> {
    let mut ignored = Diagnostics::default();
    let metrics = metrics(root, &mut ignored);
    reserved_names(metrics.as_ref(), &console(root, &mut ignored))
}

/// Whether the directories are the same or one contains the other.
pub(super) fn overlap(one: &Path, other: &Path) -> bool {
    one.starts_with(other) || other.starts_with(one)
}
