//! `backends use`: sets the backends of the class `STANDARD`.

use std::sync::Arc;

use api_admin::AdminCaller;
use api_admin::proto::{ApplyMode, BackendPreview, BackendSelection, SelectedBackends};
use node_cluster::settings::is_disk;
use node_cluster::warnings;
use node_common::audit;
use node_common::human::bytes;
use node_config::ClusterSettings;
use node_planner::RoutingStrategy;
use raft_machine::queries;
use raft_types::records::{BackendState, StorageClass};
use raft_types::{BackendName, Feature};
use serde_json::{Value as Json, json};

use super::listed;
use crate::base::error::Error;
use crate::base::service::{AdminService, backend_named, invalid, require};
use crate::handlers::classes::simulation::{MAX_BLOBS, Simulation};
use crate::handlers::settings::refused;

const MAX_BACKENDS: usize = 1000;

const UNMANAGED: &str = "this node keeps the cluster settings in its config file, which `backends use` does not edit; \
                         afterwards, copy `storage_classes`, `replication` and `routing_strategy` from `holdfast \
                         admin cluster settings show` into every node's file, and reload";

impl AdminService {
    pub(super) async fn use_backends(
        &self,
        admin: &AdminCaller,
        selection: &BackendSelection,
    ) -> Result<SelectedBackends, Error> {
        let (present, _) = self.present().await?;
        require(&self.metadata.local(), Feature::StorageClasses)?;
        let old = self.agreement.open(&present).map_err(refused)?;
        let names = self.selectable(&old, selection)?;
        let mut selected = SelectedBackends {
            raises_factor: selection.replication_factor.is_none()
                && names.len() > 1
                && has_initial_factor(&old),
            ..SelectedBackends::default()
        };
        let mut new = with_standard(&old, &names, selection.replication_factor, selected.raises_factor)?;
        if selection.cheapest {
            require(&self.metadata.local(), Feature::CheapestRouting)?;
            new = with_cheapest(&new)?;
        }
        check_prices(&new, &names)?;
        self.agreement.validate(&new).map_err(refused)?;
        new.routing.name().clone_into(&mut selected.routing_strategy);
        selected.offers_cheapest = suits_cheapest(&new, &names)
            && queries::has_feature(&self.metadata.local(), Feature::CheapestRouting)?;

        let standard = new.classes.defined.get(&StorageClass::Standard);
        let own_factor = standard.and_then(|class| class.factor);
        selected.replication_factor = own_factor.unwrap_or(new.replication.factor);
        self.check_quotas(&new, &names, selected.replication_factor)
            .await?;
        let retired = self.retired_backends()?;
        let targets = used(&new, &names)
            .into_iter()
            .filter(|name| !retired.contains(*name));
        selected.backends = targets.map(ToString::to_string).collect();
        selected.still_on_disks = still_on_disks(&new, &names);
        selected.preview = Some(match self.redundancy_effect(&old, &new, None).await?.moves {
            Some(moves) => moves,
            // An earlier change may still be in progress.
            None => self.simulate(&new, None).await?,
        });
        if !self.config.lock().cluster.file.is_managed() {
            warnings::add([UNMANAGED.to_owned()]);
        }
        if selection.dry_run {
            return Ok(selected);
        }
        // A provider that joins the class gets its `provider_class`.
        Box::pin(self.try_backends(&old, &new, &[], ApplyMode::Replace)).await?;
        let revision = self.commit_settings(&present, &new).await?;
        audit!(INFO, "admin.backend_use", %admin, ?selection, "admin chose the backends of STANDARD");
        self.await_adoption(revision).await?;
        Ok(selected)
    }

    /// The named backends, each once; none for `all`.
    fn selectable(
        &self,
        old: &ClusterSettings,
        selection: &BackendSelection,
    ) -> Result<Vec<BackendName>, Error> {
        if selection.all != selection.backends.is_empty() || selection.backends.len() > MAX_BACKENDS {
            return Err(invalid(format!(
                "either name 1 to {MAX_BACKENDS} backends, or choose all"
            )));
        }
        let mut names = Vec::new();
        for name in &selection.backends {
            let (_, row) = backend_named(&self.metadata.local(), name)?;
            listed(old, &row.name)?;
            if row.state != BackendState::Active {
                return Err(Error::Refused(format!(
                    "backend {name} is not active; see `holdfast admin backends list`"
                )));
            }
            if !names.contains(&row.name) {
                names.push(row.name);
            }
        }
        Ok(names)
    }

