//! Deletes bodies, temporary files and the directories of swept epochs.
//!
//! An acknowledged delete is durable. The cluster drops an attempt's row once its deletion is acknowledged, and the
//! sweep of its epoch may already be finished, so a file that reappeared after power loss would leak. Each directory
//! in a batch is therefore synced once before any delete in it is acknowledged. This includes absent keys, because
//! an earlier try may have removed the file and crashed before the sync.

use std::collections::BTreeMap;

use rustix::fd::OwnedFd;
use rustix::fs::{AtFlags, Dir, FileType};
use rustix::io::Errno;

use super::failure::Failure;
use super::pack;
use super::place::{TempName, is_tag};
use super::tree::{Tree, sync_folder};
use crate::error::ErrorKind;
use crate::listing::{Target, TargetKind};

/// The result for each target, in order.
pub(super) type Outcomes = Vec<Result<(), Failure>>;

/// The targets in one directory, as pairs of batch index and file name.
type InFolder = Vec<(usize, String)>;

/// Deletes a batch.
pub(super) fn delete(tree: &Tree, targets: &[Target]) -> Outcomes {
    let mut outcomes: Outcomes = Vec::with_capacity(targets.len());
    let mut folders: BTreeMap<String, InFolder> = BTreeMap::new();
    let mut packed = pack::delete(tree, targets);
    for (number, target) in targets.iter().enumerate() {
        if let Some(outcome) = packed.remove(&number) {
            outcomes.push(outcome);
            continue;
        }
        match file_of(target) {
            Ok((folder, name)) => {
                folders.entry(folder).or_default().push((number, name));
                outcomes.push(Ok(()));
            }
            Err(failure) => outcomes.push(Err(failure)),
        }
    }
    for (path, files) in folders {
        delete_in_folder(tree, &path, &files, &mut outcomes);
    }
    outcomes
}

/// The directory and file name of a target.
fn file_of(target: &Target) -> Result<(String, String), Failure> {
    let place = super::place_of(&target.key)?;
    let name = match &target.kind {
        TargetKind::Current => place.name().to_owned(),
        TargetKind::Version(_) => {
            return Err(Failure::of(ErrorKind::invalid(
                "filesystem backends do not support versions",
            )));
        }
        TargetKind::Incomplete(id) if is_tag(id.as_str()) => TempName {
            name: place.name(),
            tag: id.as_str(),
        }
        .file_name(),
        TargetKind::Incomplete(_) => {
            return Err(Failure::of(ErrorKind::invalid("invalid temporary file tag")));
        }
    };
    Ok((place.folder().to_owned(), name))
}

fn delete_in_folder(tree: &Tree, path: &str, files: &InFolder, outcomes: &mut Outcomes) {
    let synced = match tree.open_folder(path) {
        Ok(folder) => {
            for (number, name) in files {
                let outcome = delete_file(&folder, name);
                set(outcomes, *number, outcome);
            }
            sync_folder(&folder)
        }
        Err(Errno::NOENT | Errno::NOTDIR) => tree.sync_nearest(path),
        Err(errno) => Err(Failure::changing("open the directory")(errno)),
    };
    let Err(failure) = synced else { return };
    let errno = failure.errno().unwrap_or(Errno::IO);
    for (number, _) in files {
        set(
            outcomes,
            *number,
            Err(Failure::changing("make the deletion durable")(errno)),
        );
    }
}

/// Sets a target's result unless it has already failed.
fn set(outcomes: &mut Outcomes, number: usize, outcome: Result<(), Failure>) {
    if let Some(slot) = outcomes.get_mut(number).filter(|slot| slot.is_ok()) {
        *slot = outcome;
    }
}

fn delete_file(folder: &OwnedFd, name: &str) -> Result<(), Failure> {
    match rustix::fs::unlinkat(folder, name, AtFlags::empty()) {
        // A folder of that name is not the body of that key, which therefore is absent.
        Ok(()) | Err(Errno::NOENT | Errno::ISDIR) => Ok(()),
        Err(errno) => Err(Failure::changing("remove a file")(errno)),
    }
}

/// Removes a directory and its subdirectories if they are empty. Does not sync, because an empty directory that
/// reappears after power loss is harmless.
pub(super) fn tidy(tree: &Tree, path: &str) -> Result<(), Failure> {
    if path.is_empty() {
        return Err(Failure::of(ErrorKind::invalid(
            "refusing to remove the backend's root directory",
        )));
    }
    let folder = match tree.open_folder(path) {
        Ok(folder) => folder,
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => return Ok(()),
        Err(errno) => return Err(Failure::changing("open the directory")(errno)),
    };
    let failed = Failure::changing("read a directory");
    for entry in Dir::read_from(&folder).map_err(&failed)? {
        let entry = entry.map_err(&failed)?;
        let Ok(name) = entry.file_name().to_str() else {
            continue;
        };
        if entry.file_type() == FileType::RegularFile
            && pack::pack_number(&format!("{path}/"), name).is_some()
        {
            pack::remove_if_empty(tree, &format!("{path}/{name}"))?;
        } else if name != "."
            && name != ".."
            && matches!(entry.file_type(), FileType::Directory | FileType::Unknown)
        {
            tidy(tree, &format!("{path}/{name}"))?;
        }
    }
    let (parent, name) = path.rsplit_once('/').unwrap_or(("", path));
    let parent = match tree.open_folder(parent) {
        Ok(parent) => parent,
        Err(Errno::NOENT) => return Ok(()),
        Err(errno) => return Err(Failure::changing("open the directory")(errno)),
    };
    tree.forget(path);
    match rustix::fs::unlinkat(&parent, name, AtFlags::REMOVEDIR) {
        Ok(()) | Err(Errno::NOENT | Errno::NOTEMPTY | Errno::EXIST | Errno::NOTDIR | Errno::BUSY) => Ok(()),
        Err(errno) => Err(Failure::changing("remove a directory")(errno)),
    }
}
