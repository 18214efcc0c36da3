//! The jobs on a real state and backends that fail as told.

mod collecting;
mod discarding;
mod looping;
mod repairing;
mod sessions;
mod sweeping;
