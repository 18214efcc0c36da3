//! Reads a state export, either into a directory or only to verify it.

use std::fs::OpenOptions;
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use crc_fast::{CrcAlgorithm, Digest};

use super::CopyAbout;
use super::header::{Header, Known};
use crate::directory::files::{self, FILE_MODE};
use crate::error::CopyError;

/// Read at once.
const BUFFER_BYTES: usize = 1 << 20;

/// Reads a copy to its end and says whose it is. Writes nothing.
///
/// # Errors
/// It is not whole.
pub fn check_copy(copy: &mut dyn Read) -> Result<CopyAbout, CopyError> {
    read_all(copy, None).map(|known| known.about)
}

/// Reads a copy into a folder, which must not exist. Durable when this returns, but for the folder's name.
pub(crate) fn receive(copy: &mut dyn Read, folder: &Path) -> Result<Known, CopyError> {
    files::create_directory(folder)?;
    let known = read_all(copy, Some(folder))?;
    files::sync_directory(folder)?;
    Ok(known)
}

fn read_all(copy: &mut dyn Read, folder: Option<&Path>) -> Result<Known, CopyError> {
    let mut length = [0; 4];
    copy.read_exact(&mut length)?;
    let mut header = vec![0; Header::length(length)?];
    copy.read_exact(&mut header)?;
    let known = Known::decode(&header)?;
    let mut buffer = vec![0; BUFFER_BYTES];
    for file in &known.manifest.files {
        let mut target = folder
            .map(|folder| create(&folder.join(&file.name)))
            .transpose()?;
        let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
        let mut left = file.size;
        while left > 0 {
            let room = usize::try_from(left).unwrap_or(BUFFER_BYTES).min(BUFFER_BYTES);
            let piece = buffer.get_mut(..room).unwrap_or_default();
            copy.read_exact(piece)?;
            digest.update(piece);
            if let Some(target) = &mut target {
                target.write_all(piece)?;
            }
            left -= room as u64;
        }
        // A CRC-32 fills the low half of what the digest returns.
        if digest.finalize() as u32 != file.crc32c {
            return Err(CopyError::File(file.name.clone()));
        }
        if let Some(target) = target {
            target.sync_all()?;
        }
    }
    match copy.read(&mut [0])? {
        0 => Ok(known),
        _ => Err(CopyError::Trailing),
    }
}

fn create(path: &Path) -> io::Result<std::fs::File> {
    OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(FILE_MODE)
        .open(path)
}
