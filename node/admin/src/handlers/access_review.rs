//! Warns of new rights that match nothing or look mistyped. They are accepted, because they may precede their buckets.

use api_admin::proto::{EntityChange, UserChange};
use api_s3::documents::SessionPolicy;
use node_cluster::warnings;
use node_config::split_scope;
use raft_machine::queries;

use crate::base::error::Error;
use crate::base::service::AdminService;

impl AdminService {
    /// Fails only for a policy that tests an id which no request has.
    pub(crate) async fn review_rights(&self, change: &EntityChange) -> Result<(), Error> {
        let mut paths = Vec::from_iter(change.grant.iter().map(|grant| grant.place.clone()));
        warnings::add(paths.iter().filter_map(|place| prefix_warning(place)));
        let users = self.gateway.parts.access.policy();
        let has_user = |name: &str| users.has_user(name);
        for text in change
            .put_documents
            .iter()
            .map(|document| &document.text)
            .chain(&change.new_version)
        {
            // Applying the change reports an invalid policy.
            let Ok(parsed) = SessionPolicy::parse_identity(text) else {
                continue;
            };
            let policy = parsed.as_policy();
            policy
                .check_user_ids(has_user)
                .map_err(|error| Error::MalformedPolicy(error.message))?;
            warnings::add(policy.warnings(has_user));
            paths.extend(policy.resource_paths().cloned());
        }
        self.review_buckets(&paths).await
    }

    pub(crate) async fn review_memberships(&self, change: &UserChange) -> Result<(), Error> {
        match &change.buckets {
            Some(buckets) => self.review_buckets(&buckets.names).await,
            None => Ok(()),
        }
    }

    /// Each path starts with the name of a bucket, or with a pattern.
    async fn review_buckets(&self, paths: &[String]) -> Result<(), Error> {
        if paths.is_empty() {
            return Ok(());
        }
        let buckets = self
            .query(|tables| Ok(queries::buckets_after(tables, None, usize::MAX)?))
            .await?;
        let stored = Vec::from_iter(buckets.iter().map(|(_, bucket)| bucket.name.to_string()));
        let passed = &self.gateway.parts.limits.pass_through_buckets;
        warnings::add(
            paths
                .iter()
                .filter_map(|path| bucket_warning(split_scope(path).0, &stored, passed)),
        );
        Ok(())
    }
}

/// Compares a pattern only up to its first wildcard or variable.
fn bucket_warning(pattern: &str, stored: &[String], passed: &[String]) -> Option<String> {
    let start = pattern.split_once(['*', '?', '$']).map(|(start, _)| start);
    let matches = |name: &String| start.map_or(name == pattern, |start| name.starts_with(start));
    if start == Some("") || stored.iter().any(matches) {
        None
    } else if passed.iter().any(matches) {
        Some(format!(
            "{pattern:?} is a pass-through bucket, so this has no effect on it; list it in `allowed_buckets` of a user \
             in the settings"
        ))
    } else {
        Some(format!(
            "no bucket matches {pattern:?}; check the spelling, or this applies once such a bucket exists"
        ))
    }
}

/// For the place of a grant, or the scope of a key.
pub(crate) fn prefix_warning(place: &str) -> Option<String> {
    let (_, prefix) = split_scope(place);
    let problem = if prefix.contains(',') {
        "is one prefix that contains a comma; give several places as separate arguments"
    } else if prefix.contains(['*', '?']) {
        "has a literal `*` or `?`; a prefix needs no wildcard"
    } else if prefix.starts_with('/') {
        "matches only keys that start with a slash"
    } else if !prefix.is_empty() && !prefix.ends_with('/') {
        "also matches longer names; end it with a slash to name only a folder"
    } else {
        return None;
    };
    Some(format!("{place:?} {problem}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unreachable_buckets_get_a_warning() {
        let warning = |pattern: &str| bucket_warning(pattern, &["data".to_owned()], &["media".to_owned()]);
        for pattern in ["data", "da*", "*", "${aws:username}"] {
            assert_eq!(warning(pattern), None);
        }
        for (pattern, cause) in [
            ("dat", "no bucket"),
            ("x-*", "no bucket"),
            ("media", "pass-through"),
        ] {
            assert!(warning(pattern).unwrap().contains(cause), "{pattern}");
        }
    }
}
