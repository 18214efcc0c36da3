//! The admin Unix socket in the data directory. Access to it grants admin rights on the cluster (ADR 20).

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api_admin::{AdminCaller, CallerStream};
use futures_util::{Stream, stream};
use tokio::net::{UnixListener, UnixStream};

/// The socket's file name in the data directory.
pub const NAME: &str = "admin.sock";
/// Temporary name, used until the permissions are restricted.
const NEW: &str = "admin.sock.new";
/// Only the socket's owner and root may connect.
const MODE: u32 = 0o600;
/// Backoff after a failed `accept`.
const BACK_OFF: Duration = Duration::from_millis(100);

/// The listening socket. Its file is removed on drop.
#[derive(Debug)]
pub struct LocalSocket {
    path: PathBuf,
}

impl LocalSocket {
    /// Listens in `data_dir`. This process holds the directory lock, so any existing socket is stale. Must be called
    /// within a tokio runtime.
    ///
    /// # Errors
    /// The file system does not support sockets, or is full.
    pub fn listen(
        data_dir: &Path,
    ) -> io::Result<(Self, impl Stream<Item = CallerStream<UnixStream>> + Send + use<>)> {
        let folder = Folder::open(data_dir)?;
        let made = data_dir.join(NEW);
        match fs::remove_file(&made) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let listener = UnixListener::bind(folder.short(NEW))?;
        fs::set_permissions(&made, Permissions::from_mode(MODE))?;
        let path = data_dir.join(NAME);
        fs::rename(&made, &path)?;
        let streams = stream::unfold(listener, |listener| async move {
            let io = accept(&listener).await;
            let user = io.peer_cred().ok().map(|credentials| credentials.uid());
            let caller = AdminCaller::local(user);
            Some((CallerStream { caller, io }, listener))
        });
        Ok((Self { path }, streams))
    }
}

impl Drop for LocalSocket {
    fn drop(&mut self) {
        // A leftover socket file refuses connections, and the next start replaces it.
        let _ = fs::remove_file(&self.path);
    }
}

async fn accept(listener: &UnixListener) -> UnixStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => return stream,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection on the admin socket");
                tokio::time::sleep(BACK_OFF).await;
            }
        }
    }
}

/// Connects to the node that runs on `data_dir`.
///
/// # Errors
/// No node is running there, or this user lacks permission.
pub async fn connect(data_dir: &Path) -> io::Result<UnixStream> {
    UnixStream::connect(Folder::open(data_dir)?.short(NAME)).await
}

/// An open directory. Socket addresses have a lower length limit than paths; `/proc/self/fd` provides a short path to
/// any directory.
struct Folder(File);

impl Folder {
    fn open(path: &Path) -> io::Result<Self> {
        File::open(path).map(Self)
    }

    /// The path of `name` in it, as long as the folder is open.
    fn short(&self, name: &str) -> PathBuf {
        PathBuf::from(format!("/proc/self/fd/{}/{name}", self.0.as_raw_fd()))
    }
}

#[cfg(test)]
mod tests;
