//! The messages between paired sites. They travel sealed under the link key, because a proxy may end TLS.

use bytes::Bytes;

use crate::codec::{choice, record};

/// The bucket in the URL of a sealed request. It need not exist.
pub const SITE_BUCKET: &str = "holdfast-site";

/// Bytes of a sealed request, which can hold all documents of a bucket.
pub const MAX_SEALED_REQUEST: usize = 4 << 20;

choice! {
    /// An encoded request, by the part of the other site that handles it.
    pub enum SiteRequest {
        /// Pairing and roles.
        1 => Control(Bytes),
        /// Users and bucket settings.
        2 => Catalog(Bytes),
        /// Removed versions.
        3 => Removals(Bytes),
        /// Returns [`LocalSettings`].
        10 => LocalSettings,
        /// How far buckets are complete. Both sites need feature level 9.
        11 => Completeness(Bytes),
    }
}

choice! {
    /// The response to a [`SiteRequest`].
    pub enum SiteResponse {
        /// The encoded result.
        1 => Done(Bytes),
        /// The cause and the remedy.
        2 => Refused(String),
    }
}

record! {
    /// The settings of a site that its applications may depend on, and that do not follow.
    pub struct LocalSettings {
        /// One entry for each setting.
        1 => settings: Vec<LocalSetting>,
    }
}

record! {
    /// One of [`LocalSettings`]. Sites of different releases compare all fields.
    #[derive(PartialOrd, Ord)]
    pub struct LocalSetting {
        /// Usually its key in the configuration.
        1 => key: String,
        /// Empty if any value will do. Never a secret.
        2 => value: String,
        /// Empty for the whole site.
        3 => bucket: String,
    }
}
