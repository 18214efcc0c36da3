//! Builds the typed configuration from checked values and validates rules that span several keys.
//!
//! Validation continues after an error, so that all problems are reported at once. Missing or invalid values
//! are replaced by placeholders; the caller of [`build`] discards the result if there are problems.

mod access;
mod alerts;
mod automation;
mod budgets;
mod cheapest;
mod classes;
mod compression;
mod copies;
mod declarations;
mod key_scopes;
mod maintenance;
mod node;
mod oidc;
mod pass_through;
mod peers;
mod protection;
mod provider_options;
mod remotes;
mod s3;
mod safeguards;
mod spread;
mod storage;
mod targets;

use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use raft_types::{Feature, InvalidName};

use crate::problem::{Problem, Warning};
use crate::render::document::document;
use crate::render::kit;
use crate::render::statement::statement;
use crate::schema::RootKeys;
use crate::schema::field::FromSection;
use crate::schema::server::ServerKeys;
use crate::schema::tree::Section;
use crate::values::forms::is_host_name;
use crate::{ClusterSettings, Config, GarbageSettings, SessionSettings, UploadSettings};

/// What the rules found.
#[derive(Default)]
struct Diagnostics {
    problems: Vec<Problem>,
    warnings: Vec<Warning>,
}

impl Diagnostics {
    fn problem(&mut self, path: impl Into<String>, message: impl Into<String>) {
        self.problems.push(Problem::new(path, message));
    }

    fn warning(&mut self, path: impl Into<String>, message: impl Into<String>) {
        self.warnings.push(Warning {
            path: path.into(),
            message: message.into(),
        });
    }
}

/// Builds the node-local and cluster-wide parts, and appends to the `problems` found so far. The configuration is
/// `None` if the node name is invalid.
pub(super) fn build(tree: &Section, problems: Vec<Problem>) -> (Option<Config>, Vec<Problem>, Vec<Warning>) {
    let root = &RootKeys::from_section(tree);
    let mut findings = Diagnostics {
        problems,
        warnings: Vec::from_iter(data_dir_warning(tree)),
    };
    let node = node::build(root, &mut findings);
    check_website(root, &mut findings);
    let here = LocalContext {
        reserved: node::reserved_bucket_names(root),
        has_master_key: node.as_ref().is_some_and(crate::NodeConfig::has_master_key),
        data_dir: root.data_directory(),
    };
    let shared = tree.without_connections();
    // A managed file's cluster keys are only a part of the settings. The loader checks them with the rest.
    let mut ignored = Diagnostics::default();
    let of_cluster = if root.is_managed() {
        &mut ignored
    } else {
        &mut findings
    };
    let cluster = cluster(&shared, root, &here, of_cluster);
    if peers::has_others(&root.cluster) {
        peers::sharing(root, &cluster.backends, &mut findings);
    }
    let config = node.map(|node| Config { node, cluster });
    (config, findings.problems, findings.warnings)
}

/// A deployment that kept its metadata on a database server probably has no volume for ours.
pub(super) fn data_dir_warning(tree: &Section) -> Option<Warning> {
    let database = tree.section("database");
    let has_server = database.gives("host") || (database.gives("driver") && !database.gives("path"));
    if !has_server || tree.gives("data_dir") {
        return None;
    }
    let directory = RootKeys::from_section(tree).data_directory()?;
    Some(Warning {
        path: "data_dir".to_owned(),
        message: format!(
            "RISK OF DATA LOSS: Holdfast keeps its metadata in {}, not in the configured database, and a container \
             loses that directory when it is replaced. Put it on a persistent volume, and set data_dir to it",
            directory.display()
        ),
    })
}

/// Builds what every node must agree on, from what the cluster keeps of it. Whether it fits this node
/// shows where it is used.
pub(super) fn settings(tree: &Section) -> (ClusterSettings, Vec<Problem>) {
    let mut findings = Diagnostics::default();
    let anywhere = LocalContext {
        reserved: Vec::new(),
        has_master_key: true,
        data_dir: None,
    };
    let root = RootKeys::from_section(tree);
    let mut settings = cluster(tree, &root, &anywhere, &mut findings);
    let connected = root.backends.iter().filter(|backend| s3::has_connection(backend));
    settings.credentials = s3::secrets(connected, &mut findings);
    settings.warnings = findings.warnings.iter().map(ToString::to_string).collect();
    (settings, findings.problems)
}

/// What of a node bears on the settings in its file.
struct LocalContext {
    /// Names that no bucket may bear here.
    reserved: Vec<String>,
    /// Whether it has a master key.
    has_master_key: bool,
    /// The folder of its metadata.
    data_dir: Option<PathBuf>,
}

