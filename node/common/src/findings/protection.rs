//! The settings that protect data from theft, mistakes, decay and the loss of the metadata.

use std::time::Duration;

use super::{Code, Finding};
use crate::human::span;

/// The protection that the settings in effect give.
#[derive(Clone, Copy, Debug)]
pub struct Protection {
    /// Whether new objects are encrypted.
    pub encrypts: bool,
    /// Zero if there is no default window.
    pub history_window: Duration,
    /// Whether replicas are verified in the background.
    pub scrubs: bool,
    /// `None` without automatic metadata backups.
    pub restore_window: Option<Duration>,
}

impl Protection {
    /// What is on and off, in one line.
    pub fn summary(&self, backup_age_ms: Option<u64>) -> String {
        let state = |is_on| if is_on { "on" } else { "off" };
        let history = match self.history_window.as_millis() as u64 {
            0 => "off".to_owned(),
            window => span(window),
        };
        let backup = match (backup_age_ms, self.restore_window) {
            (Some(age), _) => format!("last metadata backup {} ago", span(age)),
            (None, Some(_)) => "no known metadata backup yet".to_owned(),
            (None, None) => "metadata backups off".to_owned(),
        };
        format!(
            "encryption {}; history {history}; scrub {}; {backup}",
            state(self.encrypts),
            state(self.scrubs)
        )
    }

    /// What is off and the keys that turn it on, in one line.
    pub fn note(&self) -> Option<Finding> {
        let parts = [
            (
                !self.encrypts,
                "encryption (set encryption.enabled and a master key)",
            ),
            (self.history_window.is_zero(), "history (set history.window)"),
            (!self.scrubs, "scrub (set integrity.enabled)"),
            (
                self.restore_window.is_none(),
                "metadata backups (set backup.enabled and backup.restore_window on every node)",
            ),
            (
                self.restore_window == Some(Duration::ZERO),
                "restore window (set backup.restore_window on every node)",
            ),
        ];
        let off: Vec<_> = parts
            .into_iter()
            .filter_map(|(is_off, text)| is_off.then_some(text))
            .collect();
        let what = format!("protection that is off: {}", off.join(", "));
        (!off.is_empty()).then(|| Finding::new(Code::ProtectionOff, what))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_note_names_only_what_is_off() {
        let day = Duration::from_hours(24);
        let full = Protection {
            encrypts: true,
            history_window: day,
            scrubs: true,
            restore_window: Some(day),
        };
        assert_eq!(full.note(), None);
        assert_eq!(
            full.summary(Some(12_000)),
            "encryption on; history 1 d; scrub on; last metadata backup 12 s ago"
        );
        type Change = fn(&mut Protection);
        let table: &[(&str, Change)] = &[
            ("encryption.enabled", |it| it.encrypts = false),
            ("history.window", |it| it.history_window = Duration::ZERO),
            ("integrity.enabled", |it| it.scrubs = false),
            ("backup.enabled", |it| it.restore_window = None),
            ("backup.restore_window", |it| {
                it.restore_window = Some(Duration::ZERO);
            }),
        ];
        for (key, change) in table {
            let mut protection = full;
            change(&mut protection);
            let what = protection.note().unwrap().what;
            assert!(what.contains(key) && !what.contains(','), "{what}");
        }
    }
}
