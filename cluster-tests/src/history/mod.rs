//! Histories: client requests and their responses, in real-time order.
//!
//! A [`Recorder`] records each [`Operation`] when it is sent and again when its response arrives. An operation
//! without a definite response stays pending forever. A [`RecordingClient`] does this for an S3 client. The result
//! is a [`History`], which the [`checker`](crate::checker) verifies.

pub mod chance;
mod client;
mod operation;
mod record;
mod recorder;
mod value;
mod values;

pub use client::RecordingClient;
pub use operation::{Call, Condition, Moment, Operation, Outcome, Reply};
pub use record::{History, Mark};
pub use recorder::{Invocation, Recorder, Requests};
pub use value::Value;
pub use values::Values;
