//! Callers that stand for a user instead of one of its access keys, for listing rights.

use std::sync::Arc;

use api_s3::port::{Caller, Credential, SecretKey};
use node_config::{AllowedBuckets, BucketCreation, KeyScope};
use raft_types::records::UserRecord;

use super::{Grant, Grants};

impl Grants {
    /// A caller with the rights of an unlimited key of the user. `record` is `None` for a user whose only rights
    /// follow from its name. Like a role's, the grant is not in `by_key`, so no signature can use it.
    pub fn simulate_user(&mut self, name: &str, record: Option<&UserRecord>) -> Caller {
        let id = format!("/user/{name}");
        let credential = Arc::new(Credential {
            access_key: id.as_str().into(),
            user: name.into(),
            secret: SecretKey::new(String::new()),
        });
        let buckets = record.and(self.by_user.get(name)).cloned();
        let mut grant = Grant {
            credential: Arc::clone(&credential),
            buckets: buckets.unwrap_or(AllowedBuckets::Named(Vec::new())),
            creation: match record {
                Some(user) if user.create_buckets => BucketCreation::Allowed,
                _ => BucketCreation::Denied,
            },
            limits: None,
            attached: record.and(self.by_holder.get(name)).cloned().unwrap_or_default(),
        };
        grant.confine(&KeyScope::default());
        if let Some(limits) = &mut grant.limits {
            limits.role = record.and_then(|user| user.role);
        }
        self.enabled_roles.insert(id, grant);
        Caller::verified(credential)
    }
}
