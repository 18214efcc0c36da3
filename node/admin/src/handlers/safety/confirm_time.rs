//! Sets the expiry clock to agreed time, on an admin's word that this time is right.

use api_admin::AdminCaller;
use api_admin::proto::TimeConfirmation;
use node_common::audit;
use node_common::human::moment;
use node_storage::metadata::ClockReading;
use raft_machine::queries;
use raft_types::{Feature, Outcome, Rejection};

use crate::base::error::Error;
use crate::base::service::{AdminService, require};

/// Leaves time to read a preview, but not for a jump of the clocks after it.
const MAX_DIFFERENCE_MS: u64 = 10 * 60 * 1000;

impl AdminService {
    pub(super) async fn preview_time(&self) -> Result<TimeConfirmation, Error> {
        let (clocks, mut preview) = self.confirmable_time().await?;
        preview.due = self.expiring_work(clocks.agreed).await?;
        Ok(preview)
    }

    pub(super) async fn set_expiry_clock(
        &self,
        admin: &AdminCaller,
        confirmed_ms: u64,
    ) -> Result<TimeConfirmation, Error> {
        loop {
            let (clocks, mut confirmation) = self.confirmable_time().await?;
            let to = moment(clocks.agreed.0);
            if clocks.agreed.0.abs_diff(confirmed_ms) > MAX_DIFFERENCE_MS {
                return Err(Error::Refused(format!(
                    "the nodes' clocks show {to}, over ten minutes from the confirmed time; check them and confirm again"
                )));
            }
            let outcome = self.metadata.execute(clocks.set_expiry(clocks.agreed)).await;
            match outcome? {
                Outcome::Done => {
                    let from = moment(clocks.expiry.0);
                    audit!(WARN, "admin.time_confirmed", %admin, %from, %to, "admin set the expiry clock");
                    confirmation.applied = true;
                    return Ok(confirmation);
                }
                // The leader has saved the clock meanwhile.
                Outcome::Rejected(Rejection::Changed) => {}
                outcome => {
                    return Err(Error::Internal(format!(
                        "unexpected outcome of ControlJob: {outcome:?}"
                    )));
                }
            }
        }
    }

    async fn confirmable_time(&self) -> Result<(ClockReading, TimeConfirmation), Error> {
        let lock_clock = self
            .query(|tables| {
                require(tables, Feature::JobControl)?;
                Ok(queries::lock_clock(tables)?)
            })
            .await?;
        let clocks = self.metadata.read_clocks()?;
        if !clocks.clocks_agree {
            return Err(Error::Refused(
                "the nodes' clocks disagree; first correct those that `holdfast admin status` names"
                    .to_owned(),
            ));
        }
        if clocks.agreed < ClockReading::EARLIEST {
            return Err(Error::Refused(format!(
                "the nodes' clocks show {}, which cannot be right; set them first",
                moment(clocks.agreed.0)
            )));
        }
        let shown = TimeConfirmation {
            agreed_ms: clocks.agreed.0,
            expiry_ms: clocks.expiry.0,
            lock_rewind_ms: lock_clock.map_or(0, |time| time.0.saturating_sub(clocks.agreed.0)),
            ..TimeConfirmation::default()
        };
        Ok((clocks, shown))
    }
}
