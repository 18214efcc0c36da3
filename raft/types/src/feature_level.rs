//! Feature levels: new behaviour is enabled only once every node supports it.
//!
//! Anything that changes the outcome of a command, or writes a row or command that an earlier release cannot read, is
//! a [`Feature`] gated by a level. The level is stored in the state ([`Identity`](crate::records::Identity)). It
//! never decreases and only an operator raises it (`holdfast admin upgrade finalize`). Until then, every node can be
//! downgraded to the previous release.
//!
//! | level | features enabled |
//! |---|---|
//! | 1 | nothing: the first data directories |
//! | 2 | [`Feature::NodeAddresses`] |
//! | 3 | [`Feature::WholeLifeSweeps`] |
//! | 4 | [`Feature::Copies`], [`Feature::Drains`], [`Feature::JobControl`], [`Feature::Quotas`], [`Feature::S3Backends`], [`Feature::Rebuild`] |
//! | 5 | [`Feature::Budgets`], [`Feature::Placement`], [`Feature::KeyRotation`], [`Feature::Transfers`], [`Feature::NodeDisks`], [`Feature::Users`], [`Feature::BucketConfiguration`] |
//! | 6 | [`FeatureV2::ManagedSettings`], [`FeatureV2::Tenants`], [`FeatureV2::LiveTransfers`], [`FeatureV2::StableEventCursors`], [`FeatureV2::EncryptionRules`], [`FeatureV2::Declarations`], [`FeatureV2::SingleSignOn`], [`FeatureV2::StorageClasses`], [`FeatureV2::ErasureCoding`], [`FeatureV2::Compression`] |
//!
//! To add a level, add a [`FeatureV2`] variant with the next level, and update [`FeatureLevel::NEWEST`], this table and
//! the one in `docs/guides/upgrade.md`. Never change the behaviour of an existing level, because logs are replayed.

use std::fmt;

use crate::codec::{Problem, Raw, Value};

/// A feature level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FeatureLevel(pub u32);

/// A feature that a level enables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Nodes record their addresses in the `nodes` table.
    NodeAddresses,
    /// Ending a quarantine sweeps everything that its incarnation wrote, including epochs that the restored state does
    /// not know.
    WholeLifeSweeps,
    /// The settings may configure multiple replicas, failure domains and spreading objects across backends.
    Copies,
    /// Backends can be drained, removed and abandoned.
    Drains,
    /// Job pauses and cursors are stored in the state.
    JobControl,
    /// Backends may have quotas, under which epochs hold reservations.
    Quotas,
    /// The settings may include backends of type `s3`.
    S3Backends,
    /// Rebuilding from the backends: its report entries, and the ban on writes and deletes until it is accepted.
    Rebuild,
    /// Usage is recorded, and the settings may name budgets, prices and provider profiles.
    Budgets,
    /// Backends can be cordoned, and the settings may ask for rebalancing, scrubbing and per-bucket policies.
    Placement,
    /// Master keys and bucket keys can be rotated, and Vault can hold the master key.
    KeyRotation,
    /// Objects can be imported, migrated and exported.
    Transfers,
    /// The settings may include backends of type `node`.
    NodeDisks,
    /// Users, access keys and console logouts are stored in the state.
    Users,
    /// Buckets have documents and Object Lock, objects have attributes and newer checksums, and events are queued.
    BucketConfiguration,
}

/// A feature of level 6 or later. [`Feature`] was released as an exhaustive enum, so it cannot grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FeatureV2 {
    /// The settings may hold provider credentials, replaced disks, the disk reserve and the pace of background work.
    ManagedSettings,
    /// Former names are recorded, buckets can change their owner, and policies can use more condition keys.
    Tenants,
    /// Transfers can follow a source that is in use, and copy versions, tags and locks.
    LiveTransfers,
    /// The name of a webhook's cursor does not depend on the other webhooks, and a new cursor can continue an old one.
    StableEventCursors,
    /// Buckets store the options of their encryption rule.
    EncryptionRules,
    /// The settings may limit their keys, and declare the versioning and documents of buckets.
    Declarations,
    /// The settings may name OpenID Connect issuers and roles.
    SingleSignOn,
    /// Versions and uploads are placed by storage class.
    StorageClasses,
    /// Blobs can be stored as Reed-Solomon shards.
    ErasureCoding,
    /// Blobs can be compressed.
    Compression,
}

