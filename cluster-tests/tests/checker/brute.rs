//! A brute-force checker that tries all orders. Suitable only for short histories.

use cluster_tests::history::{Operation, Outcome, Reply};

use crate::register::Register;

/// Whether any order explains every answer.
pub(crate) fn has_an_order(operations: &[Operation]) -> bool {
    has_an_order_from(operations, Register::default())
}

/// The same for a key that holds something at the beginning.
pub(crate) fn has_an_order_from(operations: &[Operation], register: Register) -> bool {
    let operations: Vec<&Operation> = operations
        .iter()
        .filter(|operation| operation.reply() != Some(Reply::Refused))
        .collect();
    assert!(operations.len() <= 12, "too many orders to try");
    try_next(&operations, register)
}

fn try_next(left: &[&Operation], register: Register) -> bool {
    if left.iter().all(|operation| operation.outcome == Outcome::Unknown) {
        return true;
    }
    (0..left.len()).any(|n| {
        let next = left[n];
        if left.iter().any(|other| other.precedes(next)) {
            return false;
        }
        let mut register = register;
        let reply = register.serve(next.call, next.only_if);
        if next.reply().is_some_and(|seen| seen != reply) {
            return false;
        }
        let mut left = left.to_vec();
        left.remove(n);
        try_next(&left, register)
    })
}
