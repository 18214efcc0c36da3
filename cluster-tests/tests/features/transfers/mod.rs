//! Imports, migrations and exports.

mod commands;
mod migration_sources;
mod minio_parity;
mod move_from_minio;
