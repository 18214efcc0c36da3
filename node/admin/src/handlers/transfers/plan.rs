//! Checks a request for a transfer, and finds the row that it creates or reuses.

use std::ops::RangeInclusive;

use api_admin::proto::{TransferOptions, TransferRequest};
use node_backend::plain::Location;
use raft_machine::{ReadTables, queries};
use raft_types::keys::TransferKey;
use raft_types::records::{BucketRecord, TransferPhase, TransferRecord, TransferSpec, Versioning};
use raft_types::{BackendName, Feature, TransferId, limits};

use super::describe::is_following;
use super::{bucket_named, private_tmp};
use crate::base::error::Error;
use crate::base::service::{AdminService, backend_named};

const LONGEST_PREFIX: usize = 512;
const FOLLOW_MS: RangeInclusive<u64> = 1000..=30 * 86_400_000;

/// A transfer that may start.
pub(super) struct Plan {
    pub(super) key: TransferKey,
    pub(super) spec: TransferSpec,
    pub(super) bucket: BucketRecord,
}

impl AdminService {
    pub(super) async fn plan_transfer(
        &self,
        request: TransferRequest,
        options: TransferOptions,
    ) -> Result<Plan, Error> {
        let read = self.query(move |tables| {
            let (id, bucket) = bucket_named(tables, &request.bucket)?;
            let key = TransferKey {
                bucket: id,
                transfer: TransferId(bucket.transfers + 1),
            };
            let spec = parse(tables, request, options)?;
            Ok((Plan { key, spec, bucket }, queries::transfers(tables)?))
        });
        let (mut plan, others) = read.await?;
        if plan.spec.is_export
            && let Some(target) = self.locate_transfer(&plan.spec).await
        {
            private_tmp::check_target(&target).await?;
        }
        for (key, other) in others {
            let objection = if key.bucket == plan.key.bucket
                && self.is_same_transfer(&plan.spec, &other.spec).await
            {
                plan.reuse(key.transfer, &other)
            } else if plan.spec.is_export && key.bucket == plan.key.bucket && other.progress.reads_through {
                Some("has not listed all objects yet; wait for it")
            } else if let Some(why) = conflict(&plan.spec, &other) {
                self.share_keys(&plan.spec, &other.spec).await.then_some(why)
            } else {
                None
            };
            if let Some(why) = objection {
                let bucket = queries::bucket(&self.metadata.local(), key.bucket)?;
                let name = bucket.map(|record| record.name.to_string()).unwrap_or_default();
                return Err(Error::Refused(format!(
                    "transfer {} of bucket {name} {why}",
                    key.transfer
                )));
            }
        }
        if plan.spec.copies_versions && plan.bucket.versioning != Versioning::Enabled {
            return Err(Error::Refused(format!(
                "a migration with --versions needs versioning; enable it on bucket {}",
                plan.bucket.name
            )));
        }
        if plan.key.transfer.0 > limits::TRANSFERS {
            return Err(Error::Refused(format!(
                "a bucket can have {} transfers; reuse the store and prefix of one",
                limits::TRANSFERS
            )));
        }
        Ok(plan)
    }

    /// `None` also if the store is no longer configured.
    async fn locate_transfer(&self, spec: &TransferSpec) -> Option<Location> {
        let store = self.transfer_store(spec).await.ok()?;
        store.location(&spec.prefix).await.ok().flatten()
    }

    async fn is_same_transfer(&self, new: &TransferSpec, old: &TransferSpec) -> bool {
        if !has_same_store(new, old) || new.is_export != old.is_export || new.prefix != old.prefix {
            return false;
        }
        if new.source_bucket == old.source_bucket {
            return true;
        }
        // One of them may name the bucket that the remote is configured with.
        let location = self.locate_transfer(new).await;
        location.is_some() && location == self.locate_transfer(old).await
    }

    /// Compares locations, because two backends or remotes can name the same bucket or directory.
    async fn share_keys(&self, new: &TransferSpec, old: &TransferSpec) -> bool {
        if has_same_store(new, old) && new.source_bucket == old.source_bucket {
            return old.prefix.starts_with(&new.prefix) || new.prefix.starts_with(&old.prefix);
        }
        let new = self.locate_transfer(new).await;
        let old = self.locate_transfer(old).await;
        new.zip(old).is_some_and(|(new, old)| new.overlaps(&old))
    }
}

