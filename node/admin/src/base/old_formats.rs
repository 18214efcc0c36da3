//! Reads what only earlier releases have stored. Each module is named for the last release that wrote its format.

pub(crate) mod v0_6 {
    /// A recovery kit's recorded fingerprint began with that of all settings. While they are unchanged, `current` takes
    /// over that part, so that the kit does not look outdated.
    pub(crate) fn accept_kit_fingerprint(recorded: &[u8], all_settings: &[u8], current: &mut [u8]) {
        if recorded.starts_with(all_settings) {
            current[..all_settings.len()].copy_from_slice(all_settings);
        }
    }
}
