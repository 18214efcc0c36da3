//! Stages a restore, matches it with what the backends hold now, and lists what it cannot return.
//!
//! Backends are never changed, so this can run beside a cluster. Listings are kept on the disk.

mod backends;
mod left_out;
mod losses;
mod replicas;
mod shards;
#[cfg(test)]
mod tests;

use left_out::LeftOutWrites;
pub use losses::{Loss, Totals, list_absent, list_unshared};
use node_cluster::settings::{agreement, storage_policy};
use node_common::chain;
use node_config::Config;
use node_crypto::keys::KeyringContents;
use raft::{NewLife, Store, View};
use raft_machine::queries;
use raft_types::MillisUtc;
use raft_types::named_key::NamedKeyState;
use raft_types::records::ObjectRecord;

use crate::incarnation::{Restore, beginning, newest_incarnation};
use crate::rebuild::RebuildError;
use crate::rebuild::backup::Backup;
use crate::rebuild::catalog::Catalog;
use crate::rebuild::classes::{add_later_classes, repeat_transitions};
use crate::rebuild::draft::Draft;
use crate::rebuild::keyrings::newest_keyring;
use crate::rebuild::originals::ListedTransfers;
use crate::rebuild::{Forks, Source, history, named_keys};

/// Receives findings as they are made.
pub struct Report<'a> {
    /// Receives warnings for the operator.
    pub warn: &'a dyn Fn(String),
    /// Receives each version or upload that cannot be restored.
    pub lost: &'a dyn Fn(Loss),
    /// Receives the description of a write that only its footer shows.
    pub left_out: &'a dyn Fn(String),
}

/// Dropping it leaves the store empty.
pub struct Staged {
    /// The restored state.
    pub draft: Draft,
    /// How much of it is available.
    pub totals: Totals,
    /// Replicas that were found where the backup has none.
    pub moved: u64,
    /// Replicas of writes that came after the backup.
    pub later: u64,
    /// How many writes are left out, if the backup's incarnation has another history.
    pub left_out_writes: Option<u64>,
    /// The cluster time of the backup.
    taken: MillisUtc,
}

impl Staged {
    /// Blocks on the disk.
    pub async fn new(
        config: &Config,
        store: Store,
        file: &Restore,
        mut forks: Forks,
        report: &Report<'_>,
    ) -> Result<Self, RebuildError> {
        let newest = newest_incarnation(config, file.about.cluster).await?;
        let (staging, before) =
            store.stage_restore(&mut file.copy()?, &beginning(&config.node, newest.as_ref()))?;
        let catalog = Catalog::open(staging.scratch()?)?;
        let mut draft = Draft::new(staging);

        let sources = backends::enter(config, file, &mut draft, report).await?;
        forks.add_marked(&sources).await;
        let backup = Backup::with_forks(before, forks)?;
        let left_out = match backup.has_forked() {
            true => Some(LeftOutWrites::new(config, &sources, &backup, report).await?),
            false => None,
        };
        let listing =
            replicas::list(&sources, &backup, &catalog, left_out.as_ref(), &mut draft, report).await?;
        let moved = replicas::update(&listing.backends, &catalog, &mut draft)?;
        update_classes(config, file, &backup, &mut draft, report)?;
        for (bucket, message) in history::shorten(&mut draft, &backup)? {
            (report.warn)(format!("bucket {bucket}: {message}"));
        }
        if raft_machine::feed::latest_clock(&backup.view)?.is_some() {
            (report.warn)(raft_machine::feed::SEQUENCER_WARNING.to_owned());
        }
        let destroyed = Box::pin(update_named_keys(config, &sources, &mut draft, report)).await?;
        let transfers =
            ListedTransfers::list(config, &draft.view(), &catalog, &|_| true, report.warn).await?;
        transfers.record_missing(&catalog, &mut draft)?;
        let totals = losses::list(
            config,
            &draft.view(),
            &catalog,
            &listing.backends,
            &destroyed,
            report,
        )?;
        Ok(Self {
            left_out_writes: left_out
                .map(|writes| writes.report(&catalog, report))
                .transpose()?,
            draft,
            totals,
            moved,
            later: listing.later,
            taken: queries::clock(&backup.view)?,
        })
    }

