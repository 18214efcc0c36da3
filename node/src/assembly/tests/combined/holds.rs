//! Recovered states whose jobs would destroy something, and the check that they do not.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_machine::invariants::World as Rows;
use raft_machine::queries;
use raft_types::BlobId;
use raft_types::records::TransferPhase;
use serde_json::json;

use super::accidents::heal;
use super::audit::files_under;
use super::live_transfers::{INTERVAL, finished};
use super::model::{NULL, Name, Object, digest};
use super::node::elements;
use super::transfers::check_export;
use super::world::World;
use super::{clients, operators};

/// Long enough for every schedule and for the timeout of uploads.
const HELD_FOR: Duration = Duration::from_mins(61);

impl World {
    /// Runs all jobs on a state that was just recovered.
    pub(super) fn expect_jobs_to_destroy_nothing(&mut self) {
        let facts = self.protected_facts();
        let redundancy = self.redundancy();
        self.advance(HELD_FOR);
        self.settle();
        let changed = &facts ^ &self.protected_facts();
        assert!(changed.is_empty(), "jobs have changed {changed:#?}");
        let after = self.redundancy();
        for (blob, before) in redundancy {
            assert!(
                after.get(&blob).is_none_or(|after| *after >= before),
                "{blob} has lost redundancy"
            );
        }
    }

    /// What clients see, the open uploads, and the files of the remote.
    fn protected_facts(&self) -> BTreeSet<String> {
        let mut facts = self.observe().facts();
        for bucket in elements(self.get("/").text(), "Name") {
            facts.extend(elements(
                self.get(&format!("/{bucket}?uploads")).ok().text(),
                "UploadId",
            ));
        }
        for file in files_under(&self.path("remote")) {
            facts.insert(format!(
                "{} {}",
                file.display(),
                digest(&std::fs::read(&file).unwrap())
            ));
        }
        facts
    }

    fn redundancy(&self) -> BTreeMap<BlobId, usize> {
        let blobs = Rows::read(&self.node().view()).unwrap().blobs.into_iter();
        blobs
            .filter(|(_, row)| row.is_live())
            .map(|(key, row)| (key.blob, row.redundancy()))
            .collect()
    }

    /// Removes the rules and exports that the recovery has brought back, and ends the hold.
    pub(super) fn resume_jobs(&mut self) {
        let view = self.node().view();
        for (id, bucket) in queries::buckets_after(&view, None, usize::MAX).unwrap() {
            let name = &bucket.name;
            // A rule that the settings declare stays.
            self.send(&format!("DELETE /{name}?lifecycle"), &[], b"");
            for (transfer, row) in queries::transfers_of(&view, id, &bucket).unwrap() {
                let may_run = row.spec.follow_ms > 0 || row.progress.phase != TransferPhase::Done;
                if row.spec.is_export && may_run && !row.is_cancelled {
                    self.admin(&format!("transfers cancel {name} {transfer} --yes"));
                }
            }
        }
        self.admin("jobs held --resume --yes");
        assert_eq!(self.admin("jobs held")["jobs"], json!([]));
    }

    pub(super) fn write_key(&mut self, bucket: &str, key: &str) -> Option<()> {
        let body = self.new_body();
        let response = self.change(&format!("PUT /{bucket}/{key}"), &[], &body)?;
        let id = response.header("x-amz-version-id").unwrap_or(NULL).to_owned();
        let name = Name {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            id,
        };
        self.model.add(
            &name,
            Some(Object {
                body: Some(digest(&body)),
                ..Object::default()
            }),
        );
        Some(())
    }
}

/// Runs an action, and restores the moment that it has recorded before its last step.
fn undo(world: &mut World, action: fn(&mut World) -> Option<()>) -> Option<()> {
    action(world)?;
    let moment = world.moments.last()?.clone();
    world.end_action();
    world.go_back_to(moment)
}

pub(super) fn undo_expiry(world: &mut World) -> Option<()> {
    undo(world, operators::expire)
}

pub(super) fn undo_completion(world: &mut World) -> Option<()> {
    world.config["cleanup_queue"] = json!({"multipart_stale_timeout": "1h"});
    world.reload();
    undo(world, clients::upload_in_parts)
}

pub(super) fn undo_factor(world: &mut World) -> Option<()> {
    world.end_action();
    undo(world, operators::change_factor)
}

pub(super) fn undo_export(world: &mut World) -> Option<()> {
    undo(world, export_overwrite)
}

/// An export follows an overwrite, so the remote is newer than every earlier state.
pub(super) fn export_overwrite(world: &mut World) -> Option<()> {
    heal(world);
    let bucket = world.any_bucket()?;
    let folder = world.new_name("export");
    world.write_key(&bucket, &folder)?;
    world.admin(&format!(
        "export {bucket} --to remote --prefix {folder}/ --follow --detach"
    ));
    let transfer = finished(world, &folder);
    world.end_action();

    world.write_key(&bucket, &folder)?;
    world.advance(INTERVAL);
    world.admin(&format!("transfers cutover {bucket} {} --detach", transfer["id"]));
    finished(world, &folder);
    check_export(world, &bucket, &folder);
    Some(())
}
