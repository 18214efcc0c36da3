//! The two feature lists of release 0.3.0.

use crate::{FeatureLevel, current};

macro_rules! released_features {
    ($(#[$meta:meta])* pub enum $name:ident { $($variant:ident),+ }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $(#[doc = concat!("See [`current::Feature::", stringify!($variant), "`].")] $variant,)+
        }

        impl $name {
            /// All of these features, ordered by level.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+];

            /// The first level that enables the feature.
            #[must_use]
            pub const fn since(self) -> FeatureLevel {
                self.current().since()
            }

            /// A short description for operators.
            #[must_use]
            pub const fn summary(self) -> &'static str {
                self.current().summary()
            }

            const fn current(self) -> current::Feature {
                match self {
                    $(Self::$variant => current::Feature::$variant,)+
                }
            }
        }

        impl From<$name> for current::Feature {
            fn from(feature: $name) -> Self {
                feature.current()
            }
        }
    };
}

released_features! {
    /// A feature of levels 2 to 5. [`current::Feature`] has all features.
    pub enum Feature {
        NodeAddresses, WholeLifeSweeps, Copies, Drains, JobControl, Quotas, S3Backends, Rebuild, Budgets,
        Placement, KeyRotation, Transfers, NodeDisks, Users, BucketConfiguration
    }
}

released_features! {
    /// A feature of level 6, or a later one that settings can need. [`current::Feature`] has all features.
    #[non_exhaustive]
    pub enum FeatureV2 {
        ManagedSettings, Tenants, LiveTransfers, StableEventCursors, EncryptionRules, Declarations,
        SingleSignOn, StorageClasses, ErasureCoding, Compression, Spread, Safeguards
    }
}
