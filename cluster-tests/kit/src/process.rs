//! Child processes that do not outlive their test.

use std::fs::File;
use std::io;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// A child process that is killed and reaped on drop.
#[derive(Debug)]
pub struct Process(pub Child);

impl Process {
    /// Starts a server. Its standard error is appended to `log`, and its standard output is discarded.
    pub fn spawn(command: &mut Command, log: &Path) -> io::Result<Self> {
        let log = File::options().create(true).append(true).open(log)?;
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        command.spawn().map(Self)
    }

    /// Sends a signal, such as `TERM`, and panics if that fails.
    pub fn signal(&self, name: &str) {
        signal(self.0.id(), name).expect("a delivered signal");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Sends a signal, such as `TERM`, to the process `pid`.
pub fn signal(pid: u32, name: &str) -> io::Result<()> {
    let status = Command::new("kill")
        .args([format!("-{name}"), pid.to_string()])
        .status()?;
    let failure = || io::Error::other(format!("cannot send SIG{name} to process {pid}"));
    status.success().then_some(()).ok_or_else(failure)
}
