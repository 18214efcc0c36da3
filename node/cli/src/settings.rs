//! `holdfast admin cluster settings`.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api_admin::proto::{
    ApplyMode, ApplySettingsRequest, GetSettingsRequest, RedundancyChange, Settings, SettingsApplied,
};
use api_admin::{AdminConnection, CallError};
use clap::{Args, Subcommand};
use node_config::{Problems, SettingsFile};
use serde::Serialize;

use crate::connect::Transport;
use crate::show::changes;
use crate::targets::TargetsCommand;
use crate::{AdminError, OutputFormat};

/// More than a configuration file can have.
const MAX_FILE_BYTES: u64 = 64 << 20;

#[derive(Subcommand)]
pub(crate) enum SettingsCommand {
    /// Show the cluster settings that differ from the defaults. Secrets are never shown.
    Show,
    /// Edit the cluster settings in $VISUAL or $EDITOR, and apply them. A secret that is left as `<secret>` is kept.
    Edit,
    /// Replace the cluster settings with those in a configuration file. Node-local keys are not applied. If the
    /// settings are modified concurrently, or after the revision given with --seen, the command fails and changes
    /// nothing, unless the cluster already has these settings.
    Apply(ApplyArgs),
    /// Manage the targets that buckets may replicate to or send events to.
    #[command(subcommand)]
    Targets(TargetsCommand),
}

#[derive(Args)]
pub(crate) struct ApplyArgs {
    /// Configuration file, or the output of `settings show`. Variables are expanded from this command's environment.
    file: PathBuf,
    /// Apply only if the cluster settings are still at this revision, as shown by `settings show`. Defaults to the
    /// one in the first line of a file with redacted secrets, and else to the current revision.
    #[arg(long, value_name = "N")]
    seen: Option<u64>,
    /// Show the changes without applying them.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before weakening protection. Without a terminal, or with --json, the command only warns.
    #[arg(long)]
    yes: bool,
}

/// Settings that were read.
pub(crate) struct Apply {
    request: ApplySettingsRequest,
    seen: Option<u64>,
    node_keys: Vec<String>,
    warnings: Vec<String>,
    yes: bool,
}

impl ApplyArgs {
    /// Reads the file.
    pub(crate) fn read(self, wait: Duration) -> Result<Apply, Problems> {
        let settings = SettingsFile::read(&self.file)?;
        let seen = self.seen.or_else(|| shown_revision(&self.file));
        let mode = if self.dry_run {
            ApplyMode::Preview
        } else {
            ApplyMode::Replace
        };
        Ok(Apply {
            request: ApplySettingsRequest {
                yaml: settings.document,
                seen: 0,
                mode: mode.into(),
                wait_ms: u64::try_from(wait.as_millis()).unwrap_or(u64::MAX),
            },
            seen,
            node_keys: settings.node_keys,
            warnings: settings.warnings,
            yes: self.yes,
        })
    }
}

/// The revision that a file from `settings show` was made from, so that it does not undo later changes.
fn shown_revision(file: &Path) -> Option<u64> {
    let text = file
        .is_file()
        .then(|| node_config::read_text(file, MAX_FILE_BYTES).ok())??;
    let (revision, rest) = text.trim_start().strip_prefix("# revision ")?.split_once(',')?;
    revision
        .parse()
        .ok()
        .filter(|_| rest.contains(node_config::REDACTED))
}

impl Apply {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let Self {
            mut request,
            seen,
            node_keys,
            mut warnings,
            yes,
        } = self;
        for warning in &warnings {
            eprintln!("holdfast: warning: {}", node_common::human::printable(warning));
        }
        if !node_keys.is_empty() {
            eprintln!("holdfast: node keys are not applied: {}", node_keys.join(", "));
        }
        request.seen = match seen {
            Some(seen) => seen,
            None => current(node).await?.revision,
        };
        let mode = request.mode();
        let change = RedundancyChange {
            yaml: Some(request.yaml.clone()),
            ..RedundancyChange::default()
        };
        let effect = crate::classes::print_effect(node, change, &mut warnings).await?;
        // Scripts have used this command without a confirmation.
        let is_interactive = std::io::stdin().is_terminal()
            && std::io::stderr().is_terminal()
            && !matches!(form, OutputFormat::Json);
        if effect.lowers && mode == ApplyMode::Replace && is_interactive && !yes {
            crate::consent::obtain("apply these settings").await?;
        }
        let (metadata, applied, _) = node.admin().apply_settings(request).await?.into_parts();
        node_cluster::warnings::print_new(&metadata, &warnings);
        form.write(&applied, changes)?;
        eprintln!("holdfast: {}", summary(mode, &applied));
        Ok(())
    }
}

async fn current(node: &AdminConnection) -> Result<Settings, AdminError> {
    let response = node.admin().get_settings(GetSettingsRequest {}).await?;
    Ok(response.into_inner())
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
pub(crate) async fn show(node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
    let shown = current(node).await?;
    let settings = yaml_serde::from_str(&shown.yaml).map_err(|error| {
        CallError::Broken(format!(
            "the node returned settings that are not valid YAML: {error}"
        ))
    })?;
    let shown = Shown {
        shown: &shown,
        settings,
    };
    form.write(&shown, |shown| crate::show::settings(shown.shown))
}

/// `settings edit`. An edit that is not applied is kept in its file.
pub(crate) async fn edit(
    transport: &Transport,
    wait: Duration,
    form: OutputFormat,
) -> Result<(), AdminError> {
    let shown = current(&transport.open().await?).await?;
    let mut draft = tempfile::Builder::new()
        .prefix("holdfast-settings-")
        .suffix(".yaml")
        .tempfile()
        .map_err(AdminError::other)?;
    let file = draft.path().to_owned();
    std::fs::write(&file, crate::show::settings(&shown)).map_err(AdminError::other)?;
    // The shell splits an editor with arguments, as it does for git.
    let mut editor = tokio::process::Command::new("sh");
    editor
        .args(["-c", r#"eval "${VISUAL:-${EDITOR:-vi}}" '"$1"'"#, "sh"])
        .arg(&file);
    if !editor.status().await.map_err(AdminError::other)?.success() {
        return Err(AdminError::other(
            "the editor has failed, so nothing was changed; check $VISUAL and $EDITOR",
        ));
    }
    let applying = async {
        let apply = ApplyArgs {
            file,
            seen: Some(shown.revision),
            dry_run: false,
            yes: false,
        }
        .read(wait)?;
        if let Some(key) = apply.node_keys.first() {
            return Err(AdminError::other(format!(
                "{key} is a node key; set it in each node's config file"
            )));
        }
        apply.at(&transport.open().await?, form).await
    };
    applying.await.inspect_err(|_| {
        draft.disable_cleanup(true);
        eprintln!(
            "holdfast: your edit is kept in {}, for `holdfast admin cluster settings apply`",
            draft.path().display()
        );
    })
}
