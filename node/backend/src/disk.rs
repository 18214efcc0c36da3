//! Node disks: a directory that one node serves to its peers.
//!
//! The protocol is HTTP/1.1 over a stream that the caller has authenticated. A request's body is a call in JSON, and a
//! response's body its result. A put and a get carry that JSON in a header, in hex, and the bytes in the body.
//! Small calls can also travel together, as described in `batch`.

mod batch;
mod client;
mod local;
mod server;
mod wire;
mod write_limit;

pub use batch::{MAX_BATCHED_BYTES, batches_served, with_batching};
pub use client::{Connect, DiskIo, RemoteDisk};
pub use local::{DirectoryChange, LocalDisk};
pub use server::DiskServer;

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::conformance::Fixture;

    async fn fixture() -> Fixture {
        let folder = tempfile::tempdir().unwrap();
        let server = Arc::new(DiskServer::default());
        let name = "disk".parse().unwrap();
        server.offer(&name, folder.path());
        let connect: Connect = Arc::new(move || {
            let _ = &folder;
            let (near, far) = tokio::io::duplex(64 << 10);
            tokio::spawn(Arc::clone(&server).serve(far));
            Box::pin(async { Ok(Box::new(near) as _) })
        });
        Fixture::new(RemoteDisk::new(name, connect))
    }

    crate::conformance_suite!(fixture());
}
