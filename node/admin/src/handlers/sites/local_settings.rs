//! Warns of what applications would miss after a switch, because it is set at each site and the sites differ.

use std::collections::BTreeSet;

use api_s3::documents::notification::NotificationRules;
use futures_util::FutureExt;
use node_config::{ClusterSettings, NodeConfig};
use raft::View;
use raft_machine::{Fault, history, pair, queries};
use raft_types::BucketId;
use raft_types::pair::PairState;
use raft_types::pair::peer::{LocalSetting, LocalSettings, SiteRequest};
use raft_types::records::{BucketRecord, DocumentKind};
use tokio::time::timeout;

use super::control;
use crate::base::error::Error;
use crate::base::service::AdminService;

/// Settings that refuse requests or delete objects, so they also matter if only the standby has them.
const RESTRICTIONS: [&str; 5] = [
    "block_public_access",
    "lifecycle.rules",
    "max_multipart_uploads",
    "quota_bytes",
    "server.region",
];

/// Keys, each with its value if it is set.
type Values = Vec<(&'static str, Option<String>)>;

/// For a setting whose value is secret, or is expected to differ between sites.
fn any_value(is_set: bool) -> Option<String> {
    is_set.then(String::new)
}

fn of_site(settings: &ClusterSettings, node: &NodeConfig) -> Values {
    let mut values = vec![
        ("block_public_access", any_value(settings.blocks_public_access)),
        ("server.region", settings.region.clone()),
        ("server.domain", any_value(settings.domain.is_some())),
        (
            "server.max_object_size",
            Some(settings.max_object_size.to_string()),
        ),
        ("server.header_v2", any_value(node.server.header_v2)),
        ("server.iam_api", any_value(node.server.iam_api)),
        (
            "website.listen_addr",
            any_value(node.website.listen_addr.is_some()),
        ),
        ("website.domain", any_value(node.website.domain.is_some())),
        (
            "default_storage_class",
            Some(settings.classes.default.to_string()),
        ),
        ("history.window", any_value(!settings.history_window.is_zero())),
        (
            "notifications.endpoints",
            any_value(!settings.automation.webhooks.is_empty()),
        ),
    ];
    for (prefix, days) in &settings.automation.rules {
        values.push(("lifecycle.rules", Some(format!("{prefix} {days}d"))));
    }
    for class in settings.classes.defined.keys() {
        values.push(("storage_classes", Some(class.to_string())));
    }
    values
}

fn of_bucket(
    view: &View,
    settings: &ClusterSettings,
    id: BucketId,
    bucket: &BucketRecord,
) -> Result<Values, Fault> {
    let mut values = vec![
        (
            "storage_class",
            settings
                .classes
                .bucket_defaults
                .get(&bucket.name)
                .map(ToString::to_string),
        ),
        (
            "snapshot schedule",
            any_value(history::record(view, id)?.schedule.is_some()),
        ),
    ];
    if let Some(limits) = settings.bucket_policies.get(&bucket.name) {
        values.push(("quota_bytes", limits.quota_of(id).map(|bytes| bytes.to_string())));
        values.push((
            "max_multipart_uploads",
            limits.max_uploads.map(|count| count.to_string()),
        ));
    }
    for target in rule_targets(view, id)? {
        values.push((
            "notification target",
            is_granted(settings, &target, bucket).then_some(target),
        ));
    }
    Ok(values)
}

fn rule_targets(view: &View, bucket: BucketId) -> Result<Vec<String>, Fault> {
    let document = queries::document(view, bucket, DocumentKind::Notification)?;
    let rules = document.and_then(|document| NotificationRules::stored(&document.text).ok());
    let targets = rules.iter().flat_map(NotificationRules::targets);
    Ok(targets.map(str::to_owned).collect())
}

fn is_granted(settings: &ClusterSettings, name: &str, bucket: &BucketRecord) -> bool {
    settings
        .targets
        .iter()
        .any(|target| target.name == name && target.takes_events_of(bucket))
}

fn listed(bucket: &str, values: Values) -> impl Iterator<Item = LocalSetting> {
    values.into_iter().filter_map(move |(key, value)| {
        Some(LocalSetting {
            key: key.to_owned(),
            value: value?,
            bucket: bucket.to_owned(),
        })
    })
}

pub(super) fn read(service: &AdminService) -> Result<LocalSettings, Error> {
    let view = service.metadata.local();
    let cluster = service.current_settings()?;
    let values = of_site(&cluster, &service.config.lock().node);
    let mut settings = Vec::from_iter(listed("", values));
    for (id, bucket) in queries::buckets_after(&view, None, usize::MAX)? {
        if pair::covering(&view, id)?.is_some() {
            let values = of_bucket(&view, &cluster, id, &bucket)?;
            settings.extend(listed(bucket.name.as_str(), values));
        }
    }
    Ok(LocalSettings { settings })
}

/// The rules that deliver nothing here. Unlike [`warnings`], this also works in a fail-over.
pub(super) fn missing_targets(service: &AdminService) -> Result<Vec<String>, Error> {
    let view = service.metadata.local();
    let settings = service.current_settings()?;
    let mut warnings = Vec::new();
    for (id, bucket) in queries::buckets_after(&view, None, usize::MAX)? {
        for target in rule_targets(&view, id)? {
            if !is_granted(&settings, &target, &bucket) {
                warnings.push(format!(
                    "bucket {}: no event reaches target {target:?} from this site; add and grant it with \
                     `holdfast admin cluster settings targets`",
                    bucket.name
                ));
            }
        }
    }
    Ok(warnings)
}

/// Compares both sites. A failure is a warning too, so that a site without a link can still take over.
pub(super) async fn warnings(service: &AdminService) -> Vec<String> {
    match timeout(control::HELLO_LIMIT, compare(service).boxed()).await {
        Ok(Ok(warnings)) => warnings,
        _ => vec![
            "the sites' own settings, such as targets and bucket quotas, were not compared; that needs a working link"
                .to_owned(),
        ],
    }
}

async fn compare(service: &AdminService) -> Result<Vec<String>, Error> {
    let (pair, channel) = control::connect(service).await?;
    let theirs = channel
        .call::<LocalSettings>(SiteRequest::LocalSettings)
        .boxed()
        .await?;
    let ours = read(service)?;
    Ok(if pair.state.sends() || pair.state == PairState::HandedOver {
        differences(&ours, &theirs, "the other site")
    } else {
        differences(&theirs, &ours, "this site")
    })
}

fn differences(primary: &LocalSettings, standby: &LocalSettings, standby_name: &str) -> Vec<String> {
    let missing = format!("does not follow a switch; set it at {standby_name} too");
    let added = format!("is set only at {standby_name}, and applies after a switch");
    let mut warnings = Vec::new();
    for setting in only_in(primary, standby) {
        warnings.push(warning(setting, &missing));
    }
    for setting in only_in(standby, primary) {
        if RESTRICTIONS.contains(&setting.key.as_str()) {
            warnings.push(warning(setting, &added));
        }
    }
    warnings
}

fn only_in<'a>(site: &'a LocalSettings, other: &'a LocalSettings) -> Vec<&'a LocalSetting> {
    let present = BTreeSet::from_iter(&other.settings);
    site.settings
        .iter()
        .filter(|one| !present.contains(one))
        .collect()
}

fn warning(setting: &LocalSetting, consequence: &str) -> String {
    let what = format!("{} {}", setting.key, setting.value);
    let mut line = format!("{} {consequence}", what.trim_end());
    if !setting.bucket.is_empty() {
        line = format!("bucket {}: {line}", setting.bucket);
    }
    line.replace(char::is_control, " ")
}
