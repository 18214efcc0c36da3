//! Makes the copies of every blob match the policy.
//!
//! Two jobs of the leader find the blobs: [`Repair`] in the work index, [`Walk`] in the table of blobs. Each hands
//! them to a crew of its own, so that a drain holds up no repair. A crew runs one visit per blob, which takes the
//! steps that `node_planner::repair` names. Commands fence by rows, not by terms: a visit that outlasts its
//! leadership costs a copy too many at worst (H14).

mod alarm;
mod backoff;
mod checked;
mod claims;
mod crew;
mod forecast;
mod pace;
mod scan;
mod transfer;
mod visit;
mod walk;
mod work;

pub(super) use claims::Claims;
pub(super) use walk::Walk;
pub(super) use work::Repair;

use tokio::sync::watch;

use super::Shared;

pub(super) async fn run(shared: Shared, stopped: watch::Receiver<bool>) {
    let claims = Claims::default();
    let repair = Repair::new(&shared, &claims, &stopped);
    let walk = Walk::new(&shared, &claims, &stopped);
    tokio::join!(repair.run(stopped.clone()), walk.run(stopped));
}
