//! `holdfast admin backups rebuild`.

use api_admin::AdminConnection;
use api_admin::proto::{
    AcceptRebuildRequest, Finding, ForgetRebuildRequest, GetRebuildRequest, ListFindingsRequest, Rebuild,
};
use clap::{Args, Subcommand};

use crate::output::{json_line, write_line};
use crate::show::UNKNOWN;
use crate::table::{bytes, moment, table, text};
use crate::{AdminError, OutputFormat, consent};

#[derive(Args)]
pub(crate) struct RebuildArgs {
    #[command(subcommand)]
    command: Option<RebuildCommand>,
}

#[derive(Subcommand)]
enum RebuildCommand {
    /// List the entries of the rebuild report. There may be millions, so --json prints one object per line.
    List {
        /// List only entries of this kind, as shown by `rebuild`.
        #[arg(value_name = "KIND")]
        kind: Option<String>,
    },
    /// Accept the rebuild, enabling writes and garbage collection. Asks for confirmation.
    Accept {
        /// Skip the confirmation prompt.
        #[arg(long)]
        yes: bool,
    },
    /// Delete the report of an accepted rebuild from the metadata. Objects are not affected.
    Forget,
}

impl RebuildArgs {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = node.admin();
        let known = client.get_rebuild(GetRebuildRequest {}).await?.into_inner();
        match self.command {
            None => form.write(&known, show),
            Some(RebuildCommand::List { kind: Some(kind) }) => list(node, kind, form).await,
            Some(RebuildCommand::List { kind: None }) => {
                for count in known.findings {
                    list(node, count.kind, form).await?;
                }
                Ok(())
            }
            Some(RebuildCommand::Accept { yes }) => {
                if known.accepted_ms.is_none() {
                    eprintln!(
                        "holdfast: accepting enables client writes and garbage collection, which also deletes \
                         versions from the backup that later writes replaced. Data that the rebuild left out \
                         stays in quarantine"
                    );
                    if !yes {
                        consent::obtain("accept the rebuild").await?;
                    }
                }
                let accepted = client.accept_rebuild(AcceptRebuildRequest {}).await?;
                form.write(accepted.get_ref(), show)
            }
            Some(RebuildCommand::Forget) => {
                client.forget_rebuild(ForgetRebuildRequest {}).await?;
                eprintln!("holdfast: the rebuild record and its report were deleted");
                Ok(())
            }
        }
    }
}

/// Writes each page as it comes.
async fn list(node: &AdminConnection, kind: String, form: OutputFormat) -> Result<(), AdminError> {
    let mut request = ListFindingsRequest { kind, after: None };
    loop {
        let response = node.admin().list_findings(request.clone()).await?;
        let page = response.into_inner().findings;
        let Some(last) = page.last() else {
            return Ok(());
        };
        request.after = Some(last.number);
        let lines = match form {
            OutputFormat::Json => page
                .iter()
                .map(json_line)
                .collect::<Result<Vec<_>, _>>()?
                .join("\n"),
            OutputFormat::Tables => show_entries(&page),
        };
        write_line(lines.trim_end()).map_err(AdminError::Output)?;
    }
}

fn show(rebuild: &Rebuild) -> String {
    let from = match rebuild.backup_index {
        Some(index) => format!("a backup up to entry {index} and the backends"),
        None => "the backends alone".to_owned(),
    };
    let accepted = match rebuild.accepted_ms {
        Some(at) => format!("accepted {}", moment(at)),
        None => "not accepted: the cluster is read-only and deletes nothing".to_owned(),
    };
    let mut table = table(&["KIND", ">FOUND", "MEANING"]);
    for count in &rebuild.findings {
        table.add_row([count.kind.clone(), count.count.to_string(), count.meaning.clone()]);
    }
    format!(
        "rebuilt {} from {from}\n{accepted}\n\n{}",
        moment(rebuild.began_ms),
        text(&table)
    )
}

fn show_entries(findings: &[Finding]) -> String {
    let mut table = table(&[
        "KIND", "BUCKET", "KEY", "UPLOAD", ">PART", ">SIZE", "WRITTEN", "WRITE", "DETAIL",
    ]);
    // Clients choose keys, so escape terminal control sequences.
    let escaped = |name: &Option<String>| name.as_ref().map(|name| name.escape_debug().to_string());
    for finding in findings {
        let cells = [
            Some(finding.kind.clone()),
            escaped(&finding.bucket),
            escaped(&finding.key),
            finding.upload.clone(),
            finding.part.map(|part| part.to_string()),
            finding.size.map(bytes),
            finding.written_ms.map(moment),
            finding.write.clone(),
            Some(finding.detail.clone()),
        ];
        table.add_row(cells.map(|cell| cell.unwrap_or_else(|| UNKNOWN.to_owned())));
    }
    text(&table)
}
