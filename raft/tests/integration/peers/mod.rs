//! Multi-node tests through the public interface, on an in-memory network.

mod clocks;
mod cluster;
mod formation;
mod health;
mod incarnation;
mod membership;
mod net;
mod replication;
mod snapshots;
mod strangers;