impl FeatureV2 {
    /// All of these features, ordered by level.
    pub const ALL: &'static [Self] = &[
        Self::ManagedSettings,
        Self::Tenants,
        Self::LiveTransfers,
        Self::StableEventCursors,
        Self::EncryptionRules,
        Self::Declarations,
        Self::SingleSignOn,
        Self::StorageClasses,
        Self::ErasureCoding,
        Self::Compression,
    ];

    /// The first level that enables the feature.
    #[must_use]
    pub const fn since(self) -> FeatureLevel {
        match self {
            Self::ManagedSettings
            | Self::Tenants
            | Self::LiveTransfers
            | Self::StableEventCursors
            | Self::EncryptionRules
            | Self::Declarations
            | Self::SingleSignOn
            | Self::StorageClasses
            | Self::ErasureCoding
            | Self::Compression => FeatureLevel(6),
        }
    }

    /// A short description for operators.
    #[must_use]
    pub const fn summary(self) -> &'static str {
        match self {
            Self::ManagedSettings => {
                "invitations, stored provider credentials, `disk_reserve`, `background` and `integrity.scrubber_period`"
            }
            Self::Tenants => {
                "`holdfast admin buckets set-owner` and `users release`, and more condition keys"
            }
            Self::LiveTransfers => "transfers that follow changes and copy versions, tags and locks",
            Self::StableEventCursors => "webhooks that share a URL keep their events when one is removed",
            Self::EncryptionRules => "blocking SSE-C in a bucket",
            Self::Declarations => {
                "scoped keys, and bucket versioning, policies, CORS and lifecycle rules in the settings"
            }
            Self::SingleSignOn => "single sign-on and temporary credentials",
            Self::StorageClasses => "storage classes and lifecycle transitions",
            Self::ErasureCoding => "erasure coding",
            Self::Compression => "compression",
        }
    }
}

/// This release does not support the cluster's feature level.
#[derive(Clone, Copy, Debug, thiserror::Error, PartialEq, Eq)]
pub enum UnknownLevel {
    /// The level is newer than this release supports.
    #[error(
        "the cluster is at feature level {0}, but this release supports at most {newest}: run the release \
         that the other nodes run, or a later one",
        newest = FeatureLevel::NEWEST
    )]
    Above(FeatureLevel),
    /// The level is too old: it was not raised before this release was installed.
    #[error(
        "the cluster is at feature level {0}, but this release requires at least {oldest}: run the previous \
         release, raise the level with `holdfast admin upgrade finalize`, and install this release again",
        oldest = FeatureLevel::OLDEST
    )]
    Below(FeatureLevel),
}

impl FeatureLevel {
    /// The oldest level that this release supports.
    pub const OLDEST: Self = Self(1);
    /// The newest level that this release supports. New clusters start at this level.
    pub const NEWEST: Self = Self(6);
    /// The level of clusters whose first log entry specifies none.
    pub const UNNAMED: Self = Self(2);

    /// Whether this level enables `feature`.
    #[must_use]
    pub fn has(self, feature: Feature) -> bool {
        self >= feature.since()
    }

    /// Returns this level if this release supports it.
    ///
    /// # Errors
    /// The level is unsupported. The message tells the operator what to do.
    pub fn known(self) -> Result<Self, UnknownLevel> {
        match self {
            level if level > Self::NEWEST => Err(UnknownLevel::Above(level)),
            level if level < Self::OLDEST => Err(UnknownLevel::Below(level)),
            level => Ok(level),
        }
    }
}

