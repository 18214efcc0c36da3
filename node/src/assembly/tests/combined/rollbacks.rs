//! Whole clusters that start from a snapshot of their metadata, and copies that start beside their original.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use serde_json::json;

use super::accidents::heal;
use super::audit::files_under;
use super::cluster::THREE_NODES;
use super::history::History;
use super::model::digest;
use super::node::{Node, Waiting};
use super::timed::TIMED;
use super::world::{DAY, Moment, OWNER, SECRET, World};
use super::{clients, sim};

/// The bit of a seed that adds these actions.
pub(super) const ROLLBACKS: u64 = 1 << 46;

const HALTED: &str = "the metadata is older than the backends";
const IN_CONFLICT: &str = "the backends have changes that this metadata lacks";

/// What shows the later history on the backends.
#[derive(Clone, Copy, Debug)]
enum Trace {
    Marker,
    Backup,
    CleanStop,
}

/// Copies a folder as of one instant, although its database may be compacting.
pub(super) fn copy_folder(from: &Path, to: &Path) {
    let sizes = || {
        let size = |file: PathBuf| (file.metadata().ok().map(|found| found.len()), file);
        Vec::from_iter(files_under(from).into_iter().map(size))
    };
    loop {
        let before = sizes();
        let copied = copy_files(from, to);
        if sizes() == before {
            return copied.unwrap();
        }
        fs::remove_dir_all(to).unwrap();
    }
}

fn copy_files(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir(to)?;
    fs::set_permissions(to, from.metadata()?.permissions())?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        let copy = to.join(entry.file_name());
        if metadata.is_dir() {
            copy_files(&entry.path(), &copy)?;
        } else if metadata.is_file() {
            fs::copy(entry.path(), &copy)?;
            fs::File::open(copy)?.set_modified(metadata.modified()?)?;
        }
    }
    Ok(())
}

pub(super) fn take_snapshot(volume: &Path) {
    copy_folder(volume, &volume.with_extension("snapshot"));
}

pub(super) fn put_back(volume: &Path) {
    fs::remove_dir_all(volume).unwrap();
    fs::rename(volume.with_extension("snapshot"), volume).unwrap();
}

pub(super) fn await_problem(data: &Path, text: &str) {
    let line = format!("holdfast admin --json --data-dir {} status", data.display());
    let status = || crate::cli::captured::run_with_code(&line);
    let code = sim::wait(Duration::from_secs(30), Duration::from_millis(200), || {
        status()
            .ok()
            .filter(|(_, output)| output.contains("metadata-conflict"))
            .and_then(|(code, output)| output.contains(text).then_some(code))
    });
    assert!(
        code.is_some_and(|code| code != ExitCode::SUCCESS),
        "{:?}",
        status()
    );
}

impl World {
    fn backend_files(&self) -> BTreeMap<PathBuf, String> {
        let backends = self.config["backends"].as_array().unwrap();
        let folders = backends
            .iter()
            .map(|backend| self.path(backend["name"].as_str().unwrap()));
        let files = folders.flat_map(|folder| files_under(&folder));
        files
            .map(|file| (file.clone(), digest(&fs::read(file).unwrap())))
            .collect()
    }

    pub(super) fn data_folders(&self) -> Vec<PathBuf> {
        Vec::from_iter((0..self.addresses.len().max(1)).map(|index| self.own_path("data", index)))
    }

    fn put_one(&mut self) -> Option<()> {
        clients::put(self)?;
        self.end_action();
        Some(())
    }

    /// Starts nodes that must halt, and must leave the backends as they are.
    pub(super) fn expect_halt(&self, files: &[PathBuf], folders: &[PathBuf]) {
        let before = self.backend_files();
        let start =
            |(file, data): (&PathBuf, &PathBuf)| Waiting::start(file, &self.clock, &data.join("admin.sock"));
        let nodes: Vec<_> = files.iter().zip(folders).map(start).collect();
        for data in folders {
            await_problem(data, HALTED);
        }
        drop(nodes);
        assert_eq!(self.backend_files(), before);
    }

