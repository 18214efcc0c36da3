//! Every kind of row in the `jobs` table, with its name and its rules.
//!
//! `ControlJob` stores any bytes under any name from feature level 4, so the table also holds small values that belong to
//! no job. Names and encodings are stored data, and never change. No row is ever deleted. That is harmless, because the
//! ids of buckets and backends are not reused.

use bytes::Bytes;

use crate::commands::{ControlJob, JobChange, MoveCursor};
use crate::keys::JobKey;
use crate::{BackendId, BucketId, Command, Incarnation};

/// A row of `jobs`. Its value is the row's cursor: a protobuf message, unless another encoding is named here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobRow<'a> {
    /// The pause, the run requests and the progress of a job that operators control. The cursor of `replicate` is a blob
    /// id, and that of `repair` is the state of its safety stop.
    Job(&'a str),
    /// The progress of the automatic backups, and the requests for a snapshot.
    BackupPosition,
    /// The garbage that was deleted early while no backup could be written.
    BackupOutage,
    /// The size of the backups on each backend.
    BackupSizes,
    /// The time before which a restore may lack data.
    RestoreFloor,
    /// Paused while the hold lasts. The index, the time and the resumed jobs, separated by spaces.
    RecoveryHold,
    /// The states that were read by the recovery that began this incarnation: a JSON map from incarnation to log index.
    RecoverySources(Incarnation),
    /// The fingerprint of the last recovery kit, as raw bytes.
    RecoveryKit,
    /// The alerts that are due or sent: a JSON array of `[is_sent, code, node, subject]`.
    Alerts,
    /// The expiry clock, as 8 big-endian bytes.
    ExpiryClock,
    /// The latest rewind of cluster time. Only the state machine writes it.
    LatestRewind,
    /// The last rewind that all buckets have merged.
    MergedRewind,
    /// The default retention that a migration copied, from which its copies are exempt.
    CopiedLock(BucketId),
    /// The latest undeletes and snapshot restores of a bucket.
    Restores(BucketId),
    /// The comparisons of a replicated bucket with its peer, and the requests to wake it.
    Comparisons(BucketId),
    /// At a primary site, the exceptions to the order of a bucket's removals.
    RemovalOrder(BucketId),
    /// At a standby site, how far a bucket is complete.
    Completeness(BucketId),
    /// At a standby site, the primary's latest leader, and whether a second primary has reported.
    PrimaryTerm,
    /// The requests to check a directory for lost replicas, and the progress of the check.
    Recheck(BackendId),
    /// When the current outage of a backend began.
    Outage(BackendId),
    /// The events of a backend that wait for delivery, and what the last ones reported.
    BackendEvents(BackendId),
    /// The finished replicas without a row that sweeps have kept on a backend.
    KeptReplicas(BackendId),
    /// What the named work has spent of a backend's budgets this month.
    Spending(&'a str, BackendId),
    /// The committed value of a backend's marker.
    Marker(BackendId),
    /// What the cluster knows of other histories on its backends.
    MarkerConflict,
    /// The backends at which deletions wait after a cold start.
    DeletionWait,
}

/// What a restore, a rebuild or `holdfast recover` does with a row's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnRecovery {
    /// It stays as the recovered state has it.
    Kept,
    /// The new incarnation starts without it. The row's pause and run requests stay.
    Cleared,
}

/// What a reader gets if a row's value cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDamage {
    /// An error. For values whose absence could delete, overwrite or expose data.
    Fail,
    /// No value, and the next write repairs the row. For values whose absence only repeats work or protects more.
    Absent,
}

impl<'a> JobRow<'a> {
    /// The backup job, whose name is also that of its row.
    pub const BACKUP_JOB: &'static str = "backup";

    /// The repair job, whose run requests also end the wait for a backend.
    pub const REPAIR_JOB: &'static str = "repair";

