//! Facts that follow from individual responses without a search. They prove that an injected violation is real.

use cluster_tests::history::{Call, Condition, Moment, Operation, Outcome, Reply, Value};

/// Whether it may have changed the register.
pub(crate) fn may_write(operation: &Operation) -> bool {
    let writes = matches!(operation.call, Call::Put(_) | Call::Delete);
    writes && matches!(operation.reply(), None | Some(Reply::Done))
}

/// Whether it has changed the register.
pub(crate) fn has_written(operation: &Operation) -> bool {
    may_write(operation) && operation.outcome != Outcome::Unknown
}

/// Whether it has put a value.
pub(crate) fn has_put(operation: &Operation) -> bool {
    has_written(operation) && operation.writes().is_some()
}

/// Whether it is a read without a condition that got a clear answer.
pub(crate) fn is_plain_read(operation: &Operation) -> bool {
    let saw = matches!(operation.reply(), Some(Reply::Found(_) | Reply::Absent));
    let reads = matches!(operation.call, Call::Get | Call::Head | Call::List);
    saw && reads && operation.only_if == Condition::Always
}

/// What the key held at some moment of the operation, as far as its answer tells.
pub(crate) fn held(operation: &Operation) -> Option<Option<Value>> {
    match operation.reply()? {
        Reply::Done => Some(operation.writes()),
        Reply::Found(value) => Some(Some(value)),
        Reply::Absent => Some(None),
        Reply::ConditionFailed | Reply::Refused => None,
    }
}

/// Whether a write of `these` may have taken effect after `from` began and before `until`.
pub(crate) fn may_act<'a>(
    these: impl IntoIterator<Item = &'a Operation>,
    from: Moment,
    until: Moment,
) -> bool {
    these.into_iter().any(|write| {
        let over = write.returned().is_some_and(|returned| returned < from);
        may_write(write) && !over && write.invoked < until
    })
}

/// Whether the value of `write` was there and gone before `moment`: the write was over when another
/// operation began that was over by then, and found or left something else.
pub(crate) fn is_gone(operations: &[Operation], write: &Operation, moment: Moment) -> bool {
    has_put(write)
        && operations.iter().any(|other| {
            let differs = held(other).is_some_and(|held| held != write.writes());
            differs && write.precedes(other) && other.returned().is_some_and(|at| at < moment)
        })
}
