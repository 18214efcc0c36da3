//! Replaces a bucket's window with that of a site pair, and brings it back.

use raft_types::history::{HistoryKey, HistoryRecord, ImposedWindow, MAX_WINDOW, SiteWindow, Window};
use raft_types::pair::PairKey;
use raft_types::replication::SiteKey;
use raft_types::{BucketId, Feature, Rejection};

use super::{configure, set_window};
use crate::apply::context::Context;
use crate::apply::stop::Stop;
use crate::port::ReadTables;
use crate::{history, queries};

/// Protects the window, and makes it at least `millis` long.
pub(crate) fn impose<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    millis: u64,
) -> Result<(), Stop> {
    let before = history::record(&*context.tx, bucket)?;
    let window = Window {
        millis: before.window_millis.max(millis).min(MAX_WINDOW),
        is_protected: true,
    };
    set_window(context, bucket, Some(window))?;
    // A new pair can find the window of an earlier one.
    if matches!(before.site_window, Some(SiteWindow::Imposed(_))) {
        return Ok(());
    }
    let imposed = ImposedWindow {
        own: before.has_own_window.then(|| before.window()),
        last_loss: None,
    };
    remember(context, bucket, SiteWindow::Imposed(imposed))
}

/// Follows each version that enters the history. `record` is the stored one.
pub(super) fn note_loss<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    mut record: HistoryRecord,
) -> Result<(), Stop> {
    if let Some(SiteWindow::Imposed(imposed)) = &mut record.site_window
        && imposed.last_loss != Some(context.now)
        && receives(context)?
    {
        imposed.last_loss = Some(context.now);
        context.put(&HistoryKey { bucket }, &record);
    }
    Ok(())
}

/// Sets an admin's window, which no remembered one replaces.
pub(super) fn choose<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    own: Option<Window>,
) -> Result<(), Stop> {
    set_window(context, bucket, own)?;
    let has_received = history::record(&*context.tx, bucket)?.site_window.is_some()
        || context
            .get(&SiteKey { bucket })?
            .is_some_and(|site| site.is_protected);
    if !has_received {
        return Ok(());
    }
    let source = if receives(context)? {
        SiteWindow::Chosen
    } else {
        SiteWindow::Own
    };
    remember(context, bucket, source)
}

pub(super) fn end<T: ReadTables>(context: &mut Context<'_, '_, T>, bucket: BucketId) -> Result<(), Stop> {
    context.require(Feature::SiteWindows)?;
    let record = history::record(&*context.tx, bucket)?;
    let is_due = history::site_window_end(&*context.tx, &record)?.is_some_and(|end| end < context.now);
    let Some(SiteWindow::Imposed(imposed)) = record.site_window.filter(|_| is_due) else {
        return Err(Rejection::NoSuchRow.into());
    };
    set_window(context, bucket, imposed.own)?;
    remember(context, bucket, SiteWindow::Own)
}

fn receives<T: ReadTables>(context: &Context<'_, '_, T>) -> Result<bool, Stop> {
    Ok(context
        .get(&PairKey {})?
        .is_some_and(|pair| pair.state.receives()))
}

fn remember<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    source: SiteWindow,
) -> Result<(), Stop> {
    if queries::has_feature(&*context.tx, Feature::SiteWindows)? {
        configure(context, bucket, |record| record.site_window = Some(source))?;
    }
    Ok(())
}
