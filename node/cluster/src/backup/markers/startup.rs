//! Compares the metadata with the backends before a starting node changes either.

use std::time::Duration;

use futures_util::future::join_all;
use node_backend::BodyMemory;
use node_backend::identity::{Found, read_identity};
use node_common::chain;
use node_config::BackendSettings;
use node_server::lifecycle::AssembleError as Error;
use node_storage::replicas::markers::{Conflict, ConflictState, Evidence};
use node_storage::replicas::{AttachedBackend, Attachment, was_removed};
use raft_machine::{Fault, queries};
use tokio::time::{sleep, timeout};

use super::{MarkerKeeper, TICK, marker_of};
use crate::attachment::access::BackendAccess;
use crate::attachment::open::open;

/// A backend that takes longer is compared once the cluster serves.
const CHECK_LIMIT: Duration = Duration::from_secs(5);

/// More log entries than the starts of all nodes add.
const STARTUP_ENTRIES: u64 = 256;

/// Where a backend may be, and the credentials for it.
#[derive(Debug)]
pub struct Location {
    /// The backend's kind and address.
    pub settings: BackendSettings,
    /// The credentials and peer connections that reach the backends.
    pub access: BackendAccess,
}

impl MarkerKeeper {
    /// Halts the cluster if a backend is ahead of the metadata. Only reads from the backends.
    pub async fn check_at_start(&self, locations: &[Location]) -> Result<(), Error> {
        let metadata = &self.backup.metadata;
        if Conflict::read(&metadata.local())?.is_some() || queries::backends(&metadata.local())?.is_empty() {
            return Ok(());
        }
        let checks = locations.iter().map(|location| self.check_location(location));
        join_all(checks).await.into_iter().collect()
    }

    async fn check_location(&self, location: &Location) -> Result<(), Error> {
        let mut found = Vec::new();
        let outcome = timeout(CHECK_LIMIT, Box::pin(self.inspect(location, &mut found))).await;
        if let Err(error) = outcome.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            let backend = &location.settings.name;
            tracing::info!(%backend, error = chain(&*error), "cannot compare the backend with the metadata yet");
        }
        if let Some(evidence) = found.iter().max_by_key(|evidence| evidence.index) {
            let last_change = self.last_change().await?;
            Conflict::record(&self.backup.metadata, evidence, Some(last_change)).await?;
        }
        Ok(())
    }

    /// Adds to `found` as it goes, because it may time out.
    async fn inspect(&self, location: &Location, found: &mut Vec<Evidence>) -> Result<(), Error> {
        let Location { settings, access } = location;
        let metadata = &self.backup.metadata;
        let row = queries::backend_by_name(&metadata.local(), &settings.name)?;
        if was_removed(metadata, &settings.name)? || row.as_ref().is_some_and(|(_, row)| row.is_abandoned()) {
            return Ok(());
        }
        let identity = queries::identity(&metadata.local())?.ok_or("the metadata has no cluster identity")?;
        let meter = self.backends.usage().account(&settings.name);
        let memory = BodyMemory::unbounded();
        let adapter = open(settings, CHECK_LIMIT, &memory, access, Some(meter)).await?;
        let Some((id, row)) = row else {
            // A record is committed before its identity is written, and outlasts the backend's removal.
            if let Found::Identity(owner) = read_identity(&*adapter, &settings.prefix()).await?
                && (owner.cluster, owner.incarnation) == (identity.cluster, identity.incarnation)
                && queries::backend(&metadata.handle().read().await?, owner.backend)?.is_none()
            {
                found.push(Evidence {
                    description: format!(
                        "this cluster has attached backend {}, which the metadata lacks",
                        settings.name
                    ),
                    index: 0,
                });
            }
            return Ok(());
        };
        let attachment = Attachment {
            metadata,
            identity: &identity,
            backends: &self.backends,
        };
        let backend = AttachedBackend::new(adapter, settings.prefix(), attachment.expected(id, row.nonce))?;
        let backend = backend.with_marker(metadata)?;

        let marker = marker_of(&backend)?;
        found.extend(marker.inspect().await?);
        found.extend(self.find_foreign_keyring(&backend).await?);
        if self.has_backups {
            let discarded = marker.discarded_history(&metadata.local())?;
            let is_new =
                |evidence: &Evidence| discarded.is_none_or(|known| evidence.index > known.last_index);
            found.extend(self.find_foreign_file(&backend).await?.filter(is_new));
        }
        Ok(())
    }

    /// The index of the last change or, in a log without a recent one, of a later entry from before this start.
    async fn last_change(&self) -> Result<u64, Error> {
        let mut last = self
            .backup
            .metadata
            .applied_index()
            .saturating_sub(STARTUP_ENTRIES);
        while let Some(next) = self.next_change(last + 1).await? {
            last = next;
        }
        Ok(last)
    }

    /// Returns once the cluster is not halted: at once, or when a node turns out to serve or to have the later changes.
    /// Until then, passes the problem to `report` every second.
    pub async fn wait_while_halted(&self, mut report: impl FnMut(&str)) -> Result<(), Fault> {
        let mut is_logged = false;
        loop {
            let state = ConflictState::read(&self.backup.metadata.local())?;
            let Some(problem) = state.problem().filter(|_| state.is_halted()) else {
                return Ok(());
            };
            report(&problem);
            if let Err(error) = Box::pin(self.follow_divergence()).await {
                tracing::warn!(error = chain(&error), "cannot record a diverged node; will retry");
            }
            if !std::mem::replace(&mut is_logged, true) {
                tracing::error!(problem, "this node is out of service");
            }
            sleep(TICK).await;
        }
    }
}
