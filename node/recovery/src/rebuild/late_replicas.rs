//! Puts late replicas between the other writes of their key.
//!
//! A late replica has an id directly beneath the log entry of the next newer version. The other footers record only
//! where their writes began, so an order stamp cannot express that place. Its footer names that version and the current
//! one instead, and it goes before the first write that is known to be newer. A wrong guess by time puts it too low,
//! where it hides no newer version.

use node_crypto::footer::Order;
use node_storage::objects::LatePlace;
use raft_types::IncarnationCounter;

use super::Forks;
use super::write::Write;

/// Inserts `late` into `writes`, which are of the same key and oldest first.
pub(super) fn insert(writes: &mut Vec<Write>, mut late: Vec<Write>, forks: &Forks) {
    late.sort_by_key(|write| {
        let rewritten_at = write.rewrite.as_ref().map(|rewrite| rewrite.index);
        (write.late.map(|place| place.version), rewritten_at)
    });
    for write in late {
        let index = index_for(&write, writes, forks);
        writes.insert(index, write);
    }
}

/// The order in which a write competes with the versions of a backup of this incarnation. An id of a later incarnation
/// does not compare with them, because a rebuild may have given the newer version a new id.
pub(super) fn order_against_backup(write: &Write, backup: IncarnationCounter) -> Order {
    let order = write.last.facts().order;
    match write.late {
        Some(LatePlace { version, .. }) if version.incarnation <= backup => Order {
            incarnation: version.incarnation.0.into(),
            read_index: version.index,
            ..order
        },
        _ => order,
    }
}

/// Writes of the same version stay adjacent, because only then are they recognized as one.
fn index_for(write: &Write, writes: &[Write], forks: &Forks) -> usize {
    if let Some(original) = writes.iter().rposition(|other| write.repeats(other)) {
        return original + 1;
    }
    let is_above = |other: &Write| write.late.is_some_and(|place| is_newer(other, place, forks));
    let rewrite = writes.iter().position(|other| other.repeats(write));
    let Some(mut index) = rewrite.or_else(|| writes.iter().position(is_above)) else {
        return writes.len();
    };
    while index > 0 && writes[index].repeats(&writes[index - 1]) {
        index -= 1;
    }
    index
}

/// If `other` is a late replica too, its id is not above that of `place`.
fn is_newer(other: &Write, place: LatePlace, forks: &Forks) -> bool {
    let id = place.version;
    // A write commits at a higher index than it began at.
    let began_later = other.late.is_none() && other.position() >= (u64::from(id.incarnation.0), id.index);
    // An earlier rebuild gives versions new ids but keeps their times, and two histories share their indexes.
    let incarnation = other
        .late
        .map_or(other.order.incarnation, |late| late.version.incarnation);
    let is_ordered_by_time =
        incarnation < id.incarnation || (incarnation == id.incarnation && forks.contains(incarnation.0));
    began_later
        || [place.newer_blob, place.current_blob].contains(&Some(other.id()))
        || (is_ordered_by_time && other.order.time >= place.newer_time)
}
