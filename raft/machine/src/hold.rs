//! The hold on destructive jobs after a restore, a rebuild or a recovery.
//!
//! A recovered state can be older than the backends and remotes, so work that it considers due may destroy newer data.
//! The hold is a row of the `jobs` table, which every level from 4 can store and change.

use std::collections::BTreeSet;

use bytes::Bytes;
use raft_types::commands::JobChange;
use raft_types::keys::JobKey;
use raft_types::records::JobRecord;
use raft_types::rules::JobRow;
use raft_types::{Command, Feature, MillisUtc};

use crate::{Fault, ReadTables, job_rows, queries};

const ROW: JobRow<'static> = JobRow::RecoveryHold;

/// A hold that is in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryHold {
    /// The last log index of the recovery. Later changes were made by clients and operators who see the present.
    pub index: u64,
    /// No timestamp of the recovered state is later than this.
    pub time: MillisUtc,
    resumed: BTreeSet<String>,
}

impl RecoveryHold {
    /// The row that holds every job.
    pub(crate) fn row(index: u64, time: MillisUtc) -> (JobKey, JobRecord) {
        let hold = Self {
            index,
            time,
            resumed: BTreeSet::new(),
        };
        let record = JobRecord {
            paused: true,
            cursor: hold.encode(),
            ..JobRecord::default()
        };
        (ROW.key(), record)
    }

    /// The hold, unless all jobs were resumed. Below level 4 none could be, and no job deletes objects.
    pub fn read(tables: &impl ReadTables) -> Result<Option<Self>, Fault> {
        let record = job_rows::record(tables, ROW)?;
        if !record.paused || !queries::has_feature(tables, Feature::JobControl)? {
            return Ok(None);
        }
        Self::decode(&record.cursor)
            .map(Some)
            .ok_or_else(|| job_rows::damaged(ROW))
    }

    /// The hold, unless this job was resumed.
    pub fn on(tables: &impl ReadTables, job: &str) -> Result<Option<Self>, Fault> {
        Ok(Self::read(tables)?.filter(|hold| hold.holds(job)))
    }

    /// Whether the job has yet to be resumed.
    pub fn holds(&self, job: &str) -> bool {
        !self.resumed.contains(job)
    }

    /// The command that resumes some jobs. It is rejected if the hold has changed since it was read.
    pub fn resume(&self, jobs: &[String]) -> Command {
        let mut next = self.clone();
        next.resumed.extend(jobs.iter().cloned());
        ROW.compare_and_set(self.encode(), next.encode())
    }

    /// The command that ends the hold.
    pub fn end() -> Command {
        ROW.control(JobChange::Resume)
    }

    fn encode(&self) -> Bytes {
        let mut words = vec![self.index.to_string(), self.time.0.to_string()];
        words.extend(self.resumed.iter().cloned());
        words.join(" ").into()
    }

    fn decode(cursor: &[u8]) -> Option<Self> {
        let mut words = str::from_utf8(cursor).ok()?.split(' ');
        Some(Self {
            index: words.next()?.parse().ok()?,
            time: MillisUtc(words.next()?.parse().ok()?),
            resumed: words.map(str::to_owned).collect(),
        })
    }
}
