//! `holdfast admin quarantine`.

use api::admin::AdminClient;
use api::port::admin::Quarantine;
use clap::{Args, Subcommand};
use raft::{Clock, SystemClock};

use super::table::{moment, span, table, text};
use super::{AdminError, Form, consent};

#[derive(Args)]
pub(super) struct QuarantineArgs {
    #[command(subcommand)]
    command: Option<QuarantineCommand>,
}

#[derive(Subcommand)]
enum QuarantineCommand {
    /// Ends the quarantine of an earlier life: from then on everything that it has written and that no object refers
    /// to is deleted from the backends, for ever. Asks before it does.
    End(EndArgs),
}

#[derive(Args)]
struct EndArgs {
    /// The earlier life, by its number as `quarantine` shows it.
    #[arg(value_name = "LIFE")]
    life: u32,
    /// Does not ask.
    #[arg(long)]
    yes: bool,
}

impl QuarantineArgs {
    pub(super) async fn at(self, node: &mut AdminClient, form: Form) -> Result<(), AdminError> {
        let known = node.quarantines().await?;
        let Some(QuarantineCommand::End(EndArgs { life, yes })) = self.command else {
            return form.write(&known, |known| show(known));
        };
        // What the node does not know, it refuses itself.
        if let Some(quarantine) = known.iter().find(|known| known.incarnation == life)
            && quarantine.ended_ms.is_none()
        {
            eprintln!("holdfast: {}", warning(quarantine));
            if !yes {
                consent::obtain("end the quarantine").await?;
            }
        }
        let ended = node.end_quarantine(life).await?;
        form.write(&[ended], |ended| show(ended))?;
        eprintln!(
            "holdfast: the quarantine of life {life} has ended; what no object refers to is being deleted"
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
        ", or for what the lives between the two have written: their keys go with the last quarantine"
    } else {
        ""
    };
    format!(
        "this deletes objects for ever. Life {incarnation} of the cluster ended with the restore, recovery or rebuild that \
         began life {followed_by}, which knows what had happened until {}. What was written after that, and what a \
         rebuild has left out, lies on the backends and is in no listing; once the quarantine has ended it is deleted, and \
         no backup brings it back. Go on only when nobody will look for it any more{skipped}",
        moment(*known_until_ms)
    )
}

fn show(quarantines: &[Quarantine]) -> String {
    if quarantines.is_empty() {
        return "nothing is in quarantine".to_owned();
    }
    let now = SystemClock.now().0;
    let mut table = table(&[">LIFE", ">FOLLOWED BY", "KNOWN UNTIL", ">EPOCHS", "QUARANTINE"]);
    for quarantine in quarantines {
        table.add_row([
            quarantine.incarnation.to_string(),
            quarantine.followed_by.to_string(),
            moment(quarantine.known_until_ms),
            quarantine.epochs.to_string(),
            match quarantine.ended_ms {
                None => "stands".to_owned(),
                Some(ended) => format!("ended {} ago", span(now.saturating_sub(ended))),
            },
        ]);
    }
    text(&table)
}
