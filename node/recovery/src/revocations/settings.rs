//! Carries over the keys, issuers, roles and targets in the cluster settings.
//!
//! The draft takes those of the later state. Keeping only what both states have would leave no key at all after a
//! rotation, so that is done only if both branches may have changed the settings.
//!
//! A bucket's policy is *declared* if the settings define it, so that only a change of the settings can change it.

use node_cluster::settings::{agreement, role_stamps};
use node_common::chain;
use node_config::{ClusterSettings, Problems};
use node_crypto::{ClusterSecret, Purpose};
use raft::View;
use raft_machine::apply::Revocation;
use raft_machine::{Fault, queries};
use raft_types::Feature;
use raft_types::keys::{FormerNameKey, Table};
use raft_types::records::{BucketDocumentKind, FormerNameRecord, NameKind, SettingsRecord};
use serde_json::{Value as Json, json};

use super::common_settings;
use super::comparison::StateComparison;
use crate::rebuild::RebuildError;

impl StateComparison<'_> {
    /// Returns `false` if the settings cannot be compared, because they are missing or cannot be decrypted.
    pub(super) fn carry_settings(&mut self) -> Result<bool, RebuildError> {
        // Decrypt the settings of both states.
        let (Some(later_row), Some(secret)) = (queries::settings(&self.later)?, self.secret) else {
            return Ok(false);
        };
        let Ok(mut later) = agreement::open(&later_row, secret) else {
            return Ok(false);
        };
        let (mut row, own) = match queries::settings(&self.draft.view())? {
            Some(row) if self.is_only_ours(Table::Settings, row.revision, later_row.revision)? => {
                return Ok(true);
            }
            Some(row) => match agreement::open(&row, secret) {
                Ok(own) => (row, own),
                Err(_) => return Ok(false),
            },
            // The node's saved settings would apply, and those of a recovery kit can be of any age.
            None if self.config.cluster.file.is_managed() => {
                let own = self.config.cluster.clone();
                let row = SettingsRecord {
                    revision: self.draft.view().applied_index(),
                    fingerprint: agreement::fingerprint(&own, secret),
                    declarations: Vec::new(),
                    ..later_row.clone()
                };
                (row, own)
            }
            None => return Ok(false),
        };
        self.draft.keep_accepted_file(&self.later)?;

        // Merge the later access into our settings. If both may have changed, take only the access that both allow.
        let invalid = |problems: Problems| RebuildError::Settings(problems.to_string());
        let is_concurrent = self.may_be_ours(Table::Settings, row.revision)?;
        let mut stamps = later_row.roles;
        if is_concurrent {
            let common = common_settings::access(&own, &later).map_err(invalid)?;
            self.report_dropped([&own, &later], &common);
            stamps = common_settings::stamps(&row.roles, &stamps);
            // A dropped role's stamp would revive its sessions when the role is added again.
            let digest = |role| role_stamps::digest(&common.oidc, role, secret);
            let enabled: Vec<_> = common.oidc.roles.iter().filter_map(digest).collect();
            stamps.retain(|stamp| enabled.contains(&stamp.role));
            later = common;
        }
        let merged = with_access_of(&own, &later).map_err(invalid)?;
        let fingerprint = agreement::fingerprint(&merged, secret);
        if fingerprint == row.fingerprint && row.roles == stamps {
            return Ok(true);
        }

        // Report the credentials that the merge removes.
        let remaining = credentials(&later);
        self.report.revoked.extend(
            credentials(&own)
                .into_iter()
                .filter(|what| !remaining.contains(what)),
        );
        let warning = if is_concurrent {
            "the settings keep only the access, declared policies and sessions that both histories allow"
        } else {
            "the keys, issuers, roles, targets and revoked sessions in the settings stay as they were last known"
        };
        self.report.warnings.insert(warning.to_owned());

        // Carry over what the merged settings depend on: their features, and the reservations of user names.
        for feature in merged.required_features() {
            if feature.since() >= Feature::ManagedSettings.since() {
                self.draft.enable(feature)?;
            }
        }
        if queries::has_feature(&self.draft.view(), Feature::Tenants)? {
            for user in &own.users {
                let key = FormerNameKey {
                    kind: NameKind::User,
                    name: user.name.to_string(),
                };
                if is_concurrent && merged.users.iter().all(|kept| kept.name != user.name) {
                    // Lets the user return with the same access key, although it owns buckets.
                    let record = FormerNameRecord::held_by(&user.credential.access_key_id);
                    self.revoke(Revocation::FormerName(key, record))?;
                } else if let Some(record) = queries::former_name(&self.later, key.kind, &key.name)? {
                    self.revoke(Revocation::FormerName(key, record))?;
                }
            }
        }

        // Store the merged settings. A bucket's policy stays declared only if the later state declares it too.
        let sealed = secret.seal(Purpose::Settings, &fingerprint.0, merged.document());
        row.content = sealed
            .map_err(|error| RebuildError::Settings(chain(&error)))?
            .into();
        row.fingerprint = fingerprint;
        row.roles = stamps;
        let document = merged.to_json().map_err(invalid)?;
        for declared in &mut row.declarations {
            let later = queries::declaration(&self.later, declared.bucket)?.kinds;
            let is_dropped = is_concurrent
                && queries::bucket(&self.draft.view(), declared.bucket)?.is_some_and(|record| {
                    common_settings::bucket(&document, record.name.as_str())["policy"].is_null()
                });
            declared
                .kinds
                .retain(|kind| *kind != BucketDocumentKind::Policy || (later.contains(kind) && !is_dropped));
        }
        self.revoke(Revocation::Settings(row))?;
        Ok(true)
    }

    /// Reports the entries of either branch that `common` lacks.
    fn report_dropped(&mut self, branches: [&ClusterSettings; 2], common: &ClusterSettings) {
        let entries = |settings: &ClusterSettings| {
            let mut entries = credentials(settings);
            entries.extend(
                settings
                    .oidc
                    .issuers
                    .iter()
                    .map(|issuer| format!("issuer {}", issuer.name)),
            );
            entries.extend(
                settings
                    .targets
                    .iter()
                    .map(|target| format!("target {}", target.name)),
            );
            entries
        };
        let kept = entries(common);
        for what in branches
            .into_iter()
            .flat_map(entries)
            .filter(|what| !kept.contains(what))
        {
            self.report.revoked.insert(what);
            self.report.warnings.insert(
                "both histories may have changed the settings, so the listed keys, issuers, roles and targets in \
                 which they differ are dropped; put back those that you need with `holdfast admin cluster settings \
                 apply`, through the admin socket or with an admin certificate"
                    .to_owned(),
            );
        }
    }
}

