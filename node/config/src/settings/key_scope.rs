//! The limits of an access key, in the configuration or managed.

use raft_types::BucketName;
use raft_types::records::Action;

const MAX_SCOPES: usize = 20;
const MAX_PREFIX: usize = 1024;

/// What an access key is confined to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyScope {
    /// Empty means all.
    pub actions: Vec<Action>,
    /// `BUCKET` or `BUCKET/PREFIX`. Empty means all that its user can reach.
    pub scopes: Vec<String>,
}

/// The bucket and prefix of a scope.
pub fn split_scope(scope: &str) -> (&str, &str) {
    scope.split_once('/').unwrap_or((scope, ""))
}

impl KeyScope {
    /// A rule for new scopes, which stored ones may break.
    pub fn check_literal(scope: &str) -> Result<(), String> {
        if scope.contains("${") {
            return Err(format!(
                "the scope {scope:?} would be taken literally; for a folder per user, use the variable in a bucket policy"
            ));
        }
        Ok(())
    }

    /// Fails with the rule that an action or a scope breaks.
    pub fn parse(names: &[String], scopes: Vec<String>) -> Result<Self, String> {
        let is_known = |name: &String| Action::ALL.iter().any(|action| action.name() == name);
        if !names.iter().all(is_known) {
            return Err("an action must be read, write, delete or list".to_owned());
        }
        if scopes.len() > MAX_SCOPES {
            return Err(format!("a key can have at most {MAX_SCOPES} scopes"));
        }
        for (bucket, prefix) in scopes.iter().map(|scope| split_scope(scope)) {
            BucketName::new(bucket).map_err(|error| error.to_string())?;
            if prefix.len() > MAX_PREFIX {
                return Err(format!("a prefix must have at most {MAX_PREFIX} bytes"));
            }
            if prefix.ends_with('*') {
                return Err("a prefix has no wildcards; omit the `*`".to_owned());
            }
        }
        let mut actions = Action::ALL.to_vec();
        actions.retain(|action| names.iter().any(|name| name == action.name()));
        Ok(Self { actions, scopes })
    }
}
