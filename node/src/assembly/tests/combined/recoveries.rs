//! Restores and rebuilds.

use std::fs;

use jiff::Timestamp;
use serde_json::json;

use super::accidents::heal;
use super::audit::check_invariants;
use super::classes::CLASS_HEADER;
use super::clients::complete;
use super::model::{NULL, Name, State, Version};
use super::node::elements;
use super::operators::wait_a_month;
use super::world::{DAY, Moment, OWNER, World};

impl World {
    pub(super) fn offline(&mut self, words: &str) -> Result<String, String> {
        self.note(words);
        let _disks = self.node.is_none().then(|| self.offer_other_disks());
        crate::cli::captured::run(&format!(
            "holdfast {words} --config {}",
            self.write_offline_config().display()
        ))
    }

    pub(super) fn lose_metadata(&mut self) {
        self.node = None;
        if self.is_cluster() {
            return fs::remove_dir_all(self.path("data")).unwrap();
        }
        fs::rename(self.path("data/cluster.secret"), self.path("secret")).unwrap();
        fs::remove_dir_all(self.path("data")).unwrap();
        fs::rename(
            self.path("secret"),
            self.new_folder("data").join("cluster.secret"),
        )
        .unwrap();
    }

    fn fetch_old_keys(&mut self) {
        self.config["encryption"]["previous_keys"] = json!(self.old_master_keys);
    }

    /// Picks an earlier state, and tells whether status promises that it can be restored.
    fn any_moment(&mut self) -> Option<(Moment, bool)> {
        let moment = self.recent_moment()?;
        self.look_up(moment)
    }

    pub(super) fn recent_moment(&mut self) -> Option<Moment> {
        let recent = self.moments.len().saturating_sub(12);
        self.rng.choice(&self.moments[recent..]).cloned()
    }

    fn look_up(&mut self, moment: Moment) -> Option<(Moment, bool)> {
        heal(self);
        self.settle();
        let since = self.admin("status")["health"]["restorable"]["since_ms"]
            .as_u64()
            .unwrap();
        let is_promised = moment.time >= since;
        let is_in_window = self.config["backup"]["restore_window"] == "24h"
            && self.now() - moment.time < DAY.as_millis() as u64;
        assert!(
            is_promised || !is_in_window || moment.time <= self.span_cut,
            "the span begins only at {since}"
        );
        if !is_promised {
            self.fetch_old_keys();
            // The backups of that time may have expired, or have been lost with a backend.
            if let Err(error) = self.offline(&format!("restore --dry-run --accept-loss {}", until(&moment))) {
                assert!(
                    error.contains("that old") || error.contains("--accept-stale"),
                    "{error}"
                );
                return None;
            }
        }
        Some((moment, is_promised))
    }

    /// Restores an earlier state from the automatic backups.
    pub(super) fn go_back_to(&mut self, moment: Moment) -> Option<()> {
        let (moment, is_promised) = self.look_up(moment)?;
        self.lose_metadata();
        let report = self.run_restore(&until(&moment));
        self.expect_restored(self.without_revoked(moment.state), &report, is_promised);
        Some(())
    }

    /// A user that was disabled after an earlier state stays disabled, and bucket policies stay as they are.
    fn without_revoked(&self, mut earlier: State) -> State {
        earlier
            .users
            .retain(|user, _| self.model.users.contains_key(user));
        for (name, bucket) in &mut earlier.buckets {
            if let Some(now) = self.model.buckets.get(name) {
                bucket.documents.remove("policy");
                bucket.documents.extend(
                    now.documents
                        .get("policy")
                        .map(|policy| ("policy", policy.clone())),
                );
            }
        }
        earlier
    }

    /// Restores, if need be despite a loss. Returns the report that came before any change.
    pub(super) fn run_restore(&mut self, arguments: &str) -> String {
        match self.offline(&format!("restore {arguments}")) {
            Ok(report) => {
                assert_eq!(listed_losses(&report), []);
                report
            }
            Err(report) => {
                assert!(report.contains("--accept-loss"), "{report}");
                self.offline(&format!("restore {arguments} --accept-loss"))
                    .unwrap();
                report
            }
        }
    }

