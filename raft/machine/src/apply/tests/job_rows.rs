//! The values in the `jobs` table: their stored bytes, damage and recovery.

use bytes::Bytes;
use raft_types::commands::JobChange;
use raft_types::rules::JobRow;
use raft_types::{BackendId, MillisUtc, Outcome};

use super::fixture::Machine;
use crate::apply::RecoveryStep;
use crate::{MemoryTables, RecoveryHold, job_rows, queries};

#[test]
fn recovery_clears_only_the_values_of_the_old_incarnation() {
    let mut machine = Machine::ready();
    let rows = [
        (JobRow::BackupPosition, ""),
        (JobRow::BackupOutage, ""),
        (JobRow::Marker(BackendId(1)), ""),
        (JobRow::MarkerConflict, "8 bytes."),
        (JobRow::ExpiryClock, "8 bytes."),
        (JobRow::RestoreFloor, "8 bytes."),
        (JobRow::CopiedLock(machine.bucket), "8 bytes."),
        (JobRow::Job("scrub"), "8 bytes."),
    ];
    for (row, _) in rows {
        machine.done(row.compare_and_set(Bytes::new(), "8 bytes.".into()));
        machine.done(row.control(JobChange::Run));
    }
    let ([outcome], tables) = machine.recover_copy([RecoveryStep::HoldJobs]);
    assert_eq!(outcome, Outcome::Done);
    for (row, expected) in rows {
        let record = job_rows::record(&tables, row).unwrap();
        assert_eq!(record.cursor, expected, "{row:?}");
        assert_eq!(record.runs_requested, 1, "{row:?}");
    }
    assert!(RecoveryHold::on(&tables, "collect").unwrap().is_some());
}

#[test]
fn a_damaged_expiry_clock_does_not_fall_back_to_cluster_time() {
    let read =
        |bytes: &[u8]| queries::expiry_clock(&MemoryTables::with_job_value(JobRow::ExpiryClock, bytes));
    assert_eq!(read(&[]).unwrap(), None);
    assert_eq!(read(&[0, 0, 0, 0, 0, 0, 1, 2]).unwrap(), Some(MillisUtc(258)));
    assert!(read(&[1, 2]).is_err());
}

#[test]
fn stored_bytes_of_the_hold_are_pinned() {
    let mut machine = Machine::ready();
    let row = JobRow::RecoveryHold;
    machine.done(row.control(JobChange::Pause(String::new())));
    assert!(RecoveryHold::read(&machine.tables).is_err());

    machine.done(row.compare_and_set(Bytes::new(), "7 9 sweep".into()));
    let hold = RecoveryHold::read(&machine.tables).unwrap().unwrap();
    assert_eq!((hold.index, hold.time), (7, MillisUtc(9)));
    machine.done(hold.resume(&["collect".to_owned()]));
    assert_eq!(
        job_rows::record(&machine.tables, row).unwrap().cursor,
        "7 9 collect sweep"
    );
}
