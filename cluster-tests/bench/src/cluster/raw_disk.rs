//! The rate at which the disk takes the replicas of large objects, without a server.

use std::path::Path;
use std::process::Command;
use std::time::Instant;
use std::{fs, thread};

use super::peers::sync;
use crate::servers::output;
use crate::suite::{SuiteError, noise};

/// The replication factor of `holdfast init`.
const REPLICAS: usize = 2;
const OBJECTS: usize = 3;

#[derive(Clone, Copy)]
pub(super) enum Mode {
    Direct,
    Buffered,
}

/// Objects of `size` bytes per second. The replicas of each are written concurrently, and synced.
pub(super) fn write_rate(disk: &Path, size: usize, mode: Mode) -> Result<f64, SuiteError> {
    let folder = disk.join("raw");
    fs::create_dir_all(&folder)?;
    // A virtual disk may skip zeros. The source stays in the page cache.
    fs::write(folder.join("source"), noise(size))?;
    sync(disk)?;
    let begun = Instant::now();
    for object in 0..OBJECTS {
        thread::scope(|scope| -> Result<(), SuiteError> {
            let mut writers = Vec::new();
            for replica in 0..REPLICAS {
                let mut command = copy_command(&folder, &format!("{object}-{replica}"), mode);
                writers.push(scope.spawn(move || output(&mut command)));
            }
            for writer in writers {
                writer.join().map_err(|_| SuiteError::Generator)??;
            }
            Ok(())
        })?;
    }
    let rate = OBJECTS as f64 / begun.elapsed().as_secs_f64();
    fs::remove_dir_all(&folder)?;
    Ok(rate)
}

fn copy_command(folder: &Path, target: &str, mode: Mode) -> Command {
    let mut command = Command::new("dd");
    command.current_dir(folder);
    command.args(["if=source", "bs=4M", "conv=fdatasync"]);
    command.arg(format!("of={target}"));
    if matches!(mode, Mode::Direct) {
        command.arg("oflag=direct");
    }
    command
}