fn cluster(
    tree: &Section,
    root: &RootKeys,
    here: &LocalContext,
    findings: &mut Diagnostics,
) -> ClusterSettings {
    if !root.backends.is_given() && !root.master_credentials.is_given() {
        findings.problem(root.backends.path(), "is required");
    }
    let (buckets, users) = access::build(root, &here.reserved, findings);
    let garbage = GarbageSettings::from_keys(&root.garbage);
    if garbage.min_age > garbage.max_age {
        findings.problem(root.garbage.min_age.path(), "must not exceed garbage.max_age");
    }
    let region = region(&root.server, findings);
    let domain = domain(&root.server, findings);
    let backends = storage::backends(root, here.data_dir.as_deref(), findings);
    let replaced = storage::replaced(root, findings);
    let formerly_stored = tree.without_unstored();
    let mut settings = ClusterSettings {
        min_spread: Default::default(),
        offsite: None,
        history_window: protection::history_window(root),
        provider_classes: Default::default(),
        warnings: Vec::new(),
        declared_buckets: declarations::build(root, findings),
        key_scopes: key_scopes::build(root, findings),
        oidc: oidc::build(root, findings),
        classes: classes::build(root, &backends, findings),
        compression: compression::build(root, findings),
        targets: targets::build(root, &backends, findings),
        replaced,
        disk_reserve: *root.disk_reserve,
        background: maintenance::background(root, findings),
        credentials: Default::default(),
        file: Default::default(),
        region,
        domain,
        budgets: budgets::build(root, findings),
        billed_egress: Default::default(),
        unit_priced: budgets::unit_priced(root),
        self_hosted: budgets::self_hosted(root),
        cost: budgets::cost(root, findings),
        cache: root.cache.size.unwrap_or_default(),
        size_limits: provider_options::size_limits(root, findings),
        bucket_policies: maintenance::bucket_policies(root, &backends, findings),
        maintenance: maintenance::build(root, findings),
        alerts: alerts::build(root, findings),
        automation: automation::build(root, findings),
        blocks_public_access: *root.block_public_access,
        feature_keys: feature_keys(tree, root),
        max_object_size: *root.server.max_object_size,
        backend_timeout: *root.server.backend_timeout,
        buckets,
        users,
        backends,
        routing: *root.routing_strategy,
        encryption: storage::encryption(&root.encryption, here.has_master_key, findings),
        replication: copies::replication(root, findings),
        breaker: copies::breaker(&root.backend_circuit_breaker),
        garbage,
        sessions: SessionSettings::from_keys(&root.sessions),
        uploads: UploadSettings::from_keys(&root.uploads),
        statement: statement(tree),
        kit_statements: kit::statements(&formerly_stored),
        document: document(tree),
        former: Some(Arc::new(protection::former(&formerly_stored, root))),
    };
    spread::complete(root, &mut settings, findings);
    safeguards::complete(root, &mut settings, findings);
    cheapest::check(root, &settings, findings);
    settings.billed_egress = budgets::billed_egress(root, &settings.provider_classes);
    settings
}

/// The features that the given keys need, each with the first such key.
fn feature_keys(tree: &Section, root: &RootKeys) -> Vec<(Feature, String)> {
    let budget = root
        .backends
        .iter()
        .find_map(|backend| budgets::feature_key(backend));
    let managed = [
        root.disk_reserve.given_at(),
        root.background.given_at(),
        root.integrity.scrubber_period.given_at(),
        root.backends
            .iter()
            .find_map(|backend| backend.replaced_by.given_at()),
    ];
    let groups = root.oidc.roles.iter().find_map(|role| role.groups.given_at());
    let quota_bucket = root
        .buckets
        .iter()
        .find_map(|bucket| bucket.quota_bucket_id.given_at());
    let keys = [
        (Feature::Budgets, budget),
        (Feature::Placement, maintenance::feature_key(root)),
        (Feature::BucketConfiguration, automation::feature_key(root)),
        (Feature::ManagedSettings, managed.into_iter().flatten().next()),
        (Feature::Declarations, declarations::feature_key(root)),
        (Feature::SingleSignOn, oidc::feature_key(root)),
        (Feature::StorageClasses, classes::feature_key(root)),
        (Feature::Spread, spread::feature_key(root)),
        (Feature::CheapestRouting, cheapest::feature_key(root)),
        (Feature::Safeguards, safeguards::feature_key(root)),
        (Feature::Compression, compression::feature_key(tree, root)),
        (Feature::History, root.history.window.given_at()),
        (Feature::Teams, groups),
        (Feature::Bills, root.cost.given_at()),
        (Feature::SharedCache, root.cache.size.given_at()),
        (Feature::Alerts, root.alerts.url.given_at()),
        (Feature::QuotaBucketId, quota_bucket),
        (Feature::Targets, root.targets.given_at()),
        (Feature::EventDelivery, targets::delivery_key(root)),
        (Feature::EventBacklog, root.notifications.max_backlog.given_at()),
        (Feature::ProviderOptions, provider_options::feature_key(root)),
    ];
    keys.into_iter()
        .filter_map(|(feature, key)| Some((feature, key?.to_owned())))
        .collect()
}

/// A region stands in signatures between slashes.
fn region(server: &ServerKeys, findings: &mut Diagnostics) -> Option<String> {
    let region = server.region.as_deref()?;
    if !region
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
    {
        findings.problem(
            server.region.path(),
            "must contain only letters, digits, hyphens and underscores",
        );
    }
    Some(region.to_owned())
}

fn domain(server: &ServerKeys, findings: &mut Diagnostics) -> Option<String> {
    let domain = server.domain.as_deref()?.to_ascii_lowercase();
    if !is_host_name(&domain) {
        findings.problem(
            server.domain.path(),
            "must be a host name such as s3.example.com, without scheme, port or `*`",
        );
    }
    Some(domain)
}

fn check_website(root: &RootKeys, findings: &mut Diagnostics) {
    let website = &root.website;
    if !website.domain.as_deref().is_none_or(is_host_name) {
        let rule = "must be a host name such as pages.example.net, without scheme, port or `*`";
        findings.problem(website.domain.path(), rule);
    }
    if website.listen_addr.is_given() && root.passes_everything_through() && !root.is_managed() {
        let rule = "needs `backends`: a pass-through bucket cannot be a website";
        findings.problem(website.listen_addr.path(), rule);
    }
}

/// What is wrong with a name, without the name: it may come from a variable, and that may be secret.
fn invalid_name(invalid: &InvalidName) -> String {
    format!("is not a valid {}: {}", invalid.kind, invalid.rule)
}

/// Whether a path climbs; such a path may mean another place than it seems to.
fn climbs(path: &Path) -> bool {
    path.components()
        .any(|component| component == Component::ParentDir)
}
