//! Moves a fully staged incarnation into place, replacing the previous one.

use std::path::Path;

use super::{After, FOLDER, Step};
use crate::directory::{Identity, Phase, files};
use crate::error::Error;
use crate::{log, snapshot, state};

/// Moves what stands in the stage to where it belongs, and writes down that it is done. May be cut off and
/// repeated: a folder that is not in the stage any more is in its place.
pub(crate) fn put_in_place(data: &Path, identity: &mut Identity, after: After<'_>) -> Result<(), Error> {
    let stage = data.join(FOLDER);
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
