//! The use cases on a real state and backends that fail as told.

mod copies;
mod credentials;
mod deletes;
mod dropped;
mod memory;
mod outcomes;
mod puts;
mod reads;
mod s3;
mod uploads;
