//! Rules of `lifecycle.rules` that earlier releases accepted, and that expire more than one bucket.

use node_common::findings::Code;

use super::Findings;

impl Findings<'_> {
    pub(super) fn lifecycle_prefixes(&mut self) {
        let policy = self.service.backends.policy();
        for (_, prefix) in policy.automation.open_prefixes() {
            let what = format!(
                "the prefix `{prefix}` in lifecycle.rules expires the objects of every bucket whose name starts with \
                 it; write `BUCKET/`, with one rule for each bucket"
            );
            self.add_about(Code::LifecyclePrefixOpen, prefix, what);
        }
    }
}
