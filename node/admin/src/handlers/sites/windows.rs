//! Tells a primary's admin which buckets still have the protected history window of a standby.

use std::collections::BTreeMap;

use node_common::human::moment;
use raft::View;
use raft_machine::{Fault, history, queries, replication};
use raft_types::MillisUtc;
use raft_types::history::SiteWindow;

const UNKNOWN: &str =
    "it was set below feature level 9, so it stays until `holdfast admin buckets history set`";

pub(super) fn warnings(view: &View, now: MillisUtc) -> Result<Vec<String>, Fault> {
    let mut by_end = BTreeMap::<String, Vec<String>>::new();
    for (id, bucket) in queries::buckets_after(view, None, usize::MAX)? {
        let record = history::record(view, id)?;
        let has_received = replication::site(view, id)?.is_some_and(|site| site.is_protected);
        // A new pair takes the window of a pair below level 9 for the bucket's own.
        let stays = matches!(record.site_window, Some(SiteWindow::Imposed(imposed)) if imposed.own == Some(record.window()));
        let end = match history::site_window_end(view, &record)? {
            Some(_) if stays => "the bucket's own window is the same".to_owned(),
            Some(end) if end < now => "job history now restores the bucket's own window".to_owned(),
            Some(end) => format!("the bucket's own window returns after {}", moment(end.0)),
            None if has_received && record.is_protected && record.site_window.is_none() => UNKNOWN.to_owned(),
            None => continue,
        };
        by_end.entry(end).or_default().push(bucket.name.to_string());
    }
    let lines = by_end.into_iter().map(|(end, names)| {
        let names = names.join(", ");
        format!("bucket {names}: a standby's protected history refuses writes when space runs out; {end}")
    });
    Ok(lines.collect())
}
