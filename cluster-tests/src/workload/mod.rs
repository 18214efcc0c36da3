//! A sequential workload whose steps are either acknowledged or pending, and the states allowed afterwards.
//!
//! A [`Step`] is one request, [`Contents`] is the expected result of the acknowledged steps, and [`Shown`] is what
//! the bucket actually contains. After a crash, the bucket must match the contents either before or after the
//! pending step. A [`Writer`] is one of several clients, each with its own keys.

mod contents;
mod run;
mod shown;
mod step;
mod writer;

pub use contents::{Body, Contents};
pub use run::{Pace, Run, Stopped};
pub use shown::{PartShown, Shown};
pub use step::Step;
pub use writer::Writer;
