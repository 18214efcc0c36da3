//! Who can reach which bucket: the listing of `ListAccess`, and the warnings of calls that change access.

mod listing;
mod new_key;
mod object_acls;
mod remaining;
mod state;
mod wording;

use std::time::Duration;

pub(crate) use remaining::Changed;

/// The tag of an imported service account that names its user in MinIO. It grants nothing.
pub(crate) const PARENT_TAG: &str = "minio-parent";

/// The work grows with holders times buckets, so a search stops after this time, and reports that.
const LONGEST_SEARCH: Duration = Duration::from_secs(5);
