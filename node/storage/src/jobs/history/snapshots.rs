//! Decides which snapshots of a bucket to create and delete.

use std::cmp::Reverse;

use jiff::Timestamp;
use raft_types::MillisUtc;
use raft_types::history::{
    CreateSnapshot, DeleteSnapshot, HistoryChange, Schedule, SnapshotName, SnapshotRecord,
};

use crate::metadata::ExpiryTime;

const DAY: u64 = 24 * 60 * 60;

type Snapshot = (SnapshotName, SnapshotRecord);

pub(super) fn due(
    schedule: Schedule,
    snapshots: &[Snapshot],
    agreed: MillisUtc,
    expiry: ExpiryTime,
) -> Vec<HistoryChange> {
    let expired = snapshots
        .iter()
        .filter(|(_, record)| record.expires.is_some_and(|at| expiry.has_reached(at)));
    let mut changes: Vec<_> = expired.map(delete).collect();
    let second = agreed.seconds();
    // 1970 began on a Thursday.
    let monday = second.saturating_sub((second / DAY + 3) % 7 * DAY);
    for (count, prefix, format, second) in [
        (schedule.hourly, "hourly-", "%Y%m%d-%H", second),
        (schedule.daily, "daily-", "%Y%m%d", second),
        (schedule.weekly, "weekly-", "%Y%m%d", monday),
        (schedule.monthly, "monthly-", "%Y%m", second),
    ] {
        let Some(name) = name_at(prefix, format, second).filter(|_| count > 0) else {
            continue;
        };
        let mut scheduled: Vec<_> = snapshots
            .iter()
            .filter(|(other, record)| record.is_scheduled && other.as_str().starts_with(prefix))
            .collect();
        if scheduled.iter().any(|(other, _)| *other == name) {
            // A snapshot displaces others only once the expiry clock has reached it.
            scheduled.retain(|(_, record)| expiry.has_reached(record.at.time));
            // The current one stays even if the clock has gone back, or it would be created again.
            scheduled.sort_by_key(|(other, record)| (*other != name, Reverse(record.at.position)));
            changes.extend(scheduled.into_iter().skip(count as usize).map(delete));
        } else {
            changes.push(HistoryChange::CreateSnapshot(CreateSnapshot {
                name,
                at: None,
                expires: None,
                is_scheduled: true,
            }));
        }
    }
    changes
}

fn name_at(prefix: &str, format: &str, second: u64) -> Option<SnapshotName> {
    let time = Timestamp::from_second(second.cast_signed()).ok()?;
    SnapshotName::new(format!("{prefix}{}", time.strftime(format))).ok()
}

fn delete((name, record): &Snapshot) -> HistoryChange {
    HistoryChange::DeleteSnapshot(DeleteSnapshot {
        name: name.clone(),
        position: record.at.position,
    })
}

#[cfg(test)]
mod tests {
    use raft_machine::history::PRESENT;
    use raft_types::VersionId;
    use raft_types::history::Point;

    use super::*;

    /// Wednesday, 2025-12-17 19:33:20 UTC.
    const NOW: MillisUtc = MillisUtc(1_766_000_000_000);

    fn daily(day: u64) -> Snapshot {
        let at = Point {
            position: VersionId {
                index: day,
                ..PRESENT
            },
            time: NOW,
        };
        let record = SnapshotRecord {
            at,
            expires: None,
            is_scheduled: true,
        };
        (SnapshotName::new(format!("daily-202512{day}")).unwrap(), record)
    }

    fn plan(schedule: Schedule, snapshots: &[Snapshot]) -> Vec<String> {
        let describe = |change| match change {
            HistoryChange::CreateSnapshot(create) => format!("+{}", create.name),
            HistoryChange::DeleteSnapshot(delete) => format!("-{}", delete.name),
            other => panic!("{other:?}"),
        };
        due(schedule, snapshots, NOW, ExpiryTime::assumed(NOW.0))
            .into_iter()
            .map(describe)
            .collect()
    }

    #[test]
    fn names_give_the_start_of_the_period() {
        let all = Schedule {
            hourly: 1,
            daily: 1,
            weekly: 1,
            monthly: 1,
        };
        assert_eq!(
            plan(all, &[]),
            [
                "+hourly-20251217-19",
                "+daily-20251217",
                "+weekly-20251215",
                "+monthly-202512"
            ]
        );
    }

    #[test]
    fn nothing_is_deleted_ahead_of_the_expiry_clock() {
        let one = Schedule {
            daily: 1,
            ..Schedule::default()
        };
        let earlier = MillisUtc(NOW.0 - 1);
        let mut snapshots = [16, 17].map(daily);
        snapshots[0].1.at.time = earlier;
        assert_eq!(plan(one, &snapshots), ["-daily-20251216"]);
        snapshots[0].1.expires = Some(NOW);
        assert!(due(one, &snapshots, NOW, ExpiryTime::assumed(earlier.0)).is_empty());
    }

    #[test]
    fn only_replaced_or_expired_snapshots_are_deleted() {
        let two = Schedule {
            daily: 2,
            ..Schedule::default()
        };
        let mut snapshots = [13, 14, 15, 16, 17].map(daily);
        snapshots[0].1.is_scheduled = false;
        assert_eq!(plan(two, &snapshots[..4]), ["+daily-20251217"]);
        assert_eq!(plan(two, &snapshots), ["-daily-20251215", "-daily-20251214"]);
        snapshots[0].1.expires = Some(NOW);
        assert_eq!(plan(Schedule::default(), &snapshots), ["-daily-20251213"]);
    }
}