    /// Also counts the versions that only a newer state of the same history has.
    pub fn compare(
        &mut self,
        newer: &View,
        is_expected: &dyn Fn(&ObjectRecord) -> bool,
        report: &Report<'_>,
    ) -> Result<(), RebuildError> {
        self.totals.lost_versions += losses::list_absent(newer, &self.draft.view(), is_expected, report)?;
        history::report_purges(newer, &self.draft.view(), self.taken, |_, warning| {
            (report.warn)(warning);
            Ok(())
        })
    }

    /// Warns of the settings that differ from this node's. Call it after carrying revocations, which change them.
    pub fn compare_settings(
        &self,
        config: &Config,
        file: &Restore,
        report: &Report<'_>,
    ) -> Result<(), RebuildError> {
        let Some(row) = queries::settings(&self.draft.view())? else {
            return Ok(());
        };
        let settings =
            agreement::open(&row, &file.secret).map_err(|error| RebuildError::Settings(chain(&error)))?;
        let changes = settings.changes_to(&config.cluster).unwrap_or_default();
        let keys: Vec<_> = changes.into_iter().map(|change| change.key).collect();
        if !keys.is_empty() {
            (report.warn)(format!(
                "the restored settings apply until `holdfast admin cluster settings apply`, and differ in {}",
                keys.join(", ")
            ));
        }
        Ok(())
    }

    /// Makes the restored state the node's state.
    pub fn commit(self) -> Result<NewLife, RebuildError> {
        self.draft.commit()
    }
}

/// The keyring on the backends may know of changes that no backup has. Returns the `base` of its destroyed keys.
async fn update_named_keys(
    config: &Config,
    sources: &[Source],
    draft: &mut Draft,
    report: &Report<'_>,
) -> Result<Vec<u32>, RebuildError> {
    let mut destroyed = Vec::new();
    if raft_machine::named_keys::revision(&draft.view())? == 0 {
        return Ok(destroyed);
    }
    let master = |keyring: &KeyringContents| node_identity::master_keys::for_keyring(&config.node, keyring);
    let unknown = |why: &str| {
        vec![format!(
            "named keys that were disabled or destroyed after the backup may be enabled again: {why}"
        )]
    };
    let warnings = match newest_keyring(sources, None, &master).await {
        Ok((Some(keyring), true)) => {
            let later = named_keys::of_keyring(&keyring)?;
            let gone = later
                .iter()
                .filter(|(_, key)| key.state == NamedKeyState::Destroyed);
            destroyed.extend(gone.map(|(_, key)| key.base));
            let mut warnings = named_keys::lost_rotations(draft, &later)?;
            warnings.extend(named_keys::carry(draft, later)?);
            warnings
        }
        Ok(_) => unknown("no complete keyring was found"),
        Err(error) => unknown(&chain(&error)),
    };
    for warning in warnings {
        (report.warn)(warning);
    }
    Ok(destroyed)
}

fn update_classes(
    config: &Config,
    file: &Restore,
    backup: &Backup,
    draft: &mut Draft,
    report: &Report<'_>,
) -> Result<(), RebuildError> {
    let stored = queries::settings(&draft.view())?.map(|row| agreement::open(&row, &file.secret));
    let stored = stored
        .transpose()
        .map_err(|error| RebuildError::Settings(chain(&error)))?;
    let mut policy = storage_policy(stored.as_ref().unwrap_or(&config.cluster), &config.node.name);
    if let Some(warning) = add_later_classes(&mut policy, &storage_policy(&config.cluster, &config.node.name))
    {
        (report.warn)(warning);
    }
    let changed = repeat_transitions(draft, backup, &policy)?;
    if changed > 0 {
        (report.warn)(format!(
            "{changed} versions get a colder storage class, because their data moved there after the backup"
        ));
    }
    Ok(())
}
