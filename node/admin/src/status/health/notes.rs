//! Findings that an operator should know of, but that leave the cluster healthy.

use std::collections::BTreeMap;

use api_admin::proto::Health;
use node_common::findings::{Code, Finding, Protection, sentences};
use node_storage::jobs::scrubs_in_full;
use node_storage::node_report::About;
use raft_machine::{Fault, queries};
use raft_types::records::{BackendState, StorageClass, Suite};

use super::Findings;
use super::writes::WriteScope;

/// `serve DIR` has no file in which to set node keys.
const STANDALONE_ADVICE: &str = "; `serve DIR` takes its master key from HOLDFAST_MASTER_KEY_FILE, see \
    docs/guides/production.md#protect-a-serve-dir-folder";

/// The blobs that are checked for plaintext. Blob ids are random, so the first ones are a uniform sample. It is small,
/// because the leader assesses the cluster all the time.
const SAMPLED_BLOBS: usize = 16;

impl Findings<'_> {
    /// Runs last, because most notes follow from the figures of the other checks.
    pub(super) fn notes(&mut self) {
        let protection = self.protection();
        if let Some(mut note) = protection.note() {
            if self.service.config.lock().cluster.file.is_standalone {
                note.what.push_str(STANDALONE_ADVICE);
            }
            self.list.push(note);
        }
        self.list.extend(of_figures(&self.health));
        self.advise_on_single_replica();
        if protection.scrubs {
            self.scrubbed_providers();
        }
        self.unfinalized_upgrade();
        let facts = self.facts;
        let reports = facts
            .nodes
            .iter()
            .filter_map(|(id, node)| Some((node.name.as_str(), facts.about(*id)?)));
        self.list.extend(differing_logins(reports));
    }

    /// Replaces the general advice where new objects already have a second backend.
    fn advise_on_single_replica(&mut self) {
        let policy = self.service.backends.policy();
        let allowed = WriteScope::of(&policy, None).backends;
        let rows = self.facts.backends.iter();
        let active = rows.filter(|(_, row)| row.state == BackendState::Active && allowed.contains(&row.name));
        if active.count() > 1
            && let Some(note) = self.list.iter_mut().find(|note| note.code == Code::SingleReplica)
        {
            let standard = policy.classes.defined.get(&StorageClass::Standard);
            let key = match standard.and_then(|class| class.factor) {
                Some(_) => "the replication_factor of storage class STANDARD",
                None => "replication.factor",
            };
            note.what = format!("each object has one replica; set {key} to 2");
        }
    }

    pub(crate) fn protection(&self) -> Protection {
        let policy = self.service.backends.policy();
        let backup = self.service.backup_config();
        Protection {
            encrypts: self.service.keys.encrypts_all(),
            history_window: policy.history_window,
            scrubs: policy.maintenance.scrub.interval.is_some(),
            restore_window: backup.enabled.then_some(backup.restore_window),
        }
    }

    pub(super) fn unencrypted_objects(&mut self) -> Result<(), Fault> {
        if self.service.keys.encrypts_all() {
            let sample = queries::blobs_after(self.view, None, SAMPLED_BLOBS)?;
            let live = sample.iter().filter(|(_, blob)| blob.is_live());
            let mut contents = live.filter_map(|(_, blob)| blob.content.as_ref());
            self.has_plaintext = contents.any(|content| content.frame.suite == Suite::Clear);
        }
        Ok(())
    }

    fn scrubbed_providers(&mut self) {
        let policy = self.service.backends.policy();
        let mode = policy.maintenance.scrub.mode;
        for (id, row) in &self.facts.backends {
            let name = &row.name;
            if policy.billed_egress.contains(name)
                && row.state == BackendState::Active
                && scrubs_in_full(&self.service.backends, mode, *id)
            {
                let what = format!(
                    "each scrub cycle downloads every replica from backend {name}; if the provider bills for that, \
                     set integrity.scrubber_mode to sample"
                );
                self.add_about(Code::ProviderScrubbedInFull, name.as_str(), what);
            }
        }
    }

    fn unfinalized_upgrade(&mut self) {
        let facts = self.facts;
        let active = facts.identity.feature_level.0;
        let reports = facts.nodes.iter().filter_map(|(id, _)| facts.about(*id));
        let newest = reports.map(|about| about.newest_level).max().unwrap_or(active);
        if newest > active {
            let what = format!(
                "the upgrade from feature level {active} to {newest} is not finalized; once every node runs the new \
                 release, run `holdfast admin cluster upgrade finalize`, which rules out a downgrade"
            );
            self.add(Code::UpgradeUnfinalized, what);
        }
    }
}

