//! Finds the uncopied imports whose originals are gone. A later `import commit` may have deleted them.

use std::collections::BTreeSet;

use node_backend::plain::ScanQuery;
use node_cluster::attachment::stores::{open_backend, open_remote};
use node_config::Config;
use node_storage::jobs::{LOST_ORIGINAL, is_lost_original};
use node_storage::rows;
use raft::View;
use raft_machine::apply::RecoveryStep;
use raft_machine::queries;
use raft_types::ObjectKey;
use raft_types::keys::TransferKey;
use raft_types::records::{Content, SkippedRecord, TransferRecord, TransferSpec};

use super::RebuildError;
use super::catalog::Catalog;
use super::draft::Draft;
use super::source::retried;

/// The transfers whose originals are completely in the catalog.
#[derive(Default)]
pub(crate) struct ListedTransfers(BTreeSet<TransferKey>);

impl ListedTransfers {
    /// Lists the store of each selected transfer that has uncopied objects. One that fails only causes a warning.
    pub(crate) async fn list(
        config: &Config,
        view: &View,
        catalog: &Catalog,
        is_selected: &dyn Fn(&TransferRecord) -> bool,
        warn: &dyn Fn(String),
    ) -> Result<Self, RebuildError> {
        let mut listed = BTreeSet::new();
        for (key, row) in queries::transfers(view)? {
            if row.external.objects == 0 || !is_selected(&row) {
                continue;
            }
            match list_store(config, &key, &row.spec, catalog).await {
                Ok(()) => {
                    listed.insert(key);
                }
                Err(RebuildError::Backend { backend, why }) => {
                    warn(format!("cannot list the originals at {backend}: {why}"));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Self(listed))
    }

    /// Whether the transfer's store was listed and lacks this key.
    pub(crate) fn lacks(
        &self,
        catalog: &Catalog,
        transfer: &TransferKey,
        key: &ObjectKey,
    ) -> Result<bool, RebuildError> {
        Ok(self.0.contains(transfer) && catalog.original(transfer, key.as_str())?.is_none())
    }

    /// Adds each object with a missing original to those its import has skipped, which `status` and `backends lost` show.
    pub(crate) fn record_missing(&self, catalog: &Catalog, draft: &mut Draft) -> Result<(), RebuildError> {
        let view = draft.view();
        for (transfer, row) in queries::transfers(&view)? {
            if row.spec.backend.is_none() || !self.0.contains(&transfer) {
                continue;
            }
            let skipped = queries::skipped(&view, transfer.bucket, transfer.transfer, 0, usize::MAX)?;
            let recorded: BTreeSet<_> = skipped
                .into_iter()
                .filter(is_lost_original)
                .map(|skipped| skipped.key)
                .collect();
            for row in rows::origins(&view, transfer.bucket) {
                let (origin, _) = row?;
                let key: ObjectKey = origin.key.parse().map_err(|_| RebuildError::Lost("a key"))?;
                if recorded.contains(&origin.key) || !self.lacks(catalog, &transfer, &key)? {
                    continue;
                }
                let object = queries::external_version(&view, transfer.bucket, &key)?;
                if object.is_some_and(|object| object.content == Content::External(transfer.transfer)) {
                    let skipped = SkippedRecord {
                        key: origin.key,
                        reason: LOST_ORIGINAL.to_owned(),
                    };
                    draft.apply(
                        RecoveryStep::Skip(transfer.clone(), skipped),
                        "a missing original",
                    )?;
                }
            }
        }
        Ok(())
    }
}

async fn list_store(
    config: &Config,
    transfer: &TransferKey,
    spec: &TransferSpec,
    catalog: &Catalog,
) -> Result<(), RebuildError> {
    let name = &spec.store;
    let store = match spec.backend {
        Some(_) => {
            retried(|| open_backend(name, &config.cluster, &config.node.backend_secrets, None)).await?
        }
        None => {
            retried(|| open_remote(name, config.node.remotes.get(name).cloned(), &config.cluster)).await?
        }
    };
    let sibling = match &spec.source_bucket {
        Some(bucket) => retried(|| store.sibling(bucket)).await?,
        None => None,
    };
    let store = sibling.unwrap_or(store);
    let mut query = ScanQuery::new(spec.prefix.as_str(), "", 1000);
    loop {
        let page = retried(|| store.scan(&query)).await?;
        for entry in page.entries {
            let key = entry.key.strip_prefix(spec.prefixes().1).unwrap_or_default();
            catalog.add_original(transfer, key, &entry.tag.unwrap_or_default())?;
        }
        match page.next {
            Some(next) => query.cursor = next,
            None => return Ok(()),
        }
    }
}
