//! Stored bucket policies with a Deny that protects nothing, or a cost above the limits.

use std::cell::LazyCell;

use node_common::findings::{Code, Finding};
use node_identity::grants::names::access_documents;
use node_storage::objects::ReadGranted;
use raft_machine::{Fault, queries};

use super::Findings;

/// Buckets that are named; the rest is counted.
const MAX_NAMED: usize = 10;

impl Findings<'_> {
    pub(super) fn policies(&mut self) -> Result<(), Fault> {
        let mut buckets = queries::buckets_after(self.view, None, usize::MAX)?;
        buckets.retain(|(_, bucket)| bucket.documents_revision > 0);
        // Loading every user is costly, and only a Deny that names one needs it.
        let granted = LazyCell::new(|| self.service.agreement.read(self.view).ok());
        // A node reports it if it cannot read the settings.
        let has_user = |name: &str| granted.iter().all(|found| found.policy.has_user(name));
        let mut problems = Vec::new();
        for (id, bucket) in buckets {
            let policy = access_documents(self.view, id, &bucket)?.policy;
            if let Some(defect) = policy.and_then(|policy| policy.defect(has_user)) {
                let what = format!("correct the policy of bucket {}: {defect}", bucket.name);
                problems.push(Finding::new(Code::PolicyDefective, what).about(bucket.name.as_str()));
            }
        }
        if problems.len() > MAX_NAMED {
            let more = problems.drain(MAX_NAMED..).count();
            let what = format!("the policies of {more} more buckets need a correction");
            problems.push(Finding::new(Code::PolicyDefective, what));
        }
        self.list.extend(problems);
        Ok(())
    }
}
