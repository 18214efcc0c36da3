//! Job tests, using a real state machine and backends with fault injection.

mod collecting;
mod discarding;
mod looping;
mod repairing;
mod sessions;
mod space;
mod sweeping;