impl Plan {
    /// Makes this another run of an existing transfer, or returns why it cannot be one.
    fn reuse(&mut self, id: TransferId, old: &TransferRecord) -> Option<&'static str> {
        self.key.transfer = id;
        self.spec.source_bucket.clone_from(&old.spec.source_bucket);
        if old.originals.objects == 0 {
            return None;
        }
        if old.spec.strips_prefix != self.spec.strips_prefix {
            return Some(
                "has the same prefix and differs in --strip-prefix; repeat its flags, or use another bucket",
            );
        }
        if self.spec.copies_versions && !old.spec.copies_versions {
            return Some(
                "ran without --versions, and older versions cannot be put under its copies; repeat it without \
                 --versions, or create a versioned bucket and run `holdfast admin transfers migrate REMOTE --source-bucket SOURCE \
                 --bucket NEW --versions`",
            );
        }
        // A run without versions would leave gaps in the histories.
        self.spec.copies_versions = old.spec.copies_versions;
        None
    }
}

fn has_same_store(new: &TransferSpec, old: &TransferSpec) -> bool {
    new.store == old.store && new.backend == old.backend
}

/// Why a new transfer must not cover the same keys at a store as another.
fn conflict(new: &TransferSpec, other: &TransferRecord) -> Option<&'static str> {
    let is_running = other.progress.phase != TransferPhase::Done;
    let is_in_use = is_running || is_following(other) || other.is_committed || other.external.objects > 0;
    if new.backend.is_some() && other.spec.backend.is_some() && (is_running || !other.is_cancelled) {
        Some(
            "has imported from an overlapping location, and an original can have only one owner; cancel it first",
        )
    } else if new.is_export != other.spec.is_export && is_in_use {
        Some("still uses keys at this location; choose another prefix, wait for it or cancel it")
    } else {
        None
    }
}

fn parse(
    tables: &impl ReadTables,
    request: TransferRequest,
    options: TransferOptions,
) -> Result<TransferSpec, Error> {
    let (is_export, backend) = match request.kind.as_str() {
        "import" => (false, Some(backend_named(tables, &request.store)?.0)),
        "migrate" => (false, None),
        "export" => (true, None),
        _ => {
            return Err(Error::Invalid(
                "the kind must be import, migrate or export".to_owned(),
            ));
        }
    };
    if request.prefix.len() > LONGEST_PREFIX {
        return Err(Error::Invalid(format!(
            "the prefix is longer than {LONGEST_PREFIX} bytes"
        )));
    }
    check_options(&request.kind, &options).map_err(|why| Error::Invalid(why.to_owned()))?;
    let spec = TransferSpec {
        is_export,
        store: BackendName::new(request.store.as_str()).map_err(|error| Error::Invalid(error.to_string()))?,
        backend,
        prefix: request.prefix,
        strips_prefix: is_export || request.strip_prefix,
        has_opaque_etags: request.opaque_etags,
        copies_all: request.copy || backend.is_none(),
        updates: options.update,
        deletes: options.deletes,
        follow_ms: options.follow_ms.unwrap_or(0),
        copies_versions: options.versions,
        source_bucket: options.source_bucket,
        refreshes_attributes: false,
    };
    if spec.needs_level_6() && !queries::has_live_transfers(tables)? {
        return Err(Error::Refused(format!(
            "--update, --deletes, --follow, --versions and --source-bucket require feature level {}: `holdfast admin \
             cluster upgrade` shows whether the cluster can be raised to it",
            Feature::LiveTransfers.since()
        )));
    }
    Ok(spec)
}

fn check_options(kind: &str, options: &TransferOptions) -> Result<(), &'static str> {
    let follows = options.follow_ms.is_some();
    let needs_migration =
        options.update || options.deletes || options.versions || options.source_bucket.is_some();
    if kind != "migrate" && needs_migration {
        Err("only a migration takes update, deletes, versions and source_bucket")
    } else if kind == "import" && follows {
        Err(
            "an import does not take follow_ms; to repeat imports, set `reconcile.enabled` in the configuration",
        )
    } else if kind == "migrate" && (follows || options.deletes) && !options.update {
        Err("deletes and follow_ms need update")
    } else if options
        .follow_ms
        .is_some_and(|interval| !FOLLOW_MS.contains(&interval))
    {
        Err("the interval must be from 1 second to 30 days")
    } else if !options.source_bucket.as_deref().is_none_or(is_provider_bucket) {
        Err(
            "the source bucket must have 1 to 255 letters, digits, '.', '-' or '_', and begin with a letter or digit",
        )
    } else {
        Ok(())
    }
}

/// Providers have old buckets whose names today's S3 rules forbid.
fn is_provider_bucket(name: &str) -> bool {
    name.len() <= 255
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
}
