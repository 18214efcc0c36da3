//! Creates the buckets listed in the settings before those settings take effect.

use node_config::{BucketSettings, ClusterSettings, OPERATOR};
use node_storage::metadata::Metadata;
use raft::ExecuteError;
use raft_machine::{Fault, queries};
use raft_types::commands::{Batch, CreateBucket};
use raft_types::{BucketName, Command, Outcome, PrincipalName, Rejection};

/// Why a configured bucket does not exist.
#[derive(Debug, thiserror::Error)]
pub enum BucketsError {
    /// The state could not be read.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// The command failed.
    #[error("bucket {name} could not be created")]
    Execute {
        /// The bucket.
        name: BucketName,
        /// The underlying error.
        source: ExecuteError,
    },
    /// The command had an unexpected outcome.
    #[error("bucket {name} could not be created: {outcome:?}")]
    Refused {
        /// The bucket.
        name: BucketName,
        /// The outcome.
        outcome: Outcome,
    },
    /// The owner's name is invalid.
    #[error(transparent)]
    Owner(#[from] raft_types::InvalidName),
}

/// Creates the configured buckets that do not exist.
pub async fn ensure(metadata: &Metadata, settings: &ClusterSettings) -> Result<(), BucketsError> {
    for bucket in &settings.buckets {
        if queries::bucket_by_name(&metadata.local(), &bucket.name)?.is_none() {
            create(metadata, bucket).await?;
        }
    }
    Ok(())
}

async fn create(metadata: &Metadata, bucket: &BucketSettings) -> Result<(), BucketsError> {
    let name = bucket.name.clone();
    let owner = PrincipalName::new(OPERATOR)?;
    let mut command = Command::CreateBucket(CreateBucket {
        name: name.clone(),
        owner,
    });
    // A standby site refuses a bare creation, but must start with the primary's file.
    if raft_machine::pair::get(&metadata.local())?.is_some() {
        command = Command::Batch(Batch {
            commands: vec![command],
        });
    }
    match metadata.execute(command).await {
        Ok(Outcome::BucketCreated(_) | Outcome::Rejected(Rejection::BucketExists(_))) => Ok(()),
        Ok(outcome) => Err(BucketsError::Refused { name, outcome }),
        Err(source) => Err(BucketsError::Execute { name, source }),
    }
}
