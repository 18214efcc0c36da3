//! Multi-node tests through the public interface, on an in-memory network.

mod clocks;
mod cluster;
mod formation;
mod membership;
mod net;
mod new_life;
mod replication;
mod snapshots;
mod strangers;