    /// The stored name.
    pub fn name(self) -> String {
        match self {
            Self::Job(name) => name.to_owned(),
            Self::BackupPosition => Self::BACKUP_JOB.to_owned(),
            Self::BackupOutage => "backup-outage".to_owned(),
            Self::BackupSizes => "backup-sizes".to_owned(),
            Self::RestoreFloor => "restore-floor".to_owned(),
            Self::RecoveryHold => "recovery-hold".to_owned(),
            Self::RecoverySources(incarnation) => format!("recovery-sources-{incarnation}"),
            Self::RecoveryKit => "recovery-kit".to_owned(),
            Self::Alerts => "alerts".to_owned(),
            Self::ExpiryClock => "expiry_clock".to_owned(),
            Self::LatestRewind => "clock_rewind".to_owned(),
            Self::MergedRewind => "rewind-clock".to_owned(),
            Self::CopiedLock(bucket) => format!("copied-lock/{bucket}"),
            Self::Restores(bucket) => format!("restores/{bucket}"),
            Self::Comparisons(bucket) => format!("replication-wake/{bucket}"),
            Self::RemovalOrder(bucket) => format!("removal-order/{bucket}"),
            Self::Completeness(bucket) => format!("completeness/{bucket}"),
            Self::PrimaryTerm => "primary-term".to_owned(),
            Self::Recheck(backend) => format!("recheck/{backend}"),
            Self::Outage(backend) => format!("outage/{backend}"),
            Self::BackendEvents(backend) => format!("backend-events/{backend}"),
            Self::KeptReplicas(backend) => format!("kept-replicas/{backend}"),
            Self::Spending(work, backend) => format!("{work}-spending/{backend}"),
            Self::Marker(backend) => format!("marker-{backend}"),
            Self::MarkerConflict => "marker-conflict".to_owned(),
            Self::DeletionWait => "deletion-wait".to_owned(),
        }
    }

    /// The inverse of [`name`](Self::name). A name that no other kind has is a job's.
    pub fn parse(name: &'a str) -> Self {
        let id = name.rsplit(['/', '-']).next().unwrap_or_default();
        let bucket = BucketId(id.parse().unwrap_or(0));
        let backend = BackendId(id.parse().unwrap_or(0));
        let work = name.rsplit_once('-').map_or("", |(work, _)| work);
        let candidates = [
            Self::BackupPosition,
            Self::BackupOutage,
            Self::BackupSizes,
            Self::RestoreFloor,
            Self::RecoveryHold,
            Self::RecoveryKit,
            Self::Alerts,
            Self::ExpiryClock,
            Self::LatestRewind,
            Self::MergedRewind,
            Self::CopiedLock(bucket),
            Self::Restores(bucket),
            Self::Comparisons(bucket),
            Self::RemovalOrder(bucket),
            Self::Completeness(bucket),
            Self::PrimaryTerm,
            Self::Recheck(backend),
            Self::Outage(backend),
            Self::BackendEvents(backend),
            Self::KeptReplicas(backend),
            Self::Spending(work, backend),
            Self::Marker(backend),
            Self::MarkerConflict,
            Self::DeletionWait,
        ];
        let sources = id.parse().ok().map(Self::RecoverySources);
        let found = candidates
            .into_iter()
            .chain(sources)
            .find(|row| row.name() == name);
        found.unwrap_or(Self::Job(name))
    }

    /// The rule that the last step of every recovery applies.
    pub fn on_recovery(self) -> OnRecovery {
        match self {
            // Each incarnation has its own backups, markers and hold.
            Self::BackupPosition | Self::BackupOutage | Self::Marker(_) | Self::RecoveryHold => {
                OnRecovery::Cleared
            }
            // A recovery takes the backends from any other instance of the cluster.
            Self::DeletionWait => OnRecovery::Cleared,
            // The recovered alerts may have ended long ago. Open problems are announced again.
            Self::Alerts => OnRecovery::Cleared,
            // The backend may have returned since the recovered state.
            Self::Outage(_) => OnRecovery::Cleared,
            // These name the positions or the incarnation that they apply to.
            Self::RemovalOrder(_) | Self::Completeness(_) | Self::PrimaryTerm => OnRecovery::Kept,
            // The times of the recovered rows are relative to these. An old expiry clock only ends data later.
            Self::ExpiryClock | Self::LatestRewind | Self::MergedRewind => OnRecovery::Kept,
            // These name the incarnation, goal, lock or settings that they apply to, and their readers compare that.
            Self::MarkerConflict | Self::Comparisons(_) | Self::CopiedLock(_) | Self::RecoveryKit => {
                OnRecovery::Kept
            }
            // Endpoints then learn that a circuit has closed. They may get an event again, with the same id.
            Self::BackendEvents(_) => OnRecovery::Kept,
            // It names its incarnation. A recovery adopts those replicas, or quarantines them.
            Self::KeptReplicas(_) => OnRecovery::Kept,
            // It describes the history of the recovered state.
            Self::Restores(_) => OnRecovery::Kept,
            // Later recoveries order the branches of history by it.
            Self::RecoverySources(_) => OnRecovery::Kept,
            // Work resumes from the recovered progress. The restore's report names the pauses that it takes back.
            Self::Job(_) | Self::Recheck(_) | Self::Spending(..) | Self::BackupSizes | Self::RestoreFloor => {
                OnRecovery::Kept
            }
        }
    }

