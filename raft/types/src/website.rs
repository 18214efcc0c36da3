//! The custom host names of websites.

use crate::codec::record;
use crate::ids::BucketId;
use crate::keys::row_key;

row_key! {
    /// A host name that the operator has assigned. The row outlives its bucket.
    WebsiteHostKey in WebsiteHosts {
        /// In lower case, without a port.
        host: String,
    } holds WebsiteHostRecord
}

record! {
    /// What a host name serves.
    pub struct WebsiteHostRecord {
        /// By id, so that the host does not pass to a later bucket of the same name.
        1 => bucket: BucketId,
    }
}

record! {
    /// Assigns or frees a host name.
    pub struct AssignHost {
        /// The host name.
        1 => host: String,
        /// `None` frees it.
        2 => bucket: Option<BucketId>,
    }
}
