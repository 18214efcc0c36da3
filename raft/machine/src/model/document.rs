//! Which buckets have a website or notification rules. Texts and replication rules are not modelled.

use raft_types::document::PutDocument;
use raft_types::records::DocumentKind;
use raft_types::{Feature, Outcome};

use super::{Model, No, malformed};

impl Model {
    pub(super) fn put_document(&mut self, command: &PutDocument) -> Result<Outcome, No> {
        match (command.kind, &command.seen) {
            (DocumentKind::Notification, None) => self.require(Feature::Targets)?,
            (DocumentKind::Website, None) => self.require(Feature::Websites)?,
            _ => return malformed("the change is not modelled"),
        }
        self.bucket_or_none(command.bucket)?;
        let kinds = self.rules.entry(command.bucket).or_default();
        if command.text.is_empty() {
            kinds.remove(&command.kind);
        } else {
            kinds.insert(command.kind);
            let history = self.history_mut(command.bucket);
            history.dropped.remove(&command.kind);
            history.possibly_dropped.remove(&command.kind);
        }
        Ok(Outcome::Done)
    }
}
