//! `holdfast admin cluster upgrade`.

use api_admin::AdminConnection;
use api_admin::proto::{FinalizeUpgradeRequest, GetUpgradeRequest, NodeLevels, Upgrade};
use clap::{Args, Subcommand};

use crate::show::UNKNOWN;
use crate::table::{table, text};
use crate::{AdminError, OutputFormat};

#[derive(Args)]
pub(crate) struct UpgradeArgs {
    #[command(subcommand)]
    command: Option<UpgradeCommand>,
}

#[derive(Subcommand)]
enum UpgradeCommand {
    /// Activate the newest feature level. Every node must be reachable and support that level. Afterwards, nodes cannot
    /// be downgraded to a release that does not support it.
    Finalize,
}

impl UpgradeArgs {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = node.admin();
        let before = client.get_upgrade(GetUpgradeRequest {}).await?.into_inner();
        let Some(UpgradeCommand::Finalize) = self.command else {
            return form.write(&before, show);
        };
        let upgrade = client
            .finalize_upgrade(FinalizeUpgradeRequest {})
            .await?
            .into_inner();
        form.write(&upgrade, show)?;
        eprintln!("holdfast: {}", summary(before.feature_level, &upgrade));
        for feature in &before.features {
            if feature.level <= upgrade.feature_level {
                let label = if feature.what.starts_with("warning: ") {
                    ""
                } else {
                    "now on: "
                };
                eprintln!("holdfast: {label}{}", feature.what);
            }
        }
        Ok(())
    }
}

fn summary(before: u32, upgrade: &Upgrade) -> String {
    let now = upgrade.feature_level;
    if now == before {
        return format!("the cluster is already at feature level {now}, the newest that its nodes support");
    }
    format!(
        "raised the feature level from {before} to {now}; releases that do not support it can no longer run in \
         this cluster"
    )
}

fn show(upgrade: &Upgrade) -> String {
    let Upgrade {
        feature_level,
        newest_level,
        nodes,
        features,
    } = upgrade;
    let is_held = nodes.iter().any(|node| node.holds_back.is_some());
    let verdict = match (newest_level > feature_level, is_held) {
        (false, _) => "no newer level is available".to_owned(),
        (true, true) => format!("level {newest_level} is supported by some nodes but blocked by others"),
        (true, false) => format!("`holdfast admin cluster upgrade finalize` raises it to {newest_level}"),
    };
    let mut rows = table(&["NODE", "VERSION", "SUPPORTED LEVELS", "BLOCKS UPGRADE"]);
    for node in nodes {
        rows.add_row([
            node.name.clone(),
            known_or_dash(&node.version),
            levels(node),
            node.holds_back.clone().unwrap_or_else(|| "no".to_owned()),
        ]);
    }
    let mut out = format!("feature level {feature_level}; {verdict}\n\n{}", text(&rows));
    if !features.is_empty() {
        let mut rows = table(&[">LEVEL", "ENABLES"]);
        for feature in features {
            rows.add_row([feature.level.to_string(), feature.what.clone()]);
        }
        out = format!("{out}\n\n{}", text(&rows));
    }
    out
}

fn known_or_dash(text: &str) -> String {
    if text.is_empty() { UNKNOWN } else { text }.to_owned()
}

fn levels(node: &NodeLevels) -> String {
    match (node.oldest_level, node.newest_level) {
        (_, 0) => UNKNOWN.to_owned(),
        (oldest, newest) => format!("{oldest} to {newest}"),
    }
}
