//! Adds up and shows the pages of a restore or copy.

use api_admin::proto::{RestoreProgress, RulesAtDeletion};
use node_common::human::printable;
use serde::Serialize;

use crate::AdminError;
use crate::table::{bytes, counted};

const FIRST_KEYS: usize = 10;
/// Skipped keys in the result. Further ones go to standard error.
const SKIPPED_KEYS: usize = 1000;

#[derive(Default, Serialize)]
pub(super) struct Tally {
    #[serde(flatten)]
    pub(super) sum: RestoreProgress,
    skipped_count: u64,
    pub(super) dry_run: bool,
    /// The command that undoes the changes.
    pub(super) undo: Option<String>,
    /// Those of a deleted bucket.
    rules: Option<RulesAtDeletion>,
}

impl Tally {
    pub(super) fn preview() -> Self {
        Self {
            dry_run: true,
            ..Self::default()
        }
    }

    /// The empty tally of the run that follows this preview. It keeps the warnings, and does not print them again.
    pub(super) fn for_real_run(&self) -> Self {
        let mut tally = Self {
            rules: self.rules.clone(),
            ..Self::default()
        };
        tally.sum.warnings.clone_from(&self.sum.warnings);
        tally
    }

    /// Prints a warning once, and keeps it for `--json`.
    pub(super) fn warn(&mut self, warning: String) {
        if !self.sum.warnings.contains(&warning) {
            eprintln!("holdfast: warning: {}", printable(&warning));
            self.sum.warnings.push(warning);
        }
    }

    /// Prints the rules of a deleted bucket, and keeps them for `--json`.
    pub(super) fn add_rules(&mut self, rules: RulesAtDeletion) {
        for (title, text) in [
            ("policy", &rules.policy),
            ("ACL", &rules.acl),
            ("lifecycle rules", &rules.lifecycle),
        ] {
            if !text.is_empty() {
                // Indented, so that no line of a document passes for a message.
                let text = printable(text.trim()).replace('\n', "\n    ");
                eprintln!("holdfast: its {title} at deletion:\n    {text}");
            }
        }
        self.rules = Some(rules);
    }

    pub(super) fn add(&mut self, page: RestoreProgress) {
        for warning in page.warnings {
            self.warn(warning);
        }
        let sum = &mut self.sum;
        sum.restored += page.restored;
        sum.replaced += page.replaced;
        sum.removed += page.removed;
        sum.bytes += page.bytes;
        sum.unchanged += page.unchanged;
        sum.overwritten += page.overwritten;
        sum.changed_later += page.changed_later;
        sum.made_private += page.made_private;
        sum.expiring += page.expiring;
        sum.noncurrent_left_out += page.noncurrent_left_out;
        sum.public_by_acl += page.public_by_acl;
        sum.key_unusable += page.key_unusable;
        sum.growth = page.growth;
        sum.next = page.next;
        sum.first_keys.extend(page.first_keys);
        sum.first_keys.truncate(FIRST_KEYS);
        for skipped in page.skipped {
            self.skipped_count += 1;
            if sum.skipped.len() < SKIPPED_KEYS {
                sum.skipped.push(skipped);
            } else {
                eprintln!("holdfast: skipped {:?}: {}", skipped.key, skipped.note);
            }
        }
    }

    pub(super) fn changes(&self) -> u64 {
        self.sum.restored + self.sum.replaced + self.sum.removed
    }

    pub(super) fn show(&self) -> String {
        let verb = if self.dry_run { "would restore" } else { "restored" };
        self.show_as(verb)
    }

    pub(super) fn show_as(&self, verb: &str) -> String {
        let sum = &self.sum;
        let mut lines = vec![format!(
            "{verb} {} ({})",
            counted(sum.restored + sum.replaced, "object"),
            bytes(sum.bytes)
        )];
        let removal = if self.dry_run {
            "new objects to remove"
        } else {
            "new objects removed"
        };
        let counts = [
            (sum.replaced, "of those, replacing a newer version"),
            (
                sum.made_private,
                "of those, losing an ACL that the bucket no longer accepts",
            ),
            (
                sum.expiring,
                "of those, matching a lifecycle rule, which may delete them again",
            ),
            (sum.public_by_acl, "of those, public through their own ACL"),
            (
                sum.key_unusable,
                "of those, under a named key that the owner cannot use",
            ),
            (
                sum.noncurrent_left_out,
                "noncurrent versions of that time, which are left out",
            ),
            (sum.removed, removal),
            (sum.unchanged, "already there"),
            (
                sum.overwritten,
                "overwritten, and left alone without --overwrites",
            ),
            (
                sum.changed_later,
                "left alone because of a change after --until or the start of this command",
            ),
        ];
        lines.extend(
            counts
                .iter()
                .filter(|(count, _)| *count > 0)
                .map(|(count, what)| format!("{what}: {count}")),
        );
        if self.dry_run && !sum.first_keys.is_empty() {
            lines.push("first keys:".to_owned());
            lines.extend(
                sum.first_keys
                    .iter()
                    .map(|first| format!("  {} {:?}", first.note, first.key)),
            );
        }
        lines.extend(
            sum.skipped
                .iter()
                .map(|skipped| format!("skipped {:?}: {}", skipped.key, skipped.note)),
        );
        if let Some(undo) = &self.undo {
            lines.push(format!(
                "to undo this, along with clients' changes in the same seconds:\n  {undo}"
            ));
        }
        lines.join("\n")
    }

    pub(super) fn check_complete(&self) -> Result<(), AdminError> {
        match self.skipped_count {
            0 => Ok(()),
            count => Err(AdminError::Other(format!(
                "skipped {}; the output says why",
                counted(count, "object")
            ))),
        }
    }
}
