//! Notes on quotas that are nearly full, or that do not apply.

use node_common::QuotaUse;
use node_common::findings::{Code, Finding};
use raft_machine::{Fault, queries};
use raft_types::BackendName;
use raft_types::records::BackendState;

use super::Findings;

/// The most buckets, and the most users, that get a note.
const MAX_NOTES: usize = 20;

impl Findings<'_> {
    /// `pack` fills one backend after the other by design. So a backend gets a note only if the cluster, or one of its
    /// storage classes, has fewer backends with free capacity than its replication factor.
    pub(super) fn backend_quotas(&mut self) -> Result<(), Fault> {
        let backends = &self.service.backends;
        let mut nearly_full = Vec::new();
        let mut spare: Vec<BackendName> = Vec::new();
        for backend in backends.survey_rows(self.view, &self.facts.backends)? {
            if backend.row.state != BackendState::Active {
                continue;
            }
            match backends
                .quota_use(&backend)
                .filter(|quota| quota.is_nearly_full())
            {
                Some(quota) => nearly_full.push((backend.row.name, quota)),
                None => spare.push(backend.row.name),
            }
        }
        let mut short_classes = backends.policy().class_placements(None);
        short_classes.retain(|class| {
            let of_class = spare.iter().filter(|name| class.backends.contains(name));
            of_class.count() < class.factor as usize
        });
        let is_cluster_short = spare.len() < self.health.replication_factor as usize;
        for (name, quota) in nearly_full {
            if is_cluster_short || short_classes.iter().any(|class| class.backends.contains(&name)) {
                let what = format!(
                    "backend {name} has used {quota}; raise it with `holdfast admin backends set {name} --quota SIZE`, \
                     free space or add a backend"
                );
                self.add_about(Code::QuotaNearlyFull, name.as_str(), what);
            }
        }
        Ok(())
    }

    pub(super) fn bucket_and_user_quotas(&mut self) -> Result<(), Fault> {
        let service = self.service;
        for (bucket, quota) in nearly_full(service.gateway.bucket_quotas(self.view)?) {
            let what = format!(
                "bucket {bucket} has used {quota}; delete objects, or raise the bucket's `quota_bytes`"
            );
            self.add_about(Code::BucketQuotaNearlyFull, bucket.as_str(), what);
        }
        for (user, quota) in nearly_full(service.gateway.owner_quotas(self.view)?) {
            let what = format!("user {user} has used {quota}; delete objects, or raise the user's quota");
            self.add_about(Code::UserQuotaNearlyFull, user.as_str(), what);
        }
        Ok(())
    }

    pub(super) fn inactive_quotas(&mut self) -> Result<(), Fault> {
        let policy = self.service.backends.policy();
        let mut inactive = Vec::new();
        for (name, own) in &policy.buckets {
            if own.quota_bucket.is_some()
                && let Some((id, _)) = queries::bucket_by_name(self.view, name)?
            {
                inactive.extend(own.inactive_quota_warning(name, id).map(|what| (name, what)));
            }
        }
        for (name, what) in inactive.into_iter().take(MAX_NOTES) {
            self.add_about(Code::BucketQuotaInactive, name.as_str(), what);
        }
        Ok(())
    }
}

/// Whether there may be more findings of this code than are listed.
pub(crate) fn is_cut_short(code: Code, findings: &[Finding]) -> bool {
    matches!(code, Code::BucketQuotaNearlyFull | Code::UserQuotaNearlyFull)
        && findings.iter().filter(|finding| finding.code == code).count() >= MAX_NOTES
}

fn nearly_full<T>(quotas: Vec<(T, QuotaUse)>) -> impl Iterator<Item = (T, QuotaUse)> {
    let all = quotas.into_iter();
    all.filter(|(_, quota)| quota.is_nearly_full()).take(MAX_NOTES)
}
