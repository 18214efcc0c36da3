//! Operator actions on backends and jobs.

use bytes::Bytes;
use raft_types::commands::{
    AbandonReplicas, ControlJob, DrainBackend, JobChange, MoveCursor, RaiseFeatureLevel,
};
use raft_types::records::DrainGoal;
use raft_types::{BootNonce, Command, FeatureLevel, limits};

use super::dice::Dice;
use super::history::History;

pub(crate) const JOBS: [&str; 2] = ["collect", "repair"];

impl History {
    pub(super) fn drain_some_backend(&mut self, dice: &mut Dice, asking: &mut Dice) {
        let Some(place) = self.some_operator(dice, asking) else {
            return;
        };
        let backend = self.some_backend(dice);
        let keep = dice.one(&[1, 0, 2]);
        // In rising order, since the later goals need earlier ones.
        for &goal in DrainGoal::ALL {
            if !dice.once_in(3) {
                self.send_now(
                    place,
                    Command::DrainBackend(DrainBackend { backend, goal, keep }),
                    asking,
                );
            }
        }
        let blobs = (0..dice.below(8)).map(|_| self.some_blob(dice)).collect();
        self.send_now(
            place,
            Command::AbandonReplicas(AbandonReplicas { backend, blobs }),
            asking,
        );
    }

    pub(super) fn control_some_job(&mut self, dice: &mut Dice, asking: &mut Dice) {
        let Some(place) = self.some_operator(dice, asking) else {
            return;
        };
        let text = |dice: &mut Dice| "x".repeat(dice.one(&[0, 1, limits::JOB_FIELD, limits::JOB_FIELD + 1]));
        for _ in 0..4 {
            let change = match dice.below(5) {
                0 => JobChange::Pause(text(dice)),
                1 => JobChange::Resume,
                2 => JobChange::Run,
                _ => JobChange::MoveCursor(MoveCursor {
                    from: Bytes::from(text(dice)),
                    to: Bytes::from(text(dice)),
                }),
            };
            let job = dice.one(&JOBS).to_owned();
            self.send_now(place, Command::ControlJob(ControlJob { job, change }), asking);
        }
    }

    /// A sender, which mostly tries to raise the feature level first.
    fn some_operator(&mut self, dice: &mut Dice, asking: &mut Dice) -> Option<usize> {
        let place = self.some_sender(dice)?;
        if !dice.once_in(4) {
            for (node, record) in self.model.nodes() {
                if record.session.is_none() {
                    self.open_session(node, record.boot + 1, BootNonce([66; 16]));
                }
            }
            let known_to = self.model.sessions().into_iter().map(|(id, _)| id).collect();
            let raise = RaiseFeatureLevel {
                level: FeatureLevel::NEWEST,
                known_to,
            };
            self.send_now(place, Command::RaiseFeatureLevel(raise), asking);
        }
        Some(place)
    }
}
