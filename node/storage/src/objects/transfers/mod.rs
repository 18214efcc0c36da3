//! Objects at other stores: imports, migrations and exports.

pub(super) mod compare;
pub mod copied_lock;
pub(super) mod copy_external;
pub(crate) mod export;
pub(super) mod external;
pub(super) mod hidden_keys;
pub(super) mod lost_copies;
pub(super) mod old_versions;
pub(super) mod read_through;
pub(super) mod source_metadata;
pub(super) mod store_backoff;
pub(crate) mod superseded;
pub(super) mod take_over;
pub(super) mod verify;
