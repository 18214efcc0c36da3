//! A bucket's removals, newest first, in groups of consecutive seconds.
//!
//! Cursors only move forward, so a binary search finds the last second of a group, and one seek per second its first.
//! That start is exact even if the group has too many rows to count, and it is the time that undoes the whole group.

use std::ops::Range;

use raft_types::history::RemovalKey;
use raft_types::keys::KeyRange;
use raft_types::{BucketId, MillisUtc, ObjectKey, VersionId};

use super::object_at;
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

/// Bounds the work for one page.
#[derive(Clone, Copy, Debug)]
pub struct GroupLimits {
    /// Groups of a page.
    pub groups: usize,
    /// Removals that a page counts. With `seconds`, this also bounds the seeks.
    pub removals: u64,
    /// Seconds of a group.
    pub seconds: u64,
}

/// The versions that were removed in consecutive seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemovalGroup {
    /// In seconds since 1970.
    pub seconds: Range<u64>,
    /// Versions that nothing replaced.
    pub deleted: u64,
    /// Versions that a new one replaced.
    pub overwritten: u64,
    /// Whether some removals were not counted.
    pub has_more: bool,
    /// The key of the first removal.
    pub first_key: String,
}

/// One page of groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemovalGroups {
    /// Newest first.
    pub groups: Vec<RemovalGroup>,
    /// The second before which there are more removals.
    pub next: Option<u64>,
}

/// The newest groups within a range of seconds since 1970.
pub fn removal_groups(
    tables: &impl ReadTables,
    bucket: BucketId,
    seconds: Range<u64>,
    limits: GroupLimits,
) -> Result<RemovalGroups, Fault> {
    let mut page = RemovalGroups::default();
    let mut removals_left = limits.removals;
    let mut before = seconds.end;
    while let Some(last) = last_second(tables, bucket, seconds.start..before)? {
        if page.groups.len() == limits.groups || removals_left == 0 {
            page.next = Some(before);
            break;
        }
        let end = last + 1;
        let floor = seconds.start.max(end.saturating_sub(limits.seconds));
        let mut start = last;
        while start > floor && first_second(tables, bucket, start - 1..start)?.is_some() {
            start -= 1;
        }
        let group = count(tables, bucket, start..end, removals_left)?;
        removals_left -= group.deleted + group.overwritten;
        page.groups.push(group);
        before = start;
    }
    Ok(page)
}

fn key_range(bucket: BucketId, seconds: &Range<u64>) -> KeyRange {
    let bound = |second: u64| RemovalKey::bound(bucket, MillisUtc(second.saturating_mul(1000)));
    KeyRange {
        lower: bound(seconds.start),
        upper: bound(seconds.end),
    }
}

fn first_second(
    tables: &impl ReadTables,
    bucket: BucketId,
    seconds: Range<u64>,
) -> Result<Option<u64>, Fault> {
    if seconds.is_empty() {
        return Ok(None);
    }
    let first = rows::scan::<_, RemovalKey>(tables, &key_range(bucket, &seconds))?.peek()?;
    Ok(first.map(|(removal, _)| removal.time.seconds()))
}

fn last_second(
    tables: &impl ReadTables,
    bucket: BucketId,
    seconds: Range<u64>,
) -> Result<Option<u64>, Fault> {
    let mut end = seconds.end;
    let Some(mut found) = first_second(tables, bucket, seconds)? else {
        return Ok(None);
    };
    // `found` has a removal, and no second from `end` on has one.
    while found + 1 < end {
        let middle = u64::midpoint(found + 1, end);
        match first_second(tables, bucket, middle..end)? {
            Some(later) => found = later,
            None => end = middle,
        }
    }
    Ok(Some(found))
}

fn count(
    tables: &impl ReadTables,
    bucket: BucketId,
    seconds: Range<u64>,
    limit: u64,
) -> Result<RemovalGroup, Fault> {
    let range = key_range(bucket, &seconds);
    let mut removals = rows::scan::<_, RemovalKey>(tables, &range)?;
    let mut group = RemovalGroup {
        seconds,
        ..RemovalGroup::default()
    };
    while let Some((removal, record)) = removals.take()? {
        let counted = group.deleted + group.overwritten;
        if counted == limit {
            group.has_more = true;
            break;
        }
        if counted == 0 {
            record.key.as_str().clone_into(&mut group.first_key);
        }
        if is_overwrite(tables, &removal, &record.key)? {
            group.overwritten += 1;
        } else {
            group.deleted += 1;
        }
    }
    Ok(group)
}

/// Whether the log entry that removed the version also gave its key a new one.
fn is_overwrite(tables: &impl ReadTables, removal: &RemovalKey, key: &ObjectKey) -> Result<bool, Fault> {
    let next_entry = VersionId {
        index: removal.position.index + 1,
        position: 0,
        ..removal.position
    };
    let after = object_at(tables, removal.bucket, key, next_entry)?;
    Ok(after.is_some_and(|object| !object.record.version.precedes(removal.position)))
}

#[cfg(test)]
mod tests {
    use raft_types::Record;
    use raft_types::history::RemovalRecord;
    use raft_types::keys::RowKey;

    use super::*;
    use crate::MemoryTables;

    const LIMITS: GroupLimits = GroupLimits {
        groups: 50,
        removals: 100,
        seconds: 100,
    };

    /// The start, end and count of each group, and the page's `next`.
    fn list(seconds: Range<u64>, limits: GroupLimits) -> (Vec<[u64; 3]>, Option<u64>) {
        let mut tables = MemoryTables::default();
        let rows = [
            (1, 10_000),
            (1, 20_999),
            (1, 21_000),
            (1, 21_500),
            (1, 22_999),
            (1, 24_000),
            (2, 23_000),
        ];
        for (bucket, time) in rows {
            let version = VersionId::from_bytes([0; VersionId::LENGTH]);
            let key = RemovalKey {
                bucket: BucketId(bucket),
                time: MillisUtc(time),
                position: version,
                version,
            };
            let record = RemovalRecord {
                key: "a".parse().unwrap(),
            };
            tables.write([(key.to_bytes(), Some(record.encode()))]);
        }
        let page = removal_groups(&tables, BucketId(1), seconds, limits).unwrap();
        let groups = page
            .groups
            .iter()
            .map(|group| [group.seconds.start, group.seconds.end, group.deleted]);
        (groups.collect(), page.next)
    }

    #[test]
    fn consecutive_seconds_form_a_group() {
        assert_eq!(
            list(0..u64::MAX, LIMITS),
            (vec![[24, 25, 1], [20, 23, 4], [10, 11, 1]], None)
        );
        assert_eq!(list(21..24, LIMITS), (vec![[21, 23, 3]], None));
        assert_eq!(list(11..20, LIMITS), (Vec::new(), None));
    }

    #[test]
    fn limits_end_the_page_but_keep_the_start_of_a_group() {
        let few_removals = GroupLimits {
            removals: 2,
            ..LIMITS
        };
        assert_eq!(
            list(0..99, few_removals),
            (vec![[24, 25, 1], [20, 23, 1]], Some(20))
        );
        let one_short_group = GroupLimits {
            groups: 1,
            seconds: 2,
            ..LIMITS
        };
        assert_eq!(list(0..24, one_short_group), (vec![[21, 23, 3]], Some(21)));
    }
}