    /// Refuses backends whose quotas cannot hold what would move to them.
    async fn check_quotas(
        &self,
        new: &ClusterSettings,
        names: &[BackendName],
        factor: u32,
    ) -> Result<(), Error> {
        let quotas = new.quotas();
        if !names.iter().any(|name| quotas.contains_key(name)) {
            return Ok(());
        }
        let policy = self.policy_of(new);
        let backends = Arc::clone(&self.backends);
        let unlimited = self.query(move |view| {
            let simulation = Simulation::new(view, &backends, &policy)?;
            Ok(simulation.without_quotas().run_on_sample(MAX_BLOBS)?)
        });
        let unlimited = unlimited.await?.backends;
        let chosen: Vec<(&BackendPreview, u64)> = names
            .iter()
            .filter_map(|name| {
                let preview = unlimited.iter().find(|preview| preview.name == name.as_str())?;
                Some((preview, quotas.get(name).copied().unwrap_or(u64::MAX)))
            })
            .collect();
        let needed: u64 = chosen.iter().map(|(preview, _)| preview.bytes_after).sum();
        // Regardless of its quota, a backend holds at most one replica of each blob.
        let one_replica = needed.div_ceil(u64::from(factor.max(1)));
        let allowed: u64 = chosen
            .iter()
            .map(|(preview, quota)| {
                one_replica
                    .max(preview.bytes_after)
                    .min(*quota)
                    .max(preview.bytes_before)
            })
            .sum();
        if allowed >= needed {
            return Ok(());
        }
        Err(Error::Refused(format!(
            "nothing was changed, because the objects need {} with their replicas, but the quotas of these backends \
             allow {}; raise one with `holdfast admin backends set NAME --quota SIZE`, or name another backend",
            bytes(needed),
            bytes(allowed)
        )))
    }
}

/// Whether the factor is 1 only because the cluster has a single disk, and no placement builds on it.
pub(super) fn has_initial_factor(settings: &ClusterSettings) -> bool {
    let mut classes = settings.classes.defined.iter();
    let mut buckets = settings.bucket_policies.values();
    settings.replication.factor == 1
        && settings
            .backends
            .iter()
            .filter(|backend| is_disk(backend))
            .count()
            == 1
        && classes.all(|(name, class)| *name == StorageClass::Standard && class.factor.is_none())
        && buckets.all(|bucket| bucket.backends.is_none())
}

/// Without `names`, the class uses all backends.
fn with_standard(
    old: &ClusterSettings,
    names: &[BackendName],
    factor: Option<u32>,
    raises_factor: bool,
) -> Result<ClusterSettings, Error> {
    if !names.is_empty() {
        check_placements(old, names, factor)?;
    }
    let new = old.edited(|document| {
        let mut classes = document["storage_classes"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        let found = classes.iter().position(|class| class["name"] == "STANDARD");
        let mut standard = found.map_or_else(|| json!({"name": "STANDARD"}), |index| classes.remove(index));
        standard["backends"] = names.iter().map(BackendName::as_str).collect();
        if let Some(factor) = factor {
            standard["replication_factor"] = factor.into();
        }
        if let Json::Object(keys) = &mut standard
            && names.is_empty()
        {
            keys.remove("backends");
        }
        if standard != json!({"name": "STANDARD"}) {
            classes.insert(found.unwrap_or(0), standard);
        }
        // An empty list would differ from a file that omits the key.
        document["storage_classes"] = if classes.is_empty() {
            Json::Null
        } else {
            classes.into()
        };
        if raises_factor {
            document["replication"]["factor"] = 2.into();
        }
    });
    new.map_err(invalid)
}

/// The backends that `names` stands for, in the order of the settings.
fn used<'a>(settings: &'a ClusterSettings, names: &[BackendName]) -> Vec<&'a BackendName> {
    let all = settings.backends.iter().map(|backend| &backend.name);
    all.filter(|name| names.is_empty() || names.contains(name))
        .filter(|name| settings.offsite.as_ref() != Some(*name))
        .collect()
}

/// The first of those backends that lacks a price, which `cheapest` would count as 0.
fn unpriced<'a>(settings: &'a ClusterSettings, names: &[BackendName]) -> Option<&'a BackendName> {
    let lacks_price = |name: &&BackendName| !settings.unit_priced.contains(*name);
    used(settings, names).into_iter().find(lacks_price)
}

fn suits_cheapest(settings: &ClusterSettings, names: &[BackendName]) -> bool {
    settings.routing != RoutingStrategy::Cheapest
        && used(settings, names).len() > 1
        && unpriced(settings, names).is_none()
}

/// Under `cheapest`, a backend without prices would receive every object.
fn check_prices(settings: &ClusterSettings, names: &[BackendName]) -> Result<(), Error> {
    match unpriced(settings, names) {
        Some(name) if settings.routing == RoutingStrategy::Cheapest => Err(Error::Refused(format!(
            "the routing strategy `cheapest` needs two prices of every chosen backend, even if they are 0; set them with \
             `holdfast admin backends set {name} --price storage_gb=PRICE --price egress_gb=PRICE`, or use another \
             `routing_strategy`"
        ))),
        _ => Ok(()),
    }
}

