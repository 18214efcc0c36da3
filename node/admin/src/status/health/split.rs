//! What takes up each backend's space, and the commands that free it.

use api_admin::proto::BackendSpace;
use node_storage::replicas::{BackendView, SpaceSplit};

use super::Findings;
use crate::handlers::space_use::{FREE_GARBAGE, FREE_HISTORY, FREE_UPLOADS, SpaceUse};

impl Findings<'_> {
    pub(super) fn add_split(&mut self, backend: &BackendView, split: SpaceSplit) {
        // Without inodes no byte is usable, so the free ones would count as other files.
        let is_size_known = backend
            .disk
            .is_some_and(|disk| disk.total > 0 && !disk.lacks_inodes);
        let mut space = BackendSpace {
            backend: backend.row.name.to_string(),
            ..BackendSpace::default()
        };
        let policy = self.service.backends.policy();
        let listed = policy
            .backends
            .iter()
            .find(|listed| listed.name == backend.row.name);
        space.node = listed.and_then(|listed| Some(listed.node.as_ref()?.to_string()));
        space.file_system = self
            .facts
            .received
            .values()
            .map(|received| &received.report.about)
            .chain([&self.facts.own.1])
            .find_map(|about| about.file_systems.get(&space.backend))
            .cloned();
        space.stored_bytes = split.stored;
        space.garbage_bytes = split.garbage;
        space.backup_bytes = split.backups;
        space.reserved_bytes = split.reserved;
        space.free_bytes = split.free;
        space.other_bytes = is_size_known.then_some(split.other);
        self.health.spaces.push(space);
    }

    pub(super) fn advise_on_space(&mut self, space_use: &SpaceUse) {
        let advice = &mut self.health.space_advice;
        if self.health.history_bytes > 0 {
            advice.push(format!("History keeps deleted objects: {FREE_HISTORY}"));
        }
        if space_use.uploads > 0 {
            advice.push(format!(
                "Incomplete multipart uploads keep their parts: {FREE_UPLOADS}"
            ));
        }
        if self.health.spaces.iter().any(|space| space.garbage_bytes > 0) {
            advice.push(format!("Garbage is freed once it is due: {FREE_GARBAGE}"));
        }
    }
}
