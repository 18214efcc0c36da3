//! The directory through which a test accesses the hooks of a debug build: failpoints and the state inventory.

use std::path::{Path, PathBuf};
use std::task::Poll;
use std::time::Duration;

use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use crate::audit::Inventory;
use crate::node::BINARY;
use crate::wait;

/// How long the jobs may take to delete what is left.
const PATIENCE: Duration = Duration::from_secs(60);

/// The variable that names the folder to a process.
pub const VARIABLE: &str = "HOLDFAST_TEST_HOOKS";

/// The folder of one node.
#[derive(Debug)]
pub struct Hooks(TempDir);

impl Hooks {
    /// A new one, in which nothing is armed.
    pub fn make() -> Self {
        // Not under TMPDIR, which may be longer than the path of a socket can be.
        Self(TempDir::new_in("/tmp").expect("a folder"))
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Waits until the [audit](Inventory::audit) of these backends finds nothing. Does nothing where the binary under
    /// test may be a release build.
    ///
    /// # Panics
    /// It goes on finding something.
    pub async fn audit(&self, backends: &[&Path]) {
        if !cfg!(debug_assertions) || std::env::var_os(BINARY).is_some() {
            return;
        }
        wait::until("a clean audit", PATIENCE, || async {
            self.inventory().await?.audit(backends)
        })
        .await;
    }

    /// What the node's state refers to now.
    ///
    /// # Errors
    /// The node does not serve, or is no debug build.
    pub async fn inventory(&self) -> Result<Inventory, String> {
        let failed = |error: std::io::Error| format!("no inventory: {error}");
        let mut node = UnixStream::connect(self.path().join("inventory"))
            .await
            .map_err(failed)?;
        let mut text = Vec::new();
        node.read_to_end(&mut text).await.map_err(failed)?;
        serde_json::from_slice(&text).map_err(|error| failed(error.into()))
    }
}

/// A failpoint that is armed on several nodes. All who come to it wait, until it is dropped.
#[derive(Debug)]
pub struct Failpoint(Vec<(PathBuf, UnixListener)>);

impl Failpoint {
    /// Arms the point `name`, such as `cp_p5`.
    pub fn arm<'a>(name: &str, nodes: impl IntoIterator<Item = &'a Hooks>) -> Self {
        let sockets = nodes.into_iter().map(|hooks| {
            let path = hooks.path().join(name);
            let listener = UnixListener::bind(&path).expect("the socket of a failpoint");
            (path, listener)
        });
        Self(sockets.collect())
    }

    /// Waits for the next task that comes to the point.
    pub async fn reached(&self) -> Held {
        std::future::poll_fn(|cx| {
            for (node, (_, listener)) in self.0.iter().enumerate() {
                if let Poll::Ready(accepted) = listener.poll_accept(cx) {
                    let (task, _) = accepted.expect("a task at a failpoint");
                    return Poll::Ready(Held { node, task });
                }
            }
            Poll::Pending
        })
        .await
    }
}

impl Drop for Failpoint {
    fn drop(&mut self) {
        for (path, _) in &self.0 {
            // It has gone with the folder where a test fails.
            let _ = std::fs::remove_file(path);
        }
    }
}

/// A task that stands at a failpoint. It goes on when this is dropped.
#[derive(Debug)]
pub struct Held {
    /// Its node, among those on which the point was armed.
    pub node: usize,
    task: UnixStream,
}

impl Held {
    /// Lets it go on as if the step at the point had failed.
    pub async fn fail(mut self) {
        // Its process may have been killed meanwhile.
        let _ = self.task.write_all(&[1]).await;
    }
}