fn with_cheapest(settings: &ClusterSettings) -> Result<ClusterSettings, Error> {
    let new =
        settings.edited(|document| document["routing_strategy"] = RoutingStrategy::Cheapest.name().into());
    new.map_err(invalid)
}

/// The parser refuses these too, but in terms of keys that the admin has not written.
fn check_placements(old: &ClusterSettings, names: &[BackendName], factor: Option<u32>) -> Result<(), Error> {
    let standard = old.classes.defined.get(&StorageClass::Standard);
    let factor = factor.or(standard.and_then(|class| class.factor));
    let factor = factor.unwrap_or(old.replication.factor);
    let count = names.len();
    if count < factor as usize && standard.is_none_or(|class| class.coding.is_none()) {
        return Err(Error::Refused(format!(
            "{factor} replicas need {factor} backends; name more, or pass --replication-factor {count}"
        )));
    }
    let mut buckets = old.bucket_policies.iter();
    match buckets.find(|(_, own)| !names.iter().any(|name| own.allows(name))) {
        Some((bucket, _)) => Err(Error::Refused(format!(
            "bucket {bucket} is limited to other backends; first change its `backends` with `holdfast admin cluster \
             settings edit`"
        ))),
        None => Ok(()),
    }
}

/// The classes that may use a disk outside `names`, and the buckets that write to such a class by default.
fn still_on_disks(settings: &ClusterSettings, names: &[BackendName]) -> Vec<String> {
    let mut found = Vec::new();
    if names.is_empty() {
        return found;
    }
    let disks = settings.backends.iter().filter(|backend| is_disk(backend));
    let disks = Vec::from_iter(disks.map(|disk| &disk.name).filter(|disk| !names.contains(disk)));
    for (class, definition) in &settings.classes.defined {
        if !disks.iter().any(|disk| definition.allows(disk)) {
            continue;
        }
        found.push(format!("class {class}"));
        if settings.classes.default == *class {
            found.push("every bucket without a class of its own".to_owned());
        }
        let buckets = settings.classes.bucket_defaults.iter();
        found.extend(
            buckets
                .filter(|(_, own)| *own == class)
                .map(|(bucket, _)| format!("bucket {bucket}")),
        );
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKENDS: &str = "
backends:
  - {name: disk, type: node, node: one, path: /srv/disk}
  - {name: east, path: /mnt/east, shared: true}
  - {name: west, path: /mnt/west, shared: true}
";

    fn settings(more: &str) -> ClusterSettings {
        ClusterSettings::read(&format!("{BACKENDS}{more}")).unwrap()
    }

    fn providers() -> [BackendName; 2] {
        ["east", "west"].map(|name| BackendName::new(name).unwrap())
    }

    #[test]
    fn all_undoes_a_selection_and_keeps_other_keys() {
        for more in ["", "storage_classes: [{name: STANDARD, replication_factor: 2}]"] {
            let old = settings(more);
            let new = with_standard(&old, &providers(), None, false).unwrap();
            let standard = &new.classes.defined[&StorageClass::Standard];
            assert_eq!(standard.backends, Some(providers().to_vec()));
            assert_eq!(
                with_standard(&new, &[], None, false).unwrap().document(),
                old.document()
            );
        }
    }

    #[test]
    fn only_an_initial_factor_is_raised() {
        assert!(has_initial_factor(&settings("")));
        for more in [
            "  - {name: second, type: node, node: two, path: /srv/disk}",
            "replication: {factor: 2}",
            "storage_classes: [{name: STANDARD, replication_factor: 1}]",
        ] {
            assert!(!has_initial_factor(&settings(more)), "{more}");
        }
    }

    #[test]
    fn classes_and_buckets_on_disks_are_named() {
        let old = settings(
            "storage_classes: [{name: GLACIER, backends: [disk]}, {name: STANDARD_IA, backends: [east]}]\n\
             buckets: [{name: cold, limits_only: true, storage_class: GLACIER}]",
        );
        let new = with_standard(&old, &providers(), None, false).unwrap();
        assert_eq!(
            still_on_disks(&new, &providers()),
            ["class GLACIER", "bucket cold"]
        );
    }

    #[test]
    fn impossible_placement_names_its_remedy() {
        for (more, expected) in [
            ("replication: {factor: 3}", "--replication-factor 2"),
            (
                "buckets: [{name: local, limits_only: true, backends: [disk]}]",
                "bucket local",
            ),
        ] {
            let error = with_standard(&settings(more), &providers(), None, false).unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}
