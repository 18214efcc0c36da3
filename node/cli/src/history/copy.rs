//! `holdfast admin snapshots copy`.

use api_admin::proto::CopySnapshotRequest;

use super::connection::Connection;
use super::tally::Tally;
use crate::follow::Follower;
use crate::table::{bytes, counted};
use crate::{AdminError, OutputFormat};

pub(super) async fn run(
    mut node: Connection<'_>,
    request: CopySnapshotRequest,
    dry_run: bool,
    form: OutputFormat,
) -> Result<(), AdminError> {
    let mut tally = Tally::preview();
    Box::pin(all_pages(&mut node, request.clone(), &mut tally)).await?;
    if !dry_run {
        tally = tally.for_real_run();
        Box::pin(all_pages(&mut node, request, &mut tally)).await?;
    }
    form.write(&tally, |tally| tally.show_as(verb(tally)))?;
    tally.check_complete()
}

fn verb(tally: &Tally) -> &'static str {
    if tally.dry_run { "would copy" } else { "copied" }
}

async fn all_pages(
    node: &mut Connection<'_>,
    mut request: CopySnapshotRequest,
    tally: &mut Tally,
) -> Result<(), AdminError> {
    let mut follower = Follower::new();
    loop {
        let page = if tally.dry_run {
            node.call(async |client| client.preview_snapshot_copy(request.clone()).await)
                .await?
        } else {
            node.call(async |client| client.copy_snapshot(request.clone()).await)
                .await?
        };
        tally.add(page);
        request.after.clone_from(&tally.sum.next);
        request.growth = tally.sum.growth;
        if request.after.is_none() {
            return Ok(());
        }
        let objects = counted(tally.changes(), "object");
        follower.show(
            1,
            1,
            format!("{} {objects} ({})", verb(tally), bytes(tally.sum.bytes)),
        );
    }
}
