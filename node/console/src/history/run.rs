//! The state of a restore. The browser carries it from step to step, so any node can serve the next one.
//!
//! It is not signed: each step checks the role, and the admin service checks the plan.

use api_admin::proto::{KeyNote, RestorePlan, RestoreProgress};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

use crate::problem::Problem;

/// With [`EXAMPLE_CHARS`], keeps the state within the size limit of a form.
const EXAMPLES: usize = 10;
const EXAMPLE_CHARS: usize = 200;
const MORE_WARNINGS: &str = "there are more warnings than this page can show; `holdfast admin undelete` and \
                             `holdfast admin snapshots restore` print them all with --dry-run";

#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Stage {
    #[default]
    Previewing,
    Confirming,
    Restoring,
    Finished,
    Stopped,
    /// A deleted bucket is to come back without its objects.
    ConfirmingBucket,
    BucketIsBack,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Run {
    /// Made before the preview. It fixes the bucket's id and excludes later writes.
    pub(super) plan: RestorePlan,
    pub(super) stage: Stage,
    /// The pages of the preview, and after the confirmation those of the restore.
    pub(super) sum: RestoreProgress,
    pub(super) skipped: u64,
    /// The counts of the confirmed preview.
    pub(super) confirmed: RestoreProgress,
    /// All changes of the restore lie between these times.
    pub(super) start_ms: Option<u64>,
    pub(super) end_ms: Option<u64>,
}

pub(super) fn changes(sum: &RestoreProgress) -> u64 {
    sum.restored
        .saturating_add(sum.replaced)
        .saturating_add(sum.removed)
}

impl Run {
    pub(super) fn encode(&self) -> String {
        URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).unwrap_or_default())
    }

    pub(super) fn decode(text: &str) -> Result<Self, Problem> {
        let json = URL_SAFE_NO_PAD.decode(text).unwrap_or_default();
        serde_json::from_slice(&json).map_err(|_| {
            Problem::invalid("The state of this restore is malformed. Reload the page and start again.")
        })
    }

    pub(super) fn start(&mut self, time_ms: u64) {
        self.confirmed = std::mem::take(&mut self.sum);
        self.confirmed.first_keys.clear();
        self.confirmed.skipped.clear();
        self.confirmed.warnings.clear();
        self.skipped = 0;
        self.start_ms = Some(time_ms);
        self.stage = Stage::Restoring;
    }

    pub(super) fn add(&mut self, page: RestoreProgress) {
        let sum = &mut self.sum;
        for (total, more) in [
            (&mut sum.restored, page.restored),
            (&mut sum.replaced, page.replaced),
            (&mut sum.removed, page.removed),
            (&mut sum.bytes, page.bytes),
            (&mut sum.unchanged, page.unchanged),
            (&mut sum.overwritten, page.overwritten),
            (&mut sum.changed_later, page.changed_later),
            (&mut sum.made_private, page.made_private),
            (&mut sum.expiring, page.expiring),
            (&mut sum.noncurrent_left_out, page.noncurrent_left_out),
            (&mut sum.public_by_acl, page.public_by_acl),
            (&mut sum.key_unusable, page.key_unusable),
            (&mut self.skipped, page.skipped.len() as u64),
        ] {
            *total = total.saturating_add(more);
        }
        add_examples(&mut sum.first_keys, page.first_keys);
        add_examples(&mut sum.skipped, page.skipped);
        add_warnings(&mut sum.warnings, page.warnings);
        sum.growth = page.growth;
        sum.next = page.next;
    }
}

fn add_warnings(warnings: &mut Vec<String>, more: Vec<String>) {
    for warning in more {
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }
    if warnings.len() > EXAMPLES {
        warnings.truncate(EXAMPLES);
        warnings.push(MORE_WARNINGS.to_owned());
    }
}

fn add_examples(examples: &mut Vec<KeyNote>, more: Vec<KeyNote>) {
    for mut example in more.into_iter().take(EXAMPLES.saturating_sub(examples.len())) {
        if let Some((end, _)) = example.key.char_indices().nth(EXAMPLE_CHARS) {
            example.key.replace_range(end.., "…");
        }
        examples.push(example);
    }
}

#[cfg(test)]
mod tests {
    use super::{EXAMPLES, KeyNote, MORE_WARNINGS, RestoreProgress, Run};

    #[test]
    fn state_with_the_longest_keys_fits_a_form() {
        let key = "\u{1}".repeat(1024);
        let mut note = KeyNote::default();
        note.key.clone_from(&key);
        note.note = "n".repeat(300);
        let page = RestoreProgress {
            first_keys: vec![note.clone(); 10],
            skipped: vec![note; 20],
            warnings: (0..20).map(|number| format!("{number:300}")).collect(),
            next: Some(key.clone()),
            ..RestoreProgress::default()
        };
        let mut run = Run::default();
        run.plan.request.get_or_insert_default().prefix.clone_from(&key);
        run.add(page.clone());
        run.add(page);

        let encoded = run.encode();
        assert!(encoded.len() < crate::params::MAX_FORM - 100);
        let decoded = Run::decode(&encoded).unwrap();
        assert_eq!(decoded.skipped, 40);
        assert_eq!(decoded.sum.warnings[EXAMPLES..], [MORE_WARNINGS]);
        assert_eq!(decoded.sum.next, Some(key));
        assert!(Run::decode(&encoded[..100]).is_err());
    }
}
