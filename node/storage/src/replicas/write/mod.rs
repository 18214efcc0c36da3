//! Writes a body as replicated blobs.
//!
//! `writer` splits and seals the body, `fanout` streams each blob to its backends and `commit` submits the result.
//! Every put is an attempt with a `ticket`, which `epoch` issues within its quota `reservations`.

mod attempts;
pub(super) mod claim;
pub(super) mod commit;
pub(super) mod destination;
pub(super) mod epoch;
pub(super) mod failover_memory;
mod fanout;
pub(super) mod hedge;
pub(super) mod loan;
mod put_task;
mod replay;
mod reservation;
mod reservations;
pub(super) mod ticket;
pub(super) mod writer;
