//! Feature levels: new behaviour is enabled only once every node supports it.
//!
//! Anything that changes the outcome of a command, or writes a row or command that an earlier release cannot read, is
//! a [`Feature`] gated by a level. The level is stored in the state ([`Identity`](crate::records::Identity)). It
//! never decreases and only an operator raises it (`holdfast admin cluster upgrade finalize`). Until then, every node can be
//! downgraded to the previous release.
//!
//! [`Feature`] lists the features with their levels. The first feature of a new level also raises
//! [`FeatureLevel::NEWEST`]. Never change the behaviour of a released level, because logs are replayed.

mod feature;
pub mod window;

use std::fmt;

pub use feature::Feature;

use crate::codec::{Problem, Raw, Value};

/// A feature level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FeatureLevel(pub u32);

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
         release, raise the level with `holdfast admin cluster upgrade finalize`, and install this release again",
        oldest = FeatureLevel::OLDEST
    )]
    Below(FeatureLevel),
}

impl FeatureLevel {
    /// The oldest level that this release supports.
    pub const OLDEST: Self = Self(1);
    /// The newest level that this release supports. New clusters start at this level.
    pub const NEWEST: Self = Self(11);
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
    fn every_level_above_the_first_enables_a_feature() {
        let levels: Vec<_> = Feature::ALL.iter().map(|feature| feature.since()).collect();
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
