//! `backends lost`, and what `status` says of copies.

use api::port::admin::{Error, ListLosses, Loss, LossPage, Problem};
use raft_machine::ReadTables;
use raft_machine::queries::{self, LostContent};
use raft_types::BackendId;
use raft_types::records::{BackendRecord, BackendState, WorkKind};

use super::office::{Office, backend_named, fault};

/// Rows read for one answer. An object costs two, so with the longest keys the answer stays below 4 MiB.
const ROWS_PER_ANSWER: usize = 5_000;
/// Rows of work that are looked at: a millisecond of reading, and more than a busy cluster has uploads under way.
const WORK_LOOKED_AT: usize = 1_000;

impl Office {
    pub(super) async fn losses(&self, request: ListLosses) -> Result<LossPage, Error> {
        self.ask(move |tables| page(tables, &request)).await
    }
}

/// What `status` says while anything is lost, or has fewer sound copies than it should.
pub(super) fn problems(tables: &impl ReadTables) -> Result<Vec<Problem>, Error> {
    let mut found = Vec::new();
    for &kind in WorkKind::ALL {
        let what = match kind {
            WorkKind::Missing => "objects lack copies: `holdfast admin jobs` says what repair waits for",
            WorkKind::Suspect => {
                "copies were found missing or damaged: `holdfast admin backends lost` lists what has no other"
            }
            WorkKind::Lost => "objects were lost with a backend: `holdfast admin backends lost` lists them",
        };
        found.extend(has_work(tables, kind)?.then(|| Problem {
            node: None,
            what: what.to_owned(),
        }));
    }
    Ok(found)
}

/// What `status` says once so many backends were given up that no object can have its copies. No work row tells that.
pub(super) fn too_few_backends(backends: &[(BackendId, BackendRecord)], factor: u32) -> Option<Problem> {
    let stays = |row: &BackendRecord| matches!(row.state, BackendState::Attaching | BackendState::Active);
    let staying = backends.iter().filter(|(_, row)| stays(row)).count();
    (staying < backends.len() && staying < factor as usize).then(|| Problem {
        node: None,
        what: format!(
            "objects lack copies: replication.factor is {factor}, and only {staying} of the backends stay; add one, or \
             lower the factor"
        ),
    })
}

/// A copy that its upload still writes is no work yet.
fn has_work(tables: &impl ReadTables, kind: WorkKind) -> Result<bool, Error> {
    let rows = queries::work(tables, kind, None, WORK_LOOKED_AT).map_err(fault)?;
    Ok(rows.iter().any(|(_, work)| work.pending.is_empty()))
}

fn page(tables: &impl ReadTables, request: &ListLosses) -> Result<LossPage, Error> {
    let from = hex::decode(&request.from)
        .map_err(|_| Error::Invalid("no page of losses begins there".to_owned()))?;
    let rows = queries::backends(tables).map_err(fault)?.into_iter();
    // Two backends that are given up at once must not count on each other's copies.
    let is_gone = if request.without.is_some() {
        BackendRecord::is_fenced
    } else {
        BackendRecord::is_abandoned
    };
    let mut gone: Vec<_> = rows.filter_map(|(id, row)| is_gone(&row).then_some(id)).collect();
    if let Some(name) = &request.without {
        gone.push(backend_named(tables, name)?.0);
    }
    if gone.is_empty() && !has_work(tables, WorkKind::Lost)? && !has_work(tables, WorkKind::Suspect)? {
        return Ok(LossPage::default());
    }
    let page = queries::losses(tables, &gone, &from, ROWS_PER_ANSWER).map_err(fault)?;
    let mut losses = Vec::new();
    for loss in page.losses {
        // The uploads of a deleted bucket are nobody's.
        let Some(bucket) = queries::bucket(tables, loss.bucket).map_err(fault)? else {
            continue;
        };
        losses.push(Loss {
            bucket: bucket.name.to_string(),
            key: String::from_utf8_lossy(loss.key.as_bytes()).into_owned(),
            version: match loss.content {
                LostContent::Version(version) => Some(version.to_string()),
                LostContent::Upload(_) => None,
            },
            bytes: loss.bytes,
        });
    }
    Ok(LossPage {
        losses,
        next: page.next.map(hex::encode),
    })
}
