//! Records the catalog entries of a site pair.

use raft_types::commands::{BucketTarget, Mirror, PutUser};
use raft_types::keys::Table;
use raft_types::pair::catalog::MirroredKey;
use raft_types::pair::{PairKey, PairState};
use raft_types::secrets::Credential;
use raft_types::{Command, Feature, Rejection};

use super::context::Context;
use super::stop::Stop;
use crate::port::ReadTables;
use crate::{pair, queries};

/// Stores the entry's row. A rejection of the inner command takes that back.
pub(super) fn record<T: ReadTables>(context: &mut Context<'_, '_, T>, mirror: &Mirror) -> Result<(), Stop> {
    context.require(Feature::SitePairs)?;
    if context.get(&PairKey {})?.map_or(0, |pair| pair.revision) != mirror.pair_revision {
        return Err(Rejection::Changed.into());
    }
    let key = MirroredKey {
        name: mirror.name.clone(),
    };
    let revision = context.get(&key)?.map_or(0, |row| row.revision);
    match &mirror.record {
        Some(record) if (1..=revision).contains(&record.revision) => return Err(Rejection::Changed.into()),
        Some(record) => context.put(&key, record),
        None => context.delete(&key),
    }
    context.changed(Table::Mirrored);
    Ok(())
}

/// Precedes a command that this site originates. Only the primary creates buckets and changes the covered ones.
/// The commands in a `Mirror` or `Batch` are exempt.
pub(super) fn admit_local<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &Command,
) -> Result<(), Stop> {
    let bucket = match command {
        Command::PutUser(put) => return revoke_dropped_keys(context, put),
        Command::IfUnchanged(guarded) => return admit_local(context, &guarded.edit.clone().into()),
        // Their tables have no revision for `pair::catalog_revision`.
        Command::PutFormerName(_) | Command::AssignHost(_) if pair::get(&*context.tx)?.is_some() => {
            context.changed(Table::Mirrored);
            return Ok(());
        }
        Command::CreateBucket(_) => None,
        Command::ConfigureBucket(configure) => match configure.bucket {
            BucketTarget::Existing(bucket) => Some(bucket),
            BucketTarget::New(_) => None,
        },
        Command::DeleteBucket(delete) => Some(delete.bucket),
        Command::SetVersioning(set) => Some(set.bucket),
        Command::SetBucketOwner(set) => Some(set.bucket),
        Command::PutDocument(put) if put.kind.follows_primary() => Some(put.bucket),
        _ => return Ok(()),
    };
    let pair = match bucket {
        Some(bucket) => pair::covering(&*context.tx, bucket)?,
        None => pair::get(&*context.tx)?.filter(|pair| pair.peer.is_some()),
    };
    if pair.is_some_and(|pair| pair.state != PairState::Primary) {
        return Err(Rejection::Standby.into());
    }
    Ok(())
}

fn revoke_dropped_keys<T: ReadTables>(context: &mut Context<'_, '_, T>, put: &PutUser) -> Result<(), Stop> {
    let shared = pair::entry_row(&*context.tx, format!("user/{}", put.name))?.keys;
    let mut dropped = queries::user(&*context.tx, &put.name)?.unwrap_or_default().keys;
    let is_kept = |id: &str| {
        put.user
            .iter()
            .flat_map(|user| &user.keys)
            .any(|key| key.id == id)
    };
    dropped.retain(|key| shared.contains(&key.id) && !is_kept(&key.id));
    let ids = dropped.iter().map(|key| Credential::AccessKey(&key.id).id());
    super::secrets::revoke(context, ids.collect())
}