    /// Returns the state of the snapshot. It has an open epoch, in which the later PUTs are written.
    fn roll_back_cluster(&mut self, traces: &[Trace]) -> Option<Moment> {
        heal(self);
        self.settle();
        self.put_one()?;
        self.node().back_up();
        let snapshot = self.moment();
        for data in self.data_folders() {
            take_snapshot(&data);
        }
        self.advance(Duration::from_secs(1));
        for _ in 0..self.rng.u8(1..5) {
            self.put_one().unwrap();
        }
        let trace = *self.rng.choice(traces).unwrap();
        self.note(&format!("{trace:?}"));
        let mut node = self.node.take().unwrap();
        match trace {
            Trace::Marker => node.flush_markers(),
            Trace::Backup => node.back_up(),
            Trace::CleanStop => {}
        }
        if !matches!(trace, Trace::CleanStop) {
            (0..self.data_folders().len()).for_each(|index| node.kill(index));
        }
        drop(node);
        for data in self.data_folders() {
            put_back(&data);
        }
        for _ in 0..self.rng.u8(1..3) {
            self.expect_halt(&self.write_configs(), &self.data_folders());
        }
        Some(snapshot)
    }

    /// Copies the metadata of a single node. Returns the copy's configuration file and data directory.
    fn copy_node(&mut self) -> Option<(PathBuf, PathBuf)> {
        (!self.is_cluster() && self.standby.is_none()).then_some(())?;
        heal(self);
        self.put_one()?;
        self.settle();
        let name = self.new_name("copy");
        let data = self.path(&name);
        copy_folder(&self.path("data"), &data);
        let mut config = self.config.clone();
        config["data_dir"] = json!(data);
        let file = data.with_extension("yaml");
        fs::write(&file, config.to_string()).unwrap();
        Some((file, data))
    }

    fn recover_despite_loss(&mut self) {
        let refusal = self.offline("recover --yes").unwrap_err();
        assert!(refusal.contains("--accept-loss"), "{refusal}");
        self.offline("recover --yes --accept-loss").unwrap();
    }
}

pub(super) fn roll_back_and_rebuild(world: &mut World) -> Option<()> {
    let snapshot =
        world.roll_back_cluster(&[Trace::Marker, Trace::Marker, Trace::Backup, Trace::CleanStop])?;
    rebuild_later_puts(world, &snapshot, "");
    Some(())
}

/// The old metadata is then the only base of the rebuild, also when that is repeated.
pub(super) fn roll_back_without_backups(world: &mut World) -> Option<()> {
    let snapshot = world.roll_back_cluster(&[Trace::Marker])?;
    world.offline("rebuild --no-backup --unencrypted adopt").unwrap();
    rebuild_later_puts(world, &snapshot, "--no-backup");
    Some(())
}

fn rebuild_later_puts(world: &mut World, snapshot: &Moment, arguments: &str) {
    world.run_rebuild(arguments);
    let seen = world.observe();
    world.expect_puts_after(snapshot.time, &seen);
    assert_eq!(seen.users, snapshot.state.users);
    world.accept_observed();
}

pub(super) fn roll_back_and_restore(world: &mut World) -> Option<()> {
    world.roll_back_cluster(&[Trace::Backup, Trace::CleanStop])?;
    let report = world.run_restore("");
    world.expect_restored(world.model.clone(), &report, true);
    Some(())
}

pub(super) fn roll_back_and_recover(world: &mut World) -> Option<()> {
    let snapshot = world.roll_back_cluster(&[Trace::Marker, Trace::Backup, Trace::CleanStop])?;
    world.recover_despite_loss();
    world.expect_restored(snapshot.state, "", true);
    Some(())
}

/// The original must not even notice it.
pub(super) fn start_old_copy(world: &mut World) -> Option<()> {
    let (file, data) = world.copy_node()?;
    world.put_one().unwrap();
    world.node().flush_markers();
    world.expect_halt(&[file], &[data]);
    world.settle();
    Some(())
}

