//! A third-party oracle: the linearizability tester of stateright, which also searches without pruning.

use cluster_tests::history::{Call, Condition, Operation, Reply};
use stateright::semantics::{ConsistencyTester, LinearizabilityTester, SequentialSpec};

use crate::register::Register;

impl SequentialSpec for Register {
    type Op = (Call, Condition);
    type Ret = Reply;

    fn invoke(&mut self, (call, only_if): &Self::Op) -> Reply {
        self.serve(*call, *only_if)
    }
}

/// Whether stateright finds an order.
pub(crate) fn has_an_order(operations: &[Operation]) -> bool {
    let mut events = Vec::new();
    for (number, operation) in operations.iter().enumerate() {
        match operation.reply() {
            Some(Reply::Refused) => {}
            Some(reply) => {
                events.push((operation.invoked, number, None));
                events.push((
                    operation.returned().expect("a reply has its moment"),
                    number,
                    Some(reply),
                ));
            }
            None => events.push((operation.invoked, number, None)),
        }
    }
    // Of one moment, what begins comes first.
    events.sort_by_key(|(at, _, reply)| (*at, reply.is_some()));
    let mut tester = LinearizabilityTester::new(Register::default());
    for (_, number, reply) in events {
        // Each operation is a thread of its own: order comes from time alone.
        let operation = &operations[number];
        let taken = match reply {
            None => tester
                .on_invoke(number, (operation.call, operation.only_if))
                .map(drop),
            Some(reply) => tester.on_return(number, reply).map(drop),
        };
        taken.expect("a history that stateright takes");
    }
    tester.is_consistent()
}
