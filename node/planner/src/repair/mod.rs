//! What makes the copies of a blob match the policy: the next step for one blob, and which blobs have one.
//!
//! One rule serves a missing copy, a suspect, a changed factor, a backend that is away or back, and a drain: choose
//! the copies that stay, add what they lack, and remove the others once those that stay were seen to be sound.

mod findings;
mod page;
mod policy;
mod step;
mod suspicions;
#[cfg(test)]
mod tests;

pub use findings::{Finding, Findings};
pub use page::{Lane, Page, pending_backends, plan_page};
pub use policy::Policy;
pub use step::{Obstacle, Step, next_step};
pub use suspicions::{SUSPICION_WINDOW_MILLIS, Suspicions};
