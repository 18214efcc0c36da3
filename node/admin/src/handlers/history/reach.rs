//! Finds the grants and policies that may reach a bucket name, also through a wildcard.

use api_s3::documents::Policy;
use raft::View;
use raft_machine::teams;
use raft_types::teams::EntityRecord;
use serde_json::Value;

use crate::base::error::Error;
use crate::handlers::entities::label;

const MAX_NAMED: usize = 20;

/// Ignores conditions and Denies, so it may name too many.
pub(super) fn warning(tables: &View, bucket: &str) -> Result<Option<String>, Error> {
    let mut entities = teams::all(tables)?;
    entities.retain(|_, entity| reaches(entity, bucket));
    let mut names = Vec::from_iter(entities.keys().rev().take(MAX_NAMED).map(label));
    if entities.len() > MAX_NAMED {
        names.push(format!("and {} more", entities.len() - MAX_NAMED));
    }
    Ok((!names.is_empty()).then(|| {
        format!(
            "the objects in bucket {bucket} may be readable through {}; to prevent that, first narrow those \
             grants and policies, or choose another name",
            names.join(", ")
        )
    }))
}

fn reaches(entity: &EntityRecord, bucket: &str) -> bool {
    let texts = entity.active_documents().map(|document| document.text.as_str());
    let mut statements = texts.flat_map(Policy::json_statements);
    entity.grants.iter().any(|grant| may_match(&grant.place, bucket))
        || statements.any(|statement| may_allow(&statement, bucket))
}

fn may_allow(statement: &Value, bucket: &str) -> bool {
    if statement["Effect"] != "Allow"
        || items(&statement["Action"])
            .iter()
            .all(|action| action == "s3:ListAllMyBuckets")
    {
        return false;
    }
    items(&statement["Resource"]).iter().any(|resource| {
        // A statement with `NotResource` has none.
        let arn = resource.as_str().unwrap_or("*");
        may_match(arn.trim_start_matches("arn:aws:s3:::"), bucket)
    })
}

fn items(value: &Value) -> &[Value] {
    value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
}

/// Compares only up to the first wildcard or variable, because the rest may match a key.
fn may_match(path: &str, bucket: &str) -> bool {
    let name = path.split('/').next().unwrap_or_default();
    match name.split_once(['*', '?', '$']) {
        Some((start, _)) => bucket.starts_with(start),
        None => name == bucket,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::may_allow;

    #[test]
    fn every_allow_that_could_match_counts() {
        for (effect, action, element, path, expected) in [
            ("Allow", "s3:*", "Resource", "team-a/k", true),
            ("Allow", "s3:*", "Resource", "team-?/*", true),
            ("Allow", "s3:*", "Resource", "*.jpg", true),
            ("Allow", "s3:*", "Resource", "team-${aws:username}/*", true),
            ("Allow", "s3:*", "NotResource", "other/*", true),
            ("Allow", "s3:*", "Resource", "team/*", false),
            ("Allow", "s3:ListAllMyBuckets", "Resource", "*", false),
            ("Deny", "s3:*", "Resource", "*", false),
        ] {
            let arn = format!("arn:aws:s3:::{path}");
            let statement = json!({"Effect": effect, "Action": action, element: [arn]});
            assert_eq!(may_allow(&statement, "team-a"), expected, "{statement}");
        }
    }
}
