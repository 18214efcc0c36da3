//! Job tests, using a real state machine and backends with fault injection.

mod background_tasks;
mod backups;
mod coded_sources;
mod collecting;
mod discarding;
mod expiry_clock;
mod findings;
mod history;
mod lifecycle;
mod looping;
mod notify;
mod repairing;
mod replicating;
mod rewinding;
mod rewrapping;
mod running_job;
mod scanned_rows;
mod sessions;
mod space;
mod sweeping;
mod transferring;
mod waking;