/// `own`, with the users, OIDC, security, targets, bucket credentials and declared policies of `later`.
fn with_access_of(own: &ClusterSettings, later: &ClusterSettings) -> Result<ClusterSettings, Problems> {
    let mut source = Json::Null;
    later.edited(|document| source = document.clone())?;
    own.edited(|document| {
        for section in ["users", "oidc", "security", "targets"] {
            document[section] = source[section].take();
        }
        let mut buckets = document["buckets"].as_array().cloned().unwrap_or_default();
        for bucket in &mut buckets {
            bucket["credentials"] = Json::Null;
            // A declared policy would replace the bucket's at the next change of the settings.
            if !bucket["policy"].is_null() {
                let later = source["buckets"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .find(|later| later["name"] == bucket["name"]);
                bucket["policy"] = later.map(|later| later["policy"].clone()).unwrap_or_default();
            }
        }
        let later_buckets = source["buckets"].as_array().into_iter().flatten();
        for later in later_buckets.filter(|later| !later["credentials"].is_null()) {
            match buckets.iter_mut().find(|bucket| bucket["name"] == later["name"]) {
                Some(bucket) => {
                    bucket["credentials"] = later["credentials"].clone();
                    if later["limits_only"] != true
                        && let Some(keys) = bucket.as_object_mut()
                    {
                        keys.remove("limits_only");
                    }
                }
                None => buckets.push(json!({"name": later["name"], "credentials": later["credentials"]})),
            }
        }
        if !buckets.is_empty() {
            document["buckets"] = buckets.into();
        }
    })
}

/// The access keys and the enabled roles.
fn credentials(settings: &ClusterSettings) -> Vec<String> {
    let of_users = settings.users.iter().map(|user| &user.credential);
    let of_buckets = settings.buckets.iter().flat_map(|bucket| &bucket.credentials);
    let keys = of_users
        .chain(of_buckets)
        .map(|key| format!("access key {} in the settings", key.access_key_id));
    let roles = settings
        .oidc
        .roles
        .iter()
        .filter(|role| settings.oidc.trust_statement(role).is_some());
    keys.chain(roles.map(|role| format!("role {}", role.name)))
        .collect()
}

/// Names the keys in which the later settings differ. Their values may be secret.
pub(super) fn changed_keys(
    recovered: &View,
    later: &View,
    secret: Option<&ClusterSecret>,
    configured: &ClusterSettings,
) -> Result<Vec<String>, Fault> {
    let Some(theirs) = stored(later, secret)? else {
        return Ok(Vec::new());
    };
    let ours = stored(recovered, secret)?;
    let changes = ours
        .as_ref()
        .unwrap_or(configured)
        .changes_to(&theirs)
        .unwrap_or_default();
    Ok(changes.into_iter().map(|change| change.key).collect())
}

pub(super) fn has_budgets(
    view: &View,
    secret: Option<&ClusterSecret>,
    configured: &ClusterSettings,
) -> Result<bool, Fault> {
    let settings = stored(view, secret)?;
    let backends = &settings.as_ref().unwrap_or(configured).budgets;
    Ok(backends.values().any(|backend| !backend.budgets.is_empty()))
}

/// The decrypted settings of a state. `None` if it has none, or `secret` does not open them.
fn stored(view: &View, secret: Option<&ClusterSecret>) -> Result<Option<ClusterSettings>, Fault> {
    Ok(queries::settings(view)?.and_then(|row| agreement::open(&row, secret?).ok()))
}

/// Names the access keys and roles that the settings of `view` accept.
pub(super) fn valid_credentials(
    view: &View,
    secret: Option<&ClusterSecret>,
    configured: &ClusterSettings,
) -> Result<Vec<String>, Fault> {
    let settings = stored(view, secret)?;
    let expected = credentials(configured);
    let mut valid = credentials(settings.as_ref().unwrap_or(configured));
    for what in valid.iter_mut().filter(|what| !expected.contains(what)) {
        what.push_str(", although this node's configuration lacks it");
    }
    Ok(valid)
}

#[cfg(test)]
mod tests {
    use node_config::Loader;

    use super::*;

    const LIMITED: &str = "{name: photos, limits_only: true, quota_bytes: 100}";

    fn with_bucket(bucket: &str) -> ClusterSettings {
        let text = format!("backends: [{{name: disk, path: /srv/holdfast}}]\nbuckets: [{bucket}]");
        Loader::new()
            .text("test", text.as_str())
            .load()
            .unwrap()
            .config
            .cluster
    }

    fn quotas(settings: &ClusterSettings) -> Vec<u64> {
        settings
            .bucket_policies
            .values()
            .filter_map(|bucket| bucket.quota)
            .collect()
    }

    #[test]
    fn limits_only_quota_declares_no_bucket() {
        for later in [
            "",
            "{name: photos, limits_only: true, quota_bytes: 200}",
            "{name: music, limits_only: true, quota_bytes: 200}",
        ] {
            let merged = with_access_of(&with_bucket(LIMITED), &with_bucket(later)).unwrap();
            assert!(merged.buckets.is_empty(), "{later}");
            assert_eq!(quotas(&merged), [100], "{later}");
        }
    }

    #[test]
    fn later_credentials_declare_a_limits_only_bucket() {
        let later = "{name: photos, credentials: [{access_key_id: app, secret_access_key: secret-of-app}]}";
        let merged = with_access_of(&with_bucket(LIMITED), &with_bucket(later)).unwrap();
        assert_eq!(credentials(&merged), ["access key app in the settings"]);
        assert_eq!(quotas(&merged), [100]);
    }
}
