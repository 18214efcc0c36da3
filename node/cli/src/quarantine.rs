//! `holdfast admin backups quarantine`.

use api_admin::AdminConnection;
use api_admin::proto::{EndQuarantineRequest, ListQuarantinesRequest, Quarantine};
use clap::{Args, Subcommand};
use raft_time::{Clock, SystemClock};

use crate::kept_replicas::{Sweep, announce};
use crate::table::{moment, span, table, text};
use crate::{AdminError, OutputFormat, consent};

#[derive(Args)]
pub(crate) struct QuarantineArgs {
    #[command(subcommand)]
    command: Option<QuarantineCommand>,
}

#[derive(Subcommand)]
enum QuarantineCommand {
    /// End the quarantine of an earlier incarnation, permanently deleting from the backends everything it wrote that no
    /// object refers to. Asks for confirmation.
    End(EndArgs),
}

#[derive(Args)]
struct EndArgs {
    /// Incarnation number, as shown by `quarantine`.
    #[arg(value_name = "INCARNATION")]
    incarnation: u32,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
}

impl QuarantineArgs {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = node.admin();
        let list = client.list_quarantines(ListQuarantinesRequest {}).await?;
        let known = list.into_inner().quarantines;
        let Some(QuarantineCommand::End(EndArgs { incarnation, yes })) = self.command else {
            return form.write(&known, |known| show(known));
        };
        // The node itself rejects an unknown incarnation.
        if let Some(quarantine) = known.iter().find(|known| known.incarnation == incarnation)
            && quarantine.ended_ms.is_none()
        {
            eprintln!("holdfast: {}", warning(quarantine));
            announce(node, Sweep::OfIncarnation(incarnation)).await;
            if !yes {
                consent::obtain("end the quarantine").await?;
            }
        }
        let request = EndQuarantineRequest { incarnation };
        let ended = client.end_quarantine(request).await?.into_inner();
        form.write(&[ended], |ended| show(ended))?;
        eprintln!(
            "holdfast: the quarantine of incarnation {incarnation} has ended; its unreferenced data is being deleted"
        );
        Ok(())
    }
}

fn warning(quarantine: &Quarantine) -> String {
    let Quarantine {
        incarnation,
        followed_by,
        known_until_ms,
        ..
    } = quarantine;
    let skipped = if incarnation + 1 < *followed_by {
        ", or the data written by the incarnations between the two: their keys are deleted with the last quarantine"
    } else {
        ""
    };
    format!(
        "this permanently deletes objects. Incarnation {incarnation} ended with the restore, recovery or rebuild \
         that started incarnation {followed_by}, whose metadata covers changes up to {}. Data written after that, \
         and data that a rebuild left out, is still on the backends but appears in no listing. Ending the \
         quarantine deletes it, and no backup can bring it back. Continue only if you will never need that \
         data{skipped}",
        moment(*known_until_ms)
    )
}

fn show(quarantines: &[Quarantine]) -> String {
    if quarantines.is_empty() {
        return "nothing is in quarantine".to_owned();
    }
    let now = SystemClock.now().0;
    let mut table = table(&[
        ">INCARNATION",
        ">FOLLOWED BY",
        "KNOWN UNTIL",
        ">EPOCHS",
        "QUARANTINE",
    ]);
    for quarantine in quarantines {
        table.add_row([
            quarantine.incarnation.to_string(),
            quarantine.followed_by.to_string(),
            moment(quarantine.known_until_ms),
            quarantine.epochs.to_string(),
            match quarantine.ended_ms {
                None => "active".to_owned(),
                Some(ended) => format!("ended {} ago", span(now.saturating_sub(ended))),
            },
        ]);
    }
    text(&table)
}