impl Feature {
    /// All features, ordered by level.
    pub const ALL: &'static [Self] = &[
        Self::NodeAddresses,
        Self::WholeLifeSweeps,
        Self::Copies,
        Self::Quotas,
        Self::S3Backends,
        Self::Drains,
        Self::JobControl,
        Self::Rebuild,
        Self::Budgets,
        Self::Placement,
        Self::KeyRotation,
        Self::Transfers,
        Self::NodeDisks,
        Self::Users,
        Self::BucketConfiguration,
    ];

    /// The first level that enables the feature.
    #[must_use]
    pub const fn since(self) -> FeatureLevel {
        match self {
            Self::NodeAddresses => FeatureLevel(2),
            Self::WholeLifeSweeps => FeatureLevel(3),
            Self::Copies
            | Self::Quotas
            | Self::S3Backends
            | Self::Drains
            | Self::JobControl
            | Self::Rebuild => FeatureLevel(4),
            Self::Budgets
            | Self::Placement
            | Self::KeyRotation
            | Self::Transfers
            | Self::NodeDisks
            | Self::Users
            | Self::BucketConfiguration => FeatureLevel(5),
        }
    }

    /// A short description for operators.
    #[must_use]
    pub const fn summary(self) -> &'static str {
        match self {
            Self::NodeAddresses => {
                "nodes register their address with the cluster, each from its next start on"
            }
            Self::WholeLifeSweeps => "`holdfast admin quarantine end`",
            Self::Rebuild => "`holdfast admin rebuild`; a rebuild raises the level automatically",
            Self::Quotas => "`quota_bytes`",
            Self::Drains => "`holdfast admin backends attach`, `drain` and `remove`",
            Self::JobControl => "`holdfast admin jobs pause` and `run`",
            Self::Copies => "multiple replicas, failure domains and `routing_strategy: spread`",
            Self::S3Backends => "backends of type `s3`",
            Self::Budgets => "usage counters, monthly budgets, prices and `backends[].provider`",
            Self::KeyRotation => "key rotation and Vault",
            Self::Transfers => "import, migration and export",
            Self::NodeDisks => "backends of type node",
            Self::Users => "managed users and access keys, and the web console",
            Self::BucketConfiguration => {
                "tags, policies, ACLs, CORS, lifecycle rules, Object Lock, SSE-C and notifications"
            }
            Self::Placement => {
                "cordons, rebalancing, scrubbing, per-bucket policies and expiry of stale uploads"
            }
        }
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl Value for FeatureLevel {
    fn put(&self, tag: u32, out: &mut Vec<u8>) {
        self.0.put(tag, out);
    }

    fn size(&self, tag: u32) -> usize {
        self.0.size(tag)
    }

    fn take(raw: Raw) -> Result<Self, Problem> {
        u32::take(raw).map(Self)
    }

    fn is_omitted(&self) -> bool {
        self.0 == 0
    }

    fn omitted() -> Option<Self> {
        Some(Self(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_level_above_the_first_switches_something_on_and_the_newest_is_the_last_that_does() {
        let mut levels: Vec<_> = Feature::ALL.iter().map(|feature| feature.since()).collect();
        levels.extend(FeatureV2::ALL.iter().map(|feature| feature.since()));
        assert!(levels.is_sorted());
        for level in 2..=FeatureLevel::NEWEST.0 {
            assert!(levels.contains(&FeatureLevel(level)), "{level}");
        }
        assert_eq!(levels.last(), Some(&FeatureLevel::NEWEST));
    }

    #[test]
    fn a_level_that_this_release_does_not_know_is_refused_with_what_to_do() {
        for level in FeatureLevel::OLDEST.0..=FeatureLevel::NEWEST.0 {
            assert_eq!(FeatureLevel(level).known(), Ok(FeatureLevel(level)));
        }
        let later = FeatureLevel(FeatureLevel::NEWEST.0 + 1);
        let refused = later.known().map_err(|error| error.to_string());
        assert!(
            refused
                .as_ref()
                .is_err_and(|why| why.contains("run the release that the other nodes run")),
            "{refused:?}"
        );
        let earlier = FeatureLevel(0).known().map_err(|error| error.to_string());
        assert!(
            earlier
                .as_ref()
                .is_err_and(|why| why.contains("upgrade finalize")),
            "{earlier:?}"
        );
    }
}
