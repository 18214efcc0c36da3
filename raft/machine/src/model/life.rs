//! Cluster incarnations.

use raft_types::commands::{BeginLife, EndQuarantine};
use raft_types::records::{IncarnationRecord, SealCause};
use raft_types::{Feature, Incarnation, Outcome, Rejection};

use super::{Model, No, malformed};

impl Model {
    /// Everybody is gone but one node, which begins as a new one.
    pub(super) fn begin_life(&mut self, command: &BeginLife) -> Result<Outcome, No> {
        let Some(identity) = &mut self.identity else {
            return Err(Rejection::NotBound.into());
        };
        if command.counter <= command.after {
            return malformed("not a later life");
        }
        let next = Incarnation {
            counter: command.counter,
            tag: command.tag,
        };
        let (name, disk) = (&command.node.name, command.node.disk);
        if identity.incarnation == next {
            let mut nodes = self.nodes.iter();
            let known = nodes.find(|(_, node)| node.name == *name && node.disk == disk);
            let (id, _) = known.ok_or(Rejection::Changed)?;
            return Ok(Outcome::NodeRegistered(*id));
        }
        if identity.incarnation.counter != command.after {
            return Err(Rejection::Changed.into());
        }
        identity.incarnation = next;
        let life = IncarnationRecord {
            tag: command.tag,
            index: self.moment.index,
            began: self.now,
            quarantine_ended: None,
        };
        self.lives.insert(next.counter, life);
        for (_, node) in std::mem::take(&mut self.nodes) {
            if let Some(session) = node.session {
                self.seal_session(session, SealCause::NewIncarnation);
            }
        }
        // The last one begun may be the one that this state comes from.
        let begun = std::mem::take(&mut self.backups.begun);
        let known = self.backups.completed.into_iter().chain(begun.last().copied());
        self.backups.completed = known.max_by_key(|mark| mark.index);
        self.replacement = None;
        self.settings_file = None;
        self.enter_node(name, disk, "").map(Outcome::NodeRegistered)
    }

    pub(super) fn end_quarantine(&mut self, command: EndQuarantine) -> Result<Outcome, No> {
        let (present, now) = (self.incarnation_now(), self.now);
        match self.lives.get_mut(&command.incarnation) {
            None => Err(Rejection::NoSuchRow.into()),
            Some(_) if command.incarnation == present => malformed("the present life has no quarantine"),
            Some(life) if life.quarantine_ended.is_some() => Ok(Outcome::Done),
            Some(life) => {
                life.quarantine_ended = Some(now);
                if self.has(Feature::WholeLifeSweeps) {
                    self.sweep_life(command.incarnation);
                }
                Ok(Outcome::Done)
            }
        }
    }
}
