//! The linearizability checker. For each key of a history, it looks for an order of the operations that explains
//! every response and respects real time.
//!
//! A key is modelled as a register that holds one value or none, with conditional writes and deletes. Keys are
//! checked independently, since linearizability is a per-object property. If a key has too many orders to try,
//! [`check`] reports it as undecided and the [`Report`] does not pass. [`Limits`] bounds the cost of a check, and
//! the report records the actual cost.
//!
//! Consistency across keys is not checked: a LIST counts as one read of each of its keys.
//!
//! The algorithm is Lowe's variant of the Wing and Gong search. It processes responses in arrival order, keeps all
//! *configurations* (the register value and the set of pending operations that have taken effect) that explain the
//! responses so far, and applies an operation only when a response requires it. The optimizations are described in
//! `search`.

mod antichain;
mod bits;
mod cost;
mod counterexample;
mod judge;
mod meaning;
mod problem;
mod report;
mod search;
mod shrink;
mod slots;
mod window;

pub use cost::{Cost, Limits};
pub use counterexample::Counterexample;
pub use judge::{Verdict, check, judge};
pub use report::{Report, Undecided};
