//! Types of the replicated metadata: ids, names, records, commands, outcomes, key layouts.
//!
//! Plain data without IO, shared by all code that uses the state. `raft-machine` implements the relationships between
//! the values and the effects of commands.
//!
//! - [`ids`], [`names`], [`address`]: identifiers and locations;
//! - [`records`]: row values; [`keys`]: row keys;
//! - [`commands`]: the commands that change the state; [`Outcome`]: their results;
//! - [`feature_level`]: which features are enabled;
//! - [`codec`]: the encoding; [`limits`]: limits that are part of the format.
//!
//! This crate does not read clocks or configuration, or generate random numbers.

pub mod address;
pub mod checksum;
pub mod codec;
pub mod commands;
pub mod document;
pub mod feature_level;
pub mod feed;
pub mod history;
pub mod ids;
pub mod keys;
pub mod limits;
pub mod names;
pub mod pair;
pub mod records;
pub mod replication;
pub mod reserved;
pub mod rfc2047;
pub mod rules;
pub mod status_code;
pub mod teams;
pub mod website;

mod digest;
mod etag;
mod key_part;
mod outcome;
mod rejection;
mod time;
mod token;

pub use address::{AttemptAddress, BlobAttempt, PhysicalKey};
pub use codec::{DecodeError, Record};
pub use commands::named_key;
pub use commands::secrets;
pub use commands::{Command, Envelope, Numbered, Proposal};
pub use digest::Digest;
pub use etag::ETag;
pub use feature_level::{Feature, FeatureLevel, UnknownLevel};
pub use ids::*;
pub use names::{BackendName, BucketName, InvalidName, NodeName, ObjectKey, PrincipalName};
pub use outcome::{Committed, DeleteResult, Deletions, Gone, Outcome, Refusal, Released, SettingsVerdict};
pub use rejection::Rejection;
pub use time::MillisUtc;
pub use token::{InvalidToken, JoinToken};
