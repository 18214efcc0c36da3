//! `holdfast admin cluster confirm-time`.

use api_admin::AdminConnection;
use api_admin::proto::safety_client::SafetyClient;
use api_admin::proto::{ConfirmTimeRequest, TimeConfirmation};
use clap::Args;
use node_common::human::{moment, printable, span};

use crate::held_jobs::work_table;
use crate::{AdminError, OutputFormat, consent};

#[derive(Args)]
pub(crate) struct ConfirmTimeArgs {
    /// Only show what would expire.
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt.
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
}

impl ConfirmTimeArgs {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = SafetyClient::new(node.channel());
        let preview = client
            .confirm_time(ConfirmTimeRequest::default())
            .await?
            .into_inner();
        if self.dry_run {
            return form.write(&preview, show);
        }
        eprintln!("{}", printable(&show(&preview)));
        if !self.yes {
            consent::obtain("confirm that the nodes' clocks are right").await?;
        }
        let request = ConfirmTimeRequest {
            confirmed_ms: Some(preview.agreed_ms),
        };
        let mut done = client.confirm_time(request).await?.into_inner();
        done.due = preview.due;
        form.write(&done, |done| {
            format!("set the expiry clock to {}", moment(done.agreed_ms))
        })
    }
}

fn show(preview: &TimeConfirmation) -> String {
    let mut lines = vec![
        format!("nodes' clocks: {}", moment(preview.agreed_ms)),
        format!("expiry clock:  {}", moment(preview.expiry_ms)),
    ];
    lines.push(if preview.due.is_empty() {
        "No history, snapshot, object, upload or key would expire.".to_owned()
    } else {
        work_table(&preview.due)
    });
    if preview.expiry_ms < preview.agreed_ms {
        lines.push(
            "Garbage, feed events and metadata backups that are past their retention would be deleted."
                .to_owned(),
        );
        lines.push(
            "Object Lock's clock would not advance: retentions still end late by any downtime.".to_owned(),
        );
    }
    if preview.lock_rewind_ms > 0 {
        lines.push(format!(
            "Warning: if the nodes' clocks are slow, Object Lock retentions will end up to {} late. That cannot be undone.",
            span(preview.lock_rewind_ms)
        ));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_preview_says_that_retentions_stay() {
        let mut preview = TimeConfirmation::default();
        assert!(!show(&preview).contains("Object Lock"));
        preview.agreed_ms = 1;
        assert!(show(&preview).contains("Object Lock's clock would not advance"));
    }
}