    /// The rule for a value that cannot be decoded.
    pub fn on_damage(self) -> OnDamage {
        match self {
            // Served run requests would count again, and rewrite objects without an operator's request.
            Self::Job("encrypt-existing" | "decrypt-existing") => OnDamage::Fail,
            // Each of these stops, bounds or records deletions.
            Self::BackupPosition
            | Self::BackupOutage
            | Self::RestoreFloor
            | Self::RecoveryHold
            | Self::ExpiryClock
            | Self::LatestRewind
            | Self::Marker(_)
            | Self::DeletionWait
            | Self::MarkerConflict => OnDamage::Fail,
            // It says which site was the primary, which decides a promotion.
            Self::Comparisons(_) => OnDamage::Fail,
            // Removals then wait, and status claims nothing.
            Self::RemovalOrder(_) | Self::Completeness(_) => OnDamage::Absent,
            // The leader stores it again, from its own observation.
            Self::Outage(_) => OnDamage::Absent,
            // A circuit that is still open, or a quota that is still nearly full, is reported again.
            Self::BackendEvents(_) => OnDamage::Absent,
            // Open problems are announced again.
            Self::Alerts => OnDamage::Absent,
            // The replicas then stay without being counted.
            Self::KeptReplicas(_) => OnDamage::Absent,
            // The next report writes it again, and two running primaries renew their conflict.
            Self::PrimaryTerm => OnDamage::Absent,
            // Earlier restores are then not listed.
            Self::Restores(_) => OnDamage::Absent,
            // Copies then get the bucket's default retention.
            Self::CopiedLock(_) => OnDamage::Absent,
            // A later recovery then keeps only the access that both states give.
            Self::RecoverySources(_) => OnDamage::Absent,
            // The work is repeated, within the backends' budgets.
            Self::Job(_)
            | Self::BackupSizes
            | Self::RecoveryKit
            | Self::MergedRewind
            | Self::Recheck(_)
            | Self::Spending(..) => OnDamage::Absent,
        }
    }

    /// The row's key in the table.
    pub fn key(self) -> JobKey {
        JobKey { name: self.name() }
    }

    /// The command that changes the row.
    pub fn control(self, change: JobChange) -> Command {
        Command::ControlJob(ControlJob {
            job: self.name(),
            change,
        })
    }

    /// The command that stores the value `to`. It is rejected unless the row holds `from`.
    pub fn compare_and_set(self, from: Bytes, to: Bytes) -> Command {
        self.control(JobChange::MoveCursor(MoveCursor { from, to }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_names_are_pinned() {
        let bucket = BucketId(5_000_000_000);
        let backend = BackendId(12);
        let incarnation = Incarnation {
            counter: crate::IncarnationCounter(2),
            tag: 255,
        };
        for (row, name) in [
            (JobRow::Job("replicate-buckets"), "replicate-buckets"),
            (JobRow::BackupPosition, "backup"),
            (JobRow::BackupOutage, "backup-outage"),
            (JobRow::BackupSizes, "backup-sizes"),
            (JobRow::RestoreFloor, "restore-floor"),
            (JobRow::RecoveryHold, "recovery-hold"),
            (
                JobRow::RecoverySources(incarnation),
                "recovery-sources-0000000200000000000000ff",
            ),
            (JobRow::RecoveryKit, "recovery-kit"),
            (JobRow::Alerts, "alerts"),
            (JobRow::ExpiryClock, "expiry_clock"),
            (JobRow::LatestRewind, "clock_rewind"),
            (JobRow::MergedRewind, "rewind-clock"),
            (JobRow::CopiedLock(bucket), "copied-lock/5000000000"),
            (JobRow::Comparisons(bucket), "replication-wake/5000000000"),
            (JobRow::RemovalOrder(bucket), "removal-order/5000000000"),
            (JobRow::Completeness(bucket), "completeness/5000000000"),
            (JobRow::Restores(bucket), "restores/5000000000"),
            (JobRow::PrimaryTerm, "primary-term"),
            (JobRow::Recheck(backend), "recheck/12"),
            (JobRow::Outage(backend), "outage/12"),
            (JobRow::BackendEvents(backend), "backend-events/12"),
            (JobRow::KeptReplicas(backend), "kept-replicas/12"),
            (JobRow::Spending("scrub", backend), "scrub-spending/12"),
            (
                JobRow::Spending("backup-read", backend),
                "backup-read-spending/12",
            ),
            (JobRow::Marker(backend), "marker-12"),
            (JobRow::MarkerConflict, "marker-conflict"),
            (JobRow::DeletionWait, "deletion-wait"),
        ] {
            assert_eq!(row.name(), name);
            assert_eq!(JobRow::parse(name), row);
        }
    }
}
