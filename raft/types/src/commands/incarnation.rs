use super::BoundNode;
use crate::codec::record;
use crate::ids::IncarnationCounter;

record! {
    /// Starts a new incarnation on a restored or recovered state. Written offline by the one node that continues.
    /// Nodes of the previous incarnation that are still running are not informed, and are rejected.
    pub struct BeginLife {
        /// The incarnation that ends. The command is rejected if the state is in another one.
        1 => after: IncarnationCounter,
        /// The new incarnation. Must be later than `after` and than any other started since, because a cluster may be
        /// restored twice from one backup.
        2 => counter: IncarnationCounter,
        /// Distinguishes incarnations with the same counter.
        3 => tag: u64,
        /// The surviving node. It gets a new id, and all nodes of the previous incarnation are removed.
        4 => node: BoundNode,
    }
}

record! {
    /// An operator's confirmation that an earlier incarnation holds no data left to recover. Its writes are then
    /// swept, along with those of incarnations that branched from it and are unknown to the state.
    #[derive(Copy)]
    pub struct EndQuarantine {
        /// The earlier incarnation.
        1 => incarnation: IncarnationCounter,
    }
}
