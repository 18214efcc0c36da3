//! Moves a fully staged incarnation into place, replacing the previous one.

use std::path::Path;

use crate::directory::{Identity, Phase, STAGING, files};
use crate::error::Error;
use crate::{log, snapshot, state};

/// The steps after which a test may inject a crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    StateCopied,
    LogApplied,
    LifeBegun,
    StagePrepared,
    Committed,
    /// One of the folders is in place.
    FolderMoved,
    MemberWritten,
}

pub(crate) type After<'a> = &'a mut dyn FnMut(Step) -> Result<(), Error>;

/// Moves the staged folders into place and records the phase *member*. Can be repeated after a crash: a folder that
/// is no longer staged has already been moved.
pub(crate) fn put_in_place(data: &Path, identity: &mut Identity, after: After<'_>) -> Result<(), Error> {
    let stage = data.join(STAGING);
    for part in [log::FOLDER, state::FOLDER, snapshot::FOLDER] {
        let staged = stage.join(part);
        let place = data.join(part);
        if !staged.is_dir() {
            continue;
        }
        files::remove_directory(&place).map_err(Error::io("remove", &place))?;
        files::rename_directory(&staged, &place).map_err(Error::io("move", &staged))?;
        files::sync_directory(&stage).map_err(Error::io("sync", &stage))?;
        after(Step::FolderMoved)?;
    }
    // The rest of this snapshot will never arrive.
    let arrived = data.join(snapshot::INCOMING);
    files::remove_directory(&arrived).map_err(Error::io("remove", &arrived))?;
    identity.set_life_phase(Phase::Member);
    identity.write(data)?;
    after(Step::MemberWritten)?;
    files::remove_directory(&stage).map_err(Error::io("remove", &stage))
}
