//! Scenario tests of the commands. All invariants are checked after every command.

mod backends;
mod backups;
mod blobs;
mod bounds;
mod buckets;
mod cluster;
mod configuration;
mod copies;
mod declarations;
mod drains;
mod epochs;
mod fixture;
mod keys;
mod levels;
mod lives;
mod members;
mod numbers;
mod objects;
mod reservations;
mod roles;
mod take_overs;
mod transfers;
mod uploads;
mod usage;
mod users;
mod versions;
