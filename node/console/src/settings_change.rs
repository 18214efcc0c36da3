//! Saves cluster settings that a form has edited.

use api_admin::proto::{ApplyMode, ApplySettingsRequest};
use node_config::ClusterSettings;

use crate::calls;
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::problem::Problem;

/// How long to wait for the nodes to apply the settings.
const WAIT_MS: u64 = 5_000;

/// Replaces the settings of the revision `seen`. The message is `saved`, and what is left to do.
pub(crate) async fn save(
    context: &ConsoleContext<'_>,
    seen: u64,
    new: &ClusterSettings,
    saved: &str,
) -> Result<Done, Problem> {
    let request = ApplySettingsRequest {
        yaml: String::from_utf8_lossy(new.document()).into_owned(),
        seen,
        mode: ApplyMode::Replace.into(),
        wait_ms: WAIT_MS,
    };
    let applied = context.call::<calls::ApplySettings>(request).await?;
    let config = context.console.services.config()?;
    let is_managed = config.lock().cluster.file.is_managed();
    Ok(Done::message(message(saved, &applied.waiting_for, is_managed)))
}

fn message(saved: &str, waiting_for: &[String], is_managed: bool) -> String {
    let mut sentences = vec![saved.to_owned()];
    if !waiting_for.is_empty() {
        sentences.push(format!("Not yet applied on: {}.", waiting_for.join(", ")));
    }
    if !is_managed {
        sentences.push("Make the same change in every node's configuration file.".to_owned());
    }
    sentences.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_names_what_is_left() {
        assert_eq!(message("Saved.", &[], true), "Saved.");
        assert!(message("Saved.", &["n2".to_owned()], true).contains("n2"));
        assert!(message("Saved.", &[], false).contains("configuration file"));
    }
}
