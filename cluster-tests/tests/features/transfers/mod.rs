//! Imports, migrations and exports.

mod commands;
mod migration_sources;
mod move_from_minio;
