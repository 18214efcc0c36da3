//! Reads what only earlier releases have stored. Each module is named for the last release that wrote its format.

pub(crate) mod v0_6 {
    use raft::View;
    use raft_machine::{Fault, queries};

    /// A recovery kit's recorded fingerprint began with that of all settings.
    pub(crate) fn kit_settings(view: &View) -> Result<Option<[u8; 32]>, Fault> {
        Ok(queries::settings(view)?.map(|row| row.fingerprint.0))
    }
}

/// A recovery kit's recorded fingerprint had one part for the settings, which covered events and storage classes too.
/// It still matches a selection of the settings if the kit predates the keys that this selection omits.
pub(crate) mod v0_7 {
    use node_config::{Fingerprint, KitSelections};

    /// What a kit with the current storage classes may have recorded.
    pub(crate) fn kit_with_classes(current: &KitSelections<Fingerprint>) -> [[u8; 32]; 2] {
        [current.all.0, current.without_events.0]
    }

    /// What a kit from before the first storage class may have recorded.
    pub(crate) fn kit_without_classes(current: &KitSelections<Fingerprint>) -> [[u8; 32]; 2] {
        [current.without_classes.0, current.essential.0]
    }
}
