//! Checks the configured backend directories on this machine.
//!
//! This is separate from validation because a configuration may be checked on another machine, and because an
//! unavailable disk must not make a reload fail.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use crate::problem::{Problem, Problems, Warning};
use crate::settings::cluster::ClusterSettings;
use crate::values::storage::BackendKind;

/// Permission to write for others.
const OTHERS_WRITE: u32 = 0o002;

/// How long the folders have to answer. One on a disk that hangs, or that is mounted from a machine which is
/// away, may never do.
const PATIENCE: Duration = Duration::from_secs(5);

/// What was found of the folders.
#[derive(Debug, Default)]
pub struct Places {
    /// Folders that cannot be used.
    problems: Vec<Problem>,
    /// Backends that may be usable.
    usable: usize,
    warnings: Vec<Warning>,
}

impl Places {
    /// Looks at the folder of every backend.
    #[must_use]
    pub fn of(settings: &ClusterSettings) -> Self {
        let mut found = Self::default();
        let mut asked = Vec::new();
        for (index, backend) in settings.backends.iter().enumerate() {
            match &backend.kind {
                BackendKind::Fs { path, .. } => asked.push((index, path, ask(path))),
                BackendKind::S3(_) | BackendKind::Memory | BackendKind::Node { .. } => found.usable += 1,
            }
        }
        let until = raft_time::monotonic() + PATIENCE;
        for (index, path, answer) in asked {
            let left = until.saturating_duration_since(raft_time::monotonic());
            found.judge(
                format!("backends[{index}].path"),
                path,
                answer.recv_timeout(left).ok(),
            );
        }
        found
    }

    /// What keeps a node from starting, if anything does: it goes without a backend that is missing, but
    /// not without all of them.
    #[must_use]
    pub fn problems(&self) -> Option<Problems> {
        Problems::of(self.fatal())
    }

    /// As [`problems`](Self::problems), one by one.
    pub(super) fn fatal(&self) -> Vec<Problem> {
        match self.usable {
            0 => self.problems.clone(),
            _ => Vec::new(),
        }
    }

    /// Everything as warnings: for a node that can do without, and for a configuration that may be meant
    /// for another machine.
    #[must_use]
    pub fn as_warnings(self) -> Vec<Warning> {
        let problems = self.problems.into_iter();
        let from_problem = |Problem { path, message, .. }| Warning { path, message };
        problems.map(from_problem).chain(self.warnings).collect()
    }

    /// `found` is what its folder has answered, if it has.
    fn judge(&mut self, key: String, path: &Path, found: Option<io::Result<Metadata>>) {
        let shown = path.display();
        let Some(found) = found else {
            let message =
                format!("timed out accessing {shown}: its disk may be hung or its network mount unreachable");
            return self.problems.push(Problem::new(key, message));
        };
        if found.as_ref().is_ok_and(Metadata::is_dir) {
            self.usable += 1;
        }
        match found {
            Err(error) => {
                let message = format!(
                    "{shown}: {error}. The directory is not created automatically because it may be an unmounted disk"
                );
                self.problems.push(Problem::new(key, message));
            }
            Ok(found) if !found.is_dir() => {
                self.problems
                    .push(Problem::new(key, format!("{shown} is not a directory")));
            }
            Ok(found) if found.mode() & OTHERS_WRITE != 0 => self.warnings.push(Warning {
                path: key,
                message: format!(
                    "{shown} is world-writable (mode {:04o}), so any local user can replace stored data; \
                     chmod it to 0700",
                    found.mode() & 0o7777
                ),
            }),
            Ok(_) => {}
        }
    }
}

/// Looks at a folder on a thread that is left behind where it hangs.
fn ask(path: &Path) -> Receiver<io::Result<Metadata>> {
    let (tell, told) = mpsc::channel();
    let path = path.to_owned();
    thread::spawn(move || {
        // Nobody may be there any more to be told.
        let _ = tell.send(fs::metadata(path));
    });
    told
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::super::Loader;
    use super::*;

    fn places(backends: &str) -> Places {
        let loaded = Loader::new()
            .text("test.yaml", &format!("backends: {backends}"))
            .load();
        Places::of(&loaded.unwrap().config.cluster)
    }

    #[test]
    fn every_folder_that_cannot_be_used_is_named_by_its_key() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().display();
        fs::write(folder.path().join("file"), "").unwrap();
        fs::create_dir(folder.path().join("there")).unwrap();
        let unusable = format!("{{name: a, path: {root}/gone}}, {{name: c, path: {root}/file}}");
        let expected = format!(
            "backends[0].path: {root}/gone: No such file or directory (os error 2). The directory is not \
             created automatically because it may be an unmounted disk\nbackends[1].path: \
             {root}/file is not a directory"
        );
        let all = places(&format!("[{unusable}]"));
        assert_eq!(all.problems().unwrap().to_string(), expected);
        // A node can do without them where another backend is left.
        for usable in [
            format!("{{name: b, path: {root}/there}}"),
            "{name: d, type: memory}".to_owned(),
        ] {
            let some = places(&format!("[{unusable}, {usable}]"));
            assert!(some.problems().is_none(), "{usable}");
            let told: Vec<_> = some.as_warnings().iter().map(ToString::to_string).collect();
            assert_eq!(told.join("\n"), expected);
        }
    }

    #[test]
    fn a_folder_that_everybody_may_write_to_is_told_and_no_other() {
        let folder = tempfile::tempdir().unwrap();
        for (mode, told) in [
            (0o777, true),
            (0o1777, true),
            (0o775, false),
            (0o755, false),
            (0o700, false),
        ] {
            fs::set_permissions(folder.path(), fs::Permissions::from_mode(mode)).unwrap();
            let places = places(&format!("[{{name: a, path: {}}}]", folder.path().display()));
            assert_eq!(places.warnings.len(), usize::from(told), "{mode:o}");
            assert!(places.problems().is_none());
        }
    }
}
