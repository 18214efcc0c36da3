//! Short histories of features that must work together. A failure prints its history in this form.

use super::history::History;

macro_rules! scenarios {
    ($($name:ident: ($seed:literal, $steps:literal),)+) => {
        $(#[test]
        fn $name() {
            History::parse($seed, $steps).check();
        })+
    };
}

scenarios! {
    rebuild_keeps_object_lock: (1, "put enable_lock lock_version back_up_to_file rotate_bucket_keys rebuild_from_file"),
    restore_finds_moved_replicas: (0, "toggle_versioning put put put put put rebalance restore_earlier"),
    rebuild_keeps_the_current_version: (0, "toggle_versioning put:1 upload_in_parts:1 wait wait wait wait wait toggle_encryption:1 undelete:9"),
    backups_go_before_housekeeping: (0, "set_budgets migrate put wait restore_after_crash"),
}
