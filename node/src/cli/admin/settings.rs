//! `holdfast admin settings`.

use std::path::PathBuf;
use std::time::Duration;

use api::admin::{AdminClient, CallError};
use api::port::admin::{ApplyMode, ApplySettings, Settings, SettingsApplied};
use clap::{Args, Subcommand};
use serde::Serialize;

use super::show::changes;
use super::{AdminError, OutputFormat};
use crate::config::{ClusterSettings, Problems};

#[derive(Subcommand)]
pub(super) enum SettingsCommand {
    /// Show the cluster settings that differ from the defaults. Secrets are never shown.
    Show,
    /// Replace the cluster settings with those in a configuration file. Node-local keys are not applied. If the
    /// settings are modified concurrently, or after the revision given with --seen, the command fails and changes
    /// nothing.
    Apply(ApplyArgs),
}

#[derive(Args)]
pub(super) struct ApplyArgs {
    /// Configuration file, in the format used to start a node. Variables are expanded from this command's environment.
    file: PathBuf,
    /// Apply only if the cluster settings are still at this revision, as shown by `settings show`. Defaults to the
    /// current revision.
    #[arg(long, value_name = "N")]
    seen: Option<u64>,
    /// Show the changes without applying them.
    #[arg(long)]
    dry_run: bool,
}

/// Settings that were read.
pub(super) struct Apply {
    request: ApplySettings,
    seen: Option<u64>,
}

impl ApplyArgs {
    /// Reads the file.
    pub(super) fn read(self, wait: Duration) -> Result<Apply, Problems> {
        let settings = ClusterSettings::of_file(&self.file)?;
        let mode = if self.dry_run {
            ApplyMode::Preview
        } else {
            ApplyMode::Replace
        };
        Ok(Apply {
            request: ApplySettings {
                yaml: String::from_utf8_lossy(settings.document()).into_owned(),
                seen: 0,
                mode,
                wait_ms: u64::try_from(wait.as_millis()).unwrap_or(u64::MAX),
            },
            seen: self.seen,
        })
    }
}

impl Apply {
    pub(super) async fn at(self, node: &mut AdminClient, form: OutputFormat) -> Result<(), AdminError> {
        let Self { mut request, seen } = self;
        request.seen = match seen {
            Some(seen) => seen,
            None => node.settings().await?.revision,
        };
        let mode = request.mode;
        let applied = node.apply_settings(request).await?;
        form.write(&applied, changes)?;
        eprintln!("holdfast: {}", summary(mode, &applied));
        Ok(())
    }
}

fn summary(mode: ApplyMode, applied: &SettingsApplied) -> String {
    if applied.changes.is_empty() {
        return format!(
            "the cluster already has these settings (revision {})",
            applied.revision
        );
    }
    if mode == ApplyMode::Preview {
        return "nothing was changed".to_owned();
    }
    let mut text = format!("settings applied at revision {}", applied.revision);
    if !applied.waiting_for.is_empty() {
        let names = applied.waiting_for.join(", ");
        text = format!("{text}; not yet in effect on these nodes: {names}");
    }
    if !applied.at_restart.is_empty() {
        text.push_str("; some changes take effect only after a node restart");
    }
    text
}

/// JSON output of `settings show`: adds the parsed YAML, for scripts.
#[derive(Serialize)]
struct Shown<'a> {
    #[serde(flatten)]
    shown: &'a Settings,
    settings: serde_json::Value,
}

/// `settings show`.
pub(super) async fn show(node: &mut AdminClient, form: OutputFormat) -> Result<(), AdminError> {
    let shown = node.settings().await?;
    let settings = yaml_serde::from_str(&shown.yaml).map_err(|error| {
        CallError::Broken(format!(
            "the node returned settings that are not valid YAML: {error}"
        ))
    })?;
    let shown = Shown {
        shown: &shown,
        settings,
    };
    form.write(&shown, |shown| super::show::settings(shown.shown))
}
