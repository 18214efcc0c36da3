//! Receives the body of a write that was refused for space, because a declared length alone must not cost history.

use api_s3::port::{Error, VerifiedBody};
use raft::View;
use raft_machine::{Fault, queries};
use raft_types::records::StorageClass;

use super::access::UsableBucket;
use super::errors::state_fault;
use super::gateway::Gateway;
use crate::metadata::RequestView;
use crate::node_report::SpaceDemand;
use crate::replicas::{ClientWrite, Route};
use crate::rows;

impl Gateway {
    /// Discards the body and requests space for a retry, unless that is futile. The source of a copy is not read,
    /// because its bytes are known to exist.
    pub(super) async fn request_space(
        &self,
        view: RequestView,
        bucket: &UsableBucket,
        class: StorageClass,
        mut body: impl VerifiedBody,
        is_copy: bool,
    ) -> Result<(), Error> {
        let backends = &self.parts.backends;
        let length = body.length();
        let Some(demand) = backends.demands.unsent(bucket.id, class, length) else {
            return Ok(());
        };
        let (_, may_fit) = view
            .decide_on_disk((self.clone(), demand), |view, (gateway, demand)| {
                gateway.may_free(view.tables(), demand).map_err(state_fault)
            })
            .await?;
        drop(view);
        if !may_fit {
            return Ok(());
        }
        let mut received = 0;
        while !is_copy && let Some(piece) = body.next().await.map_err(Error::Body)? {
            received += piece.len() as u64;
        }
        let write = ClientWrite {
            bucket: bucket.id,
            is_received: is_copy || received == length,
        };
        // Planning records the demand. The route is of no use without the body.
        let tables = self.parts.metadata.local();
        let _ = Route::plan_for(Some(write), backends, &tables, &bucket.record.name, class, length);
        Ok(())
    }

    /// Whether enough backends are large enough, and history or the garbage that it leaves may take their space.
    fn may_free(&self, tables: &View, demand: &SpaceDemand) -> Result<bool, Fault> {
        let mut large_enough = 0;
        let mut has_garbage = false;
        for candidate in self.parts.backends.candidates(tables)? {
            if demand.backends.contains(&candidate.backend.0) && candidate.quota >= Some(demand.bytes) {
                large_enough += 1;
                has_garbage |= queries::backend_counters(tables, candidate.backend)?.garbage_bytes > 0;
            }
        }
        for row in rows::histories(tables) {
            let (_, history) = row?;
            if history.bytes > 0 && !history.is_protected || has_garbage && history.window_millis > 0 {
                return Ok(large_enough >= demand.missing);
            }
        }
        Ok(false)
    }
}