    /// Expects `state`, less exactly the losses in the report.
    pub(super) fn expect_restored(&mut self, mut state: State, report: &str, is_promised: bool) {
        for name in listed_losses(report) {
            let was_lost = [&state, &self.model]
                .iter()
                .any(|state| state.get(&name).is_some_and(Version::is_lost));
            assert!(was_lost || !is_promised, "{report}");
            state.lose(&name);
        }
        self.begin_incarnation();
        self.settle();
        let state = self.with_snapshot_losses(state, |lost, _| {
            let is_listed = report.contains(&format!("{} {:?} version", lost.bucket, lost.key));
            is_listed && (!is_promised || self.model.lost_in_snapshots().contains(lost))
        });
        self.model = self.with_inferred_classes(state);
    }

    pub(super) fn begin_incarnation(&mut self) {
        self.start();
        check_invariants(self);
        if raft_machine::queries::rebuild_pending(&self.node().view()).unwrap() {
            self.admin("rebuild accept --yes");
        }
        self.expect_jobs_to_destroy_nothing();
        if self.node().has_other_settings() {
            // Those of the backup apply until the operator replaces them.
            self.admin_beside(
                "report",
                &format!("settings apply {}", self.path("config").display()),
            )
            .unwrap();
            self.start();
        }
        self.resume_jobs();
        self.moments.clear();
        self.backup_file = None;
    }

    pub(super) fn run_rebuild(&mut self, arguments: &str) {
        let owners: String = self
            .bucket_names
            .iter()
            .map(|name| format!(" --owner {name}={OWNER}"))
            .collect();
        let mut line = format!("rebuild {arguments} --unencrypted adopt --drop-surplus{owners}");
        while let Err(error) = self.offline(&line) {
            // The backup knows a backend that was removed since.
            let flag = error
                .split('`')
                .find(|quoted| quoted.starts_with("--without") && !line.contains(quoted));
            line = format!("{line} {}", flag.expect(&error));
        }
        self.begin_incarnation();
    }

    /// Goes on with what a rebuild has found, which may include deleted objects, but no wrong bytes.
    pub(super) fn accept_observed(&mut self) {
        self.model = self.observe();
        for (name, version) in self.model.versions() {
            assert!(
                version
                    .body()
                    .is_none_or(|body| self.bodies[&name.key].contains(body)),
                "{name:?} has wrong bytes"
            );
        }
        self.settle();
    }

    /// Footers must bring back each PUT after `time`, with its attributes and in order.
    pub(super) fn expect_puts_after(&self, time: u64, seen: &State) {
        let mut previous: Option<(Name, usize)> = None;
        for (name, version) in self.model.versions() {
            let is_source = |(at, put, object): &&(u64, Name, super::model::Object)| {
                *at > time && *put == name && object.body.as_ref() == version.body()
            };
            let Some((_, _, written)) = self.puts.iter().find(is_source) else {
                continue;
            };
            let newer =
                previous.filter(|(other, _)| (&other.bucket, &other.key) == (&name.bucket, &name.key));
            let from = newer.map_or(0, |(_, position)| position + 1);
            let is_it = |found: &Version| {
                let is_inferred = self.may_infer_class(found);
                found.object.as_ref().is_some_and(|found| {
                    // A rewrite records the attributes of its own time.
                    let has_tag = found.tag == written.tag
                        || (found.tag.is_some() && version.object.as_ref() != Some(written));
                    found.body == written.body
                        && has_tag
                        && written
                            .headers
                            .iter()
                            .filter(|(name, _)| !is_inferred || name.as_str() != CLASS_HEADER)
                            .all(|(name, value)| found.headers.get(name) == Some(value))
                })
            };
            let position = seen.siblings(&name)[from..].iter().position(is_it);
            let position = position.unwrap_or_else(|| {
                panic!(
                    "{name:?} {written:?} is not after #{from} of {:?}",
                    seen.siblings(&name)
                )
            });
            previous = Some((name, from + position));
        }
        for (name, version) in seen.versions() {
            assert!(
                !version.is_locked() || seen.buckets[&name.bucket].has_lock(),
                "{name:?}"
            );
        }
    }