/// Groups the nodes by each login's fingerprint. A node without that login accepts no old secret, so it does not count.
fn differing_logins<'a>(reports: impl Iterator<Item = (&'a str, &'a About)>) -> Vec<Finding> {
    let mut logins: BTreeMap<&String, BTreeMap<&String, Vec<&str>>> = BTreeMap::new();
    for (node, about) in reports {
        for (key, fingerprint) in &about.logins {
            logins
                .entry(key)
                .or_default()
                .entry(fingerprint)
                .or_default()
                .push(node);
        }
    }
    logins.retain(|_, versions| versions.len() > 1);
    let notes = logins.into_iter().map(|(key, versions)| {
        let mut groups: Vec<_> = versions.values().map(|nodes| nodes.join(", ")).collect();
        groups.sort();
        let what = format!(
            "the admin login ({key}) on {}, so a replaced one may still work; put the same text in every node's file, \
             and reload",
            groups.join(" differs from that on ")
        );
        Finding::new(Code::LoginsDiffer, what).about(key)
    });
    notes.collect()
}

fn of_figures(health: &Health) -> Vec<Finding> {
    let mut notes = Vec::new();
    if health.has_single_replica() {
        notes.push(sentences::single_replica());
    }
    notes.extend(health.quorum_zone.as_deref().map(sentences::quorum_in_one_zone));
    if health.recovery_kit == "missing" {
        notes.push(sentences::kit_missing());
    }
    for forecast in &health.budget_forecasts {
        notes.push(sentences::budget_forecast(
            &forecast.backend,
            &forecast.budget,
            forecast.exhausted_ms,
            forecast.reset_ms,
        ));
    }
    for pending in &health.key_destructions {
        notes.push(sentences::key_destruction(&pending.key, pending.due_ms));
    }
    notes.extend(health.expiry_lag_ms.map(sentences::expiry_lag));
    if health.shortened_histories > 0 {
        notes.push(sentences::history_shortened(health.shortened_histories));
    }
    if let Some(span) = &health.restorable
        && let Some(reason) = &span.shortened_because
    {
        let what = format!("the restorable span is less than backup.restore_window, because {reason}");
        notes.push(Finding::new(Code::RestoreWindowShortened, what));
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_with_another_login_are_named() {
        let [old, new] = ["old", "new"].map(|fingerprint| About {
            logins: [("ui.admin_secret".to_owned(), fingerprint.to_owned())].into(),
            ..About::default()
        });
        let without = About::default();
        assert!(differing_logins([("a", &new), ("b", &new), ("c", &without)].into_iter()).is_empty());
        let note = differing_logins([("a", &new), ("b", &old), ("c", &old)].into_iter()).remove(0);
        assert!(
            note.what.contains("on a differs from that on b, c"),
            "{}",
            note.what
        );
        assert_eq!(note.code, Code::LoginsDiffer);
        assert!(!note.code.is_problem());
    }

    #[test]
    fn each_figure_gives_its_note() {
        type Cause = fn(&mut Health);
        let table: &[(Code, Cause)] = &[
            (Code::SingleReplica, |health| health.replication_factor = 1),
            (Code::QuorumInOneZone, |health| {
                health.quorum_zone = Some("a".into());
            }),
            (Code::KitMissing, |health| health.recovery_kit = "missing".into()),
            (Code::BudgetForecast, |health| {
                health.budget_forecasts.push(Default::default());
            }),
            (Code::KeyDestructionPending, |health| {
                health.key_destructions.push(Default::default());
            }),
            (Code::ExpiryClockLagging, |health| health.expiry_lag_ms = Some(1)),
            (Code::HistoryShortened, |health| health.shortened_histories = 1),
            (Code::RestoreWindowShortened, |health| {
                health.restorable.get_or_insert_default().shortened_because = Some("a".into());
            }),
        ];
        for (code, cause) in table {
            let mut health = Health {
                survivable_backend_failures: Some(0),
                ..Health::default()
            };
            assert!(of_figures(&health).is_empty());
            cause(&mut health);
            let codes: Vec<_> = of_figures(&health).iter().map(|note| note.code).collect();
            assert_eq!(codes, [*code]);
            assert!(!code.is_problem());
        }
    }
}