/// It looks like a move, until the original reads the marker. From then on, both serve and neither deletes.
pub(super) fn start_current_copy(world: &mut World) -> Option<()> {
    let (file, data) = world.copy_node()?;
    let copy = Node::start(&[file], &world.clock);
    copy.flush_markers();
    // The original notices the copy as it stops.
    world.start();
    await_problem(&world.path("data"), IN_CONFLICT);

    let before = world.backend_files();
    for (name, _) in world.model.versions() {
        let line = format!("DELETE /{}/{}?versionId={}", name.bucket, name.key, name.id);
        copy.send((OWNER, SECRET), &line, &[], b"");
    }
    for _ in 0..3 {
        world.advance(DAY);
        for node in [&copy, world.node()] {
            // The first attempt fails, and finds the conflict.
            let _ = node.try_back_up();
            for job in ["history", "release", "collect", "sweep", "keyring"] {
                node.run_job(job);
            }
        }
    }
    copy.flush_markers();
    await_problem(&data, IN_CONFLICT);
    drop(copy);
    assert_eq!(world.backend_files(), before);
    world.check();

    world.node = None;
    world.recover_despite_loss();
    world.expect_restored(world.model.clone(), "", true);
    Some(())
}

#[test]
fn a_rebuild_recovers_the_puts_after_a_snapshot() {
    History::parse(
        ROLLBACKS + 1,
        "change_user roll_back_without_backups roll_back_and_rebuild",
    )
    .simulate();
}

#[test]
fn a_rollback_can_be_undone_or_accepted() {
    History::parse(
        ROLLBACKS + 2,
        "roll_back_and_restore roll_back_and_restore roll_back_and_recover",
    )
    .simulate();
}

#[test]
fn copies_leave_the_original_its_data() {
    History::parse(ROLLBACKS + 1, "start_old_copy start_current_copy put").simulate();
}

#[test]
fn a_backend_that_was_added_after_the_snapshot_is_evidence() {
    let mut world = World::new(1);
    world.node = None;
    let volumes = ["data", "disk1", "disk2"].map(|name| world.path(name));
    volumes.iter().for_each(|volume| take_snapshot(volume));
    super::operators::add_backend(&mut world);
    world.node = None;
    volumes.iter().for_each(|volume| put_back(volume));
    world.expect_halt(&world.write_configs(), &world.data_folders());
    world.run_rebuild("");
    world.check();
}

#[test]
fn a_rollback_that_is_noticed_late_can_be_rebuilt() {
    let mut world = World::new(1);
    world.put_one().unwrap();
    let snapshot = world.moment();
    let volumes = ["data", "disk2"].map(|name| world.path(name));
    volumes.iter().for_each(|volume| take_snapshot(volume));
    world.advance(Duration::from_secs(1));
    world.put_one().unwrap();
    world.node = None;
    volumes.iter().for_each(|volume| put_back(volume));

    // The first disk has the objects, and the only evidence.
    fs::rename(world.path("disk1"), world.path("away")).unwrap();
    world.start();
    fs::rename(world.path("away"), world.path("disk1")).unwrap();
    world.node().await_backends(&["disk1"]);
    world.node().flush_markers();
    await_problem(&world.path("data"), IN_CONFLICT);
    world.node = None;
    rebuild_later_puts(&mut world, &snapshot, "");
}

#[test]
fn markers_follow_changes_and_then_rest() {
    sim::run(1, || {
        let world = World::new(TIMED + 1);
        let marker_after = |time| {
            world.advance(time);
            raft_machine::queries::job(&world.node().view(), "marker-1")
                .unwrap()
                .cursor
        };
        let interval = Duration::from_mins(11);
        let moment = Duration::from_secs(3);
        marker_after(interval);
        let idle = marker_after(interval);
        assert_eq!(marker_after(interval), idle);

        world.send("PUT /first", &[], b"").ok();
        let changed = marker_after(moment);
        assert_ne!(changed, idle);
        world.send("PUT /second", &[], b"").ok();
        assert_eq!(marker_after(moment), changed);
        assert_ne!(marker_after(interval), changed);
    });
}

#[test]
fn three_rolled_back_nodes_halt() {
    History::parse(ROLLBACKS + THREE_NODES + 3, "roll_back_and_rebuild").simulate();
}