    /// Completes the uploads that a rebuild has reopened.
    fn complete_uploads(&mut self) {
        for bucket in elements(self.get("/").text(), "Name") {
            for upload in elements(self.get(&format!("/{bucket}?uploads")).ok().text(), "Upload") {
                let target = format!(
                    "/{bucket}/{}?uploadId={}",
                    elements(&upload, "Key").concat(),
                    elements(&upload, "UploadId").concat()
                );
                let parts = elements(self.get(&target).ok().text(), "Part");
                if let Some(part) = parts.iter().find(|part| elements(part, "PartNumber") == ["2"]) {
                    complete(self, &target, &elements(part, "ETag").concat());
                }
            }
        }
    }
}

/// The live versions that a report lists as lost.
pub(super) fn listed_losses(report: &str) -> Vec<Name> {
    let loss = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["lost", _, _, "version", _, "in", "snapshot", ..] => None,
        ["lost", bucket, key, "version", id, ..] => Some(Name {
            bucket: bucket.to_owned(),
            key: key.trim_matches('"').to_owned(),
            id: id.trim_end_matches(':').to_owned(),
        }),
        _ => None,
    };
    // Those that only the replaced metadata has are not part of the expected state.
    report
        .lines()
        .filter(|line| !line.ends_with("not in the backup"))
        .filter_map(loss)
        .collect()
}

fn field<'a>(report: &'a str, label: &str) -> &'a str {
    report
        .lines()
        .find_map(|line| line.strip_prefix(label))
        .expect(report)
        .trim()
}

pub(super) fn until(moment: &Moment) -> String {
    format!(
        "--until {}",
        Timestamp::from_millisecond(moment.time as i64).unwrap()
    )
}

/// A clean stop loses nothing.
pub(super) fn restore(world: &mut World) -> Option<()> {
    heal(world);
    world.lose_metadata();
    let report = world.run_restore("");
    world.expect_restored(world.model.clone(), &report, true);
    Some(())
}

/// A crash loses what came after the backup, but nothing that the backup needs.
pub(super) fn restore_after_crash(world: &mut World) -> Option<()> {
    heal(world);
    world.node.take()?.crash();
    world.lose_metadata();
    let report = world.run_restore("");
    let time = field(&report, "backup of")
        .parse::<Timestamp>()
        .unwrap()
        .as_millisecond() as u64;
    world.moments.push(world.moment());
    let reached = world
        .moments
        .iter()
        .find(|moment| moment.time >= time.max(world.backed_up))
        .unwrap();
    world.expect_restored(reached.state.clone(), &report, true);
    Some(())
}

pub(super) fn restore_earlier(world: &mut World) -> Option<()> {
    let moment = world.recent_moment()?;
    world.go_back_to(moment)
}

/// Continues with one node's metadata, as after the loss of the others.
pub(super) fn recover(world: &mut World) -> Option<()> {
    heal(world);
    check_invariants(world);
    world.node = None;
    world.offline("recover --yes").unwrap();
    world.expect_restored(world.model.clone(), "", true);
    Some(())
}

pub(super) fn restore_file(world: &mut World) -> Option<()> {
    let moment = world.backup_file.clone()?;
    heal(world);
    world.fetch_old_keys();
    world.lose_metadata();
    let report = world.run_restore(&world.path("backup").to_string_lossy());
    let is_held = world.now() - moment.time < 2 * DAY.as_millis() as u64;
    world.expect_restored(world.without_revoked(moment.state), &report, is_held);
    Some(())
}

/// Restores over the existing metadata, runs the node, and goes back.
pub(super) fn undo_restore(world: &mut World) -> Option<()> {
    let (moment, _) = world.any_moment()?;
    world.node = None;
    let report = world
        .offline(&format!("restore {} --accept-loss", until(&moment)))
        .unwrap();
    world.start();
    world.expect_jobs_to_destroy_nothing();
    world.node = None;
    let report = world.run_restore(field(&report, "old metadata"));
    world.expect_restored(world.model.clone(), &report, true);
    Some(())
}

