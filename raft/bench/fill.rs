//! Adds objects to the metadata of a stopped node, without storing their data.
//!
//! The node must be named `node-1`, and have two backends without a prefix and a bucket `bench` with its first key.
//! For each backend, a file with its name in `LISTINGS` gets a line `KEY SIZE` per new replica.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft::{Fatal, MetadataHandle, NodeOptions, OpenOptions, Session, SessionOptions, Store};
use raft_machine::queries;
use raft_types::{BucketName, NodeName, PhysicalKey};

use crate::{COPIES, Failure, Place, new_blob, open_epoch, write};

const RECOVERY_LIMIT: Duration = Duration::from_secs(60);

pub(crate) async fn run(arguments: Vec<String>) -> Result<(), Failure> {
    let [objects, data_dir, listings] = arguments.as_slice() else {
        return Err("usage: raft-state-size fill OBJECTS DATA_DIR LISTINGS".into());
    };
    let objects: u64 = objects.parse()?;
    let store = Store::open(OpenOptions {
        path: PathBuf::from(data_dir),
        node_name: NodeName::new("node-1")?,
        fatal: Fatal::abort(),
    })?;
    let node = store.start(NodeOptions::default()).await?;
    node.wait_until_recovered(RECOVERY_LIMIT).await?;
    let session = Session::open(&node.handle(), SessionOptions::default()).await?;
    let found = queries::bucket_by_name(&node.handle().local_view(), &BucketName::new("bench")?)?;
    let (bucket, _) = found.ok_or("the bucket `bench` does not exist")?;
    let place = open_epoch(&node.handle(), &session, bucket).await?;
    write(&session, place, 0..objects, COPIES).await?;
    write_listings(&node.handle(), place, objects, Path::new(listings))?;
    drop(session);
    node.shutdown().await?;
    Ok(())
}

fn write_listings(handle: &MetadataHandle, place: Place, objects: u64, folder: &Path) -> Result<(), Failure> {
    let view = handle.local_view();
    let identity = queries::identity(&view)?.ok_or("the node belongs to no cluster")?;
    let mut files = BTreeMap::new();
    for (backend, record) in queries::backends(&view)? {
        let file = File::create(folder.join(record.name.as_str()))?;
        files.insert(backend, BufWriter::new(file));
    }
    for number in 0..objects {
        let blob = new_blob(place, number, COPIES);
        for replica in &blob.replicas {
            let key = PhysicalKey {
                cluster: identity.cluster,
                incarnation: identity.incarnation,
                epoch: replica.epoch,
                blob: blob.blob,
                attempt: replica.attempt,
            };
            let file = files.get_mut(&replica.backend).ok_or("a backend is missing")?;
            writeln!(file, "{key} {}", blob.stored)?;
        }
    }
    for file in files.values_mut() {
        file.flush()?;
    }
    Ok(())
}
