//! What takes up each backend's space, and the commands that free it.

use api_admin::proto::BackendSpace;
use node_storage::replicas::BackendView;
use raft_machine::Fault;

use super::Findings;

const FREE_HISTORY: &str = "History keeps deleted objects: see `holdfast admin buckets history show`, and free them \
                            with `holdfast admin buckets history set BUCKET --window LENGTH` or `holdfast admin \
                            snapshots delete BUCKET NAME`";
const FREE_GARBAGE: &str = "Garbage is freed once it is due: see `holdfast admin backends garbage`, and start a pass \
                            with `holdfast admin jobs run collect`";

impl Findings<'_> {
    pub(super) fn add_split(&mut self, backend: &BackendView) -> Result<(), Fault> {
        let split = backend.split(self.view)?;
        let is_size_known = backend.disk.is_some_and(|disk| disk.total > 0);
        let mut space = BackendSpace::default();
        space.backend = backend.row.name.to_string();
        let policy = self.service.backends.policy();
        let listed = policy
            .backends
            .iter()
            .find(|listed| listed.name == backend.row.name);
        space.node = listed.and_then(|listed| Some(listed.node.as_ref()?.to_string()));
        space.stored_bytes = split.stored;
        space.garbage_bytes = split.garbage;
        space.backup_bytes = split.backups;
        space.reserved_bytes = split.reserved;
        space.free_bytes = split.free;
        space.other_bytes = is_size_known.then_some(split.other);
        self.health.spaces.push(space);
        Ok(())
    }

    pub(super) fn advise_on_space(&mut self) {
        if self.health.history_bytes > 0 {
            self.health.space_advice.push(FREE_HISTORY.to_owned());
        }
        if self.health.spaces.iter().any(|space| space.garbage_bytes > 0) {
            self.health.space_advice.push(FREE_GARBAGE.to_owned());
        }
    }

    /// The last sentence of a problem about a lack of space. Empty if history retains nothing.
    pub(super) fn history_remedy(&self) -> String {
        match self.health.history_bytes {
            0 => String::new(),
            _ => format!(". {FREE_HISTORY}"),
        }
    }
}
