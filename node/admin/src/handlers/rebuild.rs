//! `rebuild`: shows the report of `holdfast rebuild`, and accepts or deletes it.

use api_admin::AdminCaller;
use api_admin::proto::{Finding, FindingCount, ListFindingsRequest, Rebuild};
use node_common::audit;
use node_common::findings::{self, Code};
use raft_machine::{ReadTables, queries};
use raft_types::commands::{AcceptRebuild, ForgetRebuild};
use raft_types::records::FindingKind;
use raft_types::{Command, Outcome};

use crate::base::error::Error;
use crate::base::service::AdminService;

/// Report entries per response: under 2 MiB with the longest keys, half the message size limit.
const PAGE: usize = 1_000;

/// Reason shown to admins for anything blocked by an unaccepted rebuild.
pub(crate) const PENDING: &str = "the cluster was rebuilt, and is read-only and deletes nothing until `holdfast admin backups rebuild accept`";

impl AdminService {
    pub(crate) async fn rebuild(&self) -> Result<Rebuild, Error> {
        self.query(last_rebuild).await
    }

    pub(crate) async fn findings(&self, request: ListFindingsRequest) -> Result<Vec<Finding>, Error> {
        let Some(&kind) = FindingKind::ALL.iter().find(|kind| kind.name() == request.kind) else {
            return Err(Error::Invalid(format!(
                "unknown report entry kind {:?}; `rebuild` lists the kinds",
                request.kind
            )));
        };
        let page = self.query(move |tables| Ok(queries::findings(tables, kind, request.after, PAGE)?));
        let findings = page.await?.into_iter().map(|(number, record)| Finding {
            kind: kind.name().to_owned(),
            number,
            bucket: record.bucket,
            key: record.key,
            upload: record.upload.map(|upload| upload.to_string()),
            part: record.part.map(|part| part.get().into()),
            write: record.blob.map(|blob| blob.to_string()),
            size: record.size,
            written_ms: record.written.map(|at| at.0),
            detail: record.detail,
        });
        Ok(findings.collect())
    }

    pub(crate) async fn accept_rebuild(&self, admin: &AdminCaller) -> Result<Rebuild, Error> {
        // If a rebuild exists, the feature level supports this command.
        self.rebuild().await?;
        let accepted = self
            .metadata
            .execute(Command::AcceptRebuild(AcceptRebuild {}))
            .await;
        match accepted? {
            Outcome::Done => {
                audit!(WARN, "admin.rebuild.accept", %admin, "admin accepted the rebuild; writes and deletions are enabled");
            }
            outcome => {
                return Err(Error::Internal(format!(
                    "unexpected outcome of AcceptRebuild: {outcome:?}"
                )));
            }
        }
        self.rebuild().await
    }

    pub(crate) async fn forget_rebuild(&self, admin: &AdminCaller) -> Result<Rebuild, Error> {
        let rebuild = self.rebuild().await?;
        self.refuse_before_accept().await?;
        audit!(INFO, "admin.rebuild.forget", %admin, "admin requested deletion of the rebuild report");
        // This terminates: each step deletes entries, and none are added.
        loop {
            let step = self
                .metadata
                .execute(Command::ForgetRebuild(ForgetRebuild {}))
                .await;
            match step? {
                Outcome::Released(step) if step.finished => return Ok(rebuild),
                Outcome::Released(_) => {}
                outcome => {
                    return Err(Error::Internal(format!(
                        "unexpected outcome of ForgetRebuild: {outcome:?}"
                    )));
                }
            }
        }
    }

    /// Refuses with a readable message what the state machine would reject anyway.
    pub(crate) async fn refuse_before_accept(&self) -> Result<(), Error> {
        if self.query(|tables| Ok(queries::rebuild_pending(tables)?)).await? {
            return Err(Error::Refused(PENDING.to_owned()));
        }
        Ok(())
    }
}

/// Reports a read-only, unaccepted rebuild as a problem.
pub(crate) fn problem(tables: &impl ReadTables) -> Result<Option<findings::Finding>, Error> {
    let is_pending = queries::rebuild_pending(tables)?;
    Ok(is_pending.then(|| findings::Finding::new(Code::RebuildPending, PENDING)))
}

fn last_rebuild(tables: &impl ReadTables) -> Result<Rebuild, Error> {
    let Some(record) = queries::rebuild(tables)? else {
        return Err(Error::NotFound(
            "no rebuild found: this cluster was not rebuilt, or the report was deleted".to_owned(),
        ));
    };
    let count = |&kind: &FindingKind| FindingCount {
        kind: kind.name().to_owned(),
        count: record.count(kind),
        meaning: meaning(kind).to_owned(),
    };
    Ok(Rebuild {
        began_ms: record.began.0,
        backup_index: record.backup_index,
        accepted_ms: record.accepted.map(|at| at.0),
        findings: FindingKind::ALL.iter().map(count).collect(),
    })
}

fn meaning(kind: FindingKind) -> &'static str {
    match kind {
        FindingKind::Object => {
            "undeleted, or recovered from its footer; it may have been deleted, or rejected by a precondition"
        }
        FindingKind::Part => "recovered into an open upload, which may have been completed or aborted",
        FindingKind::Superseded => "left out because a later write replaced it",
        FindingKind::Skipped => "left out based on the backup or an operator's option",
        FindingKind::Incomplete => "left out because one of its blobs has no intact replica",
        FindingKind::Unreadable => "a replica that is damaged, or whose key is gone",
        FindingKind::Missing => "in the backup, but its data is gone: deleted since, or lost",
        FindingKind::Bucket => "its owner, name or configuration may differ from the original",
        FindingKind::Restored => "restored from the backup; it may have been deleted since",
    }
}
