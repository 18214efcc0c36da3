//! Checks a sample of replicas to detect whether a backend has lost data.

use std::time::Duration;

use futures_util::future::try_join_all;
use node_common::chain;
use node_storage::replicas::AttachedBackend;
use raft_machine::{ReadTables, queries};
use raft_types::commands::MarkSuspect;
use raft_types::records::{Replica, ReplicaState};
use raft_types::{BackendId, ClusterId, PhysicalKey};
use tokio::time::timeout;

use crate::base::error::Error;
use crate::base::service::AdminService;
use crate::handlers::objects::physical_key;

/// Sample size. The loss of a fifth of all replicas goes undetected less than once in a million checks.
const COPIES: usize = 256;
/// One in this many may be missing. Out of [`COPIES`], that is too few to trigger the repair safety stop.
const TOLERATED_PART: usize = 20;
/// Rows that are in memory at once.
const PAGE: usize = 1_000;
/// Maximum pages to scan (a few seconds), since there is no index from a backend to its replicas.
const PAGES: usize = 1_000;
/// Requests at once, so that a distant provider takes seconds and does not throttle.
const AT_ONCE: usize = 16;
/// Timeout for all requests together. An admin is waiting for the result.
const LONGEST_LOOK: Duration = Duration::from_secs(30);

/// The result of checking a sample of the replicas recorded as present.
#[derive(Debug)]
pub(crate) struct Sample {
    pub(crate) size: usize,
    pub(crate) missing: Vec<MarkSuspect>,
}

impl Sample {
    /// Whether more replicas are missing than isolated failures explain.
    pub(crate) fn lacks_many(&self) -> bool {
        self.missing.len() > self.size.div_ceil(TOLERATED_PART)
    }
}

impl AdminService {
    pub(crate) async fn sample(&self, attached: &AttachedBackend) -> Result<Sample, Error> {
        let cluster = self.identity.cluster;
        let backend = attached.id;
        let copies = self
            .query(move |tables| draw(&tables.for_scan(), cluster, backend))
            .await?;
        timeout(LONGEST_LOOK, look_for(attached, &copies))
            .await
            .map_err(|_| {
                Error::Unavailable(format!(
                    "checking a sample of replicas on backend {} timed out after {LONGEST_LOOK:?}",
                    attached.backend.name()
                ))
            })?
    }
}

/// Blob ids are random, so the first rows sample blobs of all ages.
fn draw(
    tables: &impl ReadTables,
    cluster: ClusterId,
    backend: BackendId,
) -> Result<Vec<(PhysicalKey, Replica)>, Error> {
    let mut copies = Vec::new();
    let mut after = None;
    for _ in 0..PAGES {
        let page = queries::blobs_after(tables, after, PAGE)?;
        after = page.last().map(|(blob, _)| *blob);
        for (blob, row) in page {
            for replica in row.replicas {
                if replica.backend == backend && replica.state == ReplicaState::Present {
                    copies.push((physical_key(tables, cluster, blob, &replica)?, replica));
                }
            }
        }
        if after.is_none() || copies.len() >= COPIES {
            break;
        }
    }
    copies.truncate(COPIES);
    Ok(copies)
}

async fn look_for(attached: &AttachedBackend, copies: &[(PhysicalKey, Replica)]) -> Result<Sample, Error> {
    let mut missing = Vec::new();
    for batch in copies.chunks(AT_ONCE) {
        let looks = try_join_all(batch.iter().map(|(key, _)| is_there(attached, key)));
        for (is_found, (key, replica)) in looks.await?.into_iter().zip(batch) {
            if !is_found {
                missing.push(MarkSuspect {
                    blob: key.blob,
                    address: replica.address(),
                });
            }
        }
    }
    Ok(Sample {
        size: copies.len(),
        missing,
    })
}

async fn is_there(attached: &AttachedBackend, key: &PhysicalKey) -> Result<bool, Error> {
    let key = attached
        .key(key)
        .map_err(|error| Error::Internal(chain(&error)))?;
    match attached.backend.head(&key).await {
        Ok(_) => Ok(true),
        Err(error) if error.class() == node_backend::Class::Suspect => Ok(false),
        Err(error) => Err(Error::Refused(chain(&error))),
    }
}