pub(super) fn drill(world: &mut World) -> Option<()> {
    heal(world);
    world.settle();
    let outcome = world.offline("restore --dry-run");
    let (Ok(report) | Err(report)) = &outcome;
    let lost: Vec<_> = world
        .model
        .versions()
        .into_iter()
        .filter(|(_, version)| version.is_lost())
        .collect();
    assert_eq!(listed_losses(report).len(), lost.len(), "{report}");
    assert_eq!(outcome.is_err(), report.contains("\nlost "), "{report}");
    Some(())
}

/// After a clean stop the backup is current, so nothing may change.
pub(super) fn rebuild(world: &mut World) -> Option<()> {
    heal(world);
    world.lose_metadata();
    world.run_rebuild("");
    world.settle();
    Some(())
}

pub(super) fn rebuild_from_file(world: &mut World) -> Option<()> {
    let Moment { time, state } = world.backup_file.clone()?;
    heal(world);
    world.fetch_old_keys();
    world.lose_metadata();
    world.run_rebuild(&format!("--backup {}", world.path("backup").display()));
    let seen = world.observe();
    let state = world.with_inferred_classes(world.without_revoked(state));
    world.expect_puts_after(time, &seen);
    world.expect_snapshots_of(&state, &seen);
    assert_eq!(seen.users, state.users);
    for (name, bucket) in &state.buckets {
        for (kind, document) in &bucket.documents {
            assert_eq!(
                seen.buckets[name].documents.get(kind),
                Some(document),
                "{kind} of {name}"
            );
        }
    }
    for (name, version) in state.versions() {
        let is_untouched = world.model.get(&name) == Some(&version)
            && (name.id != NULL || world.puts.iter().all(|(at, put, _)| *at <= time || *put != name));
        if is_untouched && version.object.is_some() {
            assert_eq!(seen.get(&name), Some(&version), "{name:?}");
        }
    }
    world.accept_observed();
    Some(())
}

pub(super) fn rebuild_without_backup(world: &mut World) -> Option<()> {
    heal(world);
    if world.admin("quarantine") != json!([]) {
        // The writes that a restore has left out would come back.
        world.end_quarantines();
        wait_a_month(world);
    }
    world.lose_metadata();
    world.run_rebuild("--no-backup");
    world.expect_puts_after(0, &world.observe());
    world.complete_uploads();
    world.accept_observed();
    Some(())
}

/// `rebuild --until` brings back what was deleted, and keeps everything else.
pub(super) fn undelete(world: &mut World) -> Option<()> {
    let (mut moment, is_promised) = world.any_moment()?;
    world.node = None;
    if world.rng.bool() {
        world.lose_metadata();
    }
    world.run_rebuild(&until(&moment));
    moment.state = world.with_inferred_classes(moment.state);
    let seen = world.observe();
    world.expect_snapshots_of(&moment.state, &seen);
    for (name, bucket) in &world.model.buckets {
        assert_eq!(seen.buckets[name].documents, bucket.documents, "{name}");
        assert_eq!(seen.buckets[name].versioning, bucket.versioning, "{name}");
    }
    assert!(seen.users.keys().eq(world.model.users.keys()));
    for (name, version) in world
        .model
        .versions()
        .iter()
        .filter(|(_, version)| version.body().is_some())
    {
        assert_eq!(seen.get(name), Some(version), "{name:?}");
    }
    for (name, version) in moment
        .state
        .versions()
        .iter()
        .filter(|(_, version)| version.body().is_some())
    {
        let later = |version: &Version| world.bodies[&name.key].len() > 1 && version.id == NULL;
        if is_promised && world.model.get(name).is_none() && !seen.get(name).is_some_and(later) {
            assert_eq!(seen.get(name), Some(version), "{name:?}");
        }
        if world.model.siblings(name) == moment.state.siblings(name) {
            let current = seen.siblings(name)[0].body();
            let is_older = world
                .model
                .siblings(name)
                .iter()
                .position(|version| version.body() == current)
                .is_some_and(|age| age > 0);
            assert!(!is_older, "an old version of {name:?} is current");
        }
    }
    world.accept_observed();
    Some(())
}
