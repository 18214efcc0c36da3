//! Finds the callers that a user, access key or role stands for.

use api_admin::proto::{ExplainAccessRequest, User, UserAccessKey};
use api_s3::port::Caller;
use node_common::human::list_or;
use node_identity::grants::{namespace, oidc_settings, people, simulated_session};
use node_storage::objects::{AccessPolicy, Explanation};
use raft::View;
use raft_machine::queries;

use crate::base::error::Error;

/// A caller for which a request is decided.
pub(super) struct Candidate {
    pub(super) label: String,
    /// The caller, or why it cannot authenticate.
    pub(super) caller: Result<Caller, Explanation>,
    /// A sentence on its actions and scopes.
    pub(super) limits: String,
}

pub(super) fn find(
    tables: &View,
    policy: &dyn AccessPolicy,
    users: &[User],
    request: &ExplainAccessRequest,
) -> Result<Vec<Candidate>, Error> {
    match (&request.user, &request.access_key, &request.role) {
        (Some(name), None, None) => match of_person(tables, policy, name)? {
            Some(person) => Ok(vec![person]),
            None => of_user(policy, users, name),
        },
        (None, Some(id), None) => {
            let key = users.iter().flat_map(|user| &user.keys).find(|key| key.id == *id);
            let key = key.ok_or_else(|| {
                Error::NotFound(format!(
                    "there is no access key {id}; for temporary credentials, name their parent key or role"
                ))
            })?;
            Ok(vec![of_key(policy, key)])
        }
        (None, None, Some(name)) => Ok(vec![of_role(policy, name)]),
        (None, None, None) => Ok(vec![Candidate {
            label: "an anonymous client".to_owned(),
            caller: Ok(Caller::anonymous()),
            limits: String::new(),
        }]),
        _ => Err(Error::Invalid(
            "name only one of a user, an access key and a role".to_owned(),
        )),
    }
}

/// A subject that is not recorded is given every role of its issuer.
fn of_person(tables: &View, policy: &dyn AccessPolicy, name: &str) -> Result<Option<Candidate>, Error> {
    let user = people::resolve(tables, policy, name)?;
    let (Some(settings), Ok(name)) = (oidc_settings(policy), user.parse()) else {
        return Ok(None);
    };
    let Some(issuer) = settings
        .issuers
        .iter()
        .find(|issuer| user.starts_with(&namespace(&issuer.url)))
    else {
        return Ok(None);
    };
    let (roles, source) = match queries::person(tables, &name)? {
        Some(person) => (person.roles, "of the last sign-on"),
        None => {
            let roles = settings.enabled_roles().filter(|role| role.issuer == issuer.name);
            (
                roles.map(|role| role.name.clone()).collect(),
                "of its issuer, because its own are not recorded",
            )
        }
    };
    Ok(Some(Candidate {
        label: format!("{user} with the roles {source} ({})", roles.join(", ")),
        caller: simulated_session(policy, &user, roles)
            .ok_or_else(|| Explanation::denied("role_unusable", "None of these roles is enabled.")),
        limits: "`holdfast admin access roles list` shows the roles' actions and scopes.".to_owned(),
    }))
}

fn of_user(policy: &dyn AccessPolicy, users: &[User], name: &str) -> Result<Vec<Candidate>, Error> {
    // A configured user has one entry for each of its keys.
    let entries: Vec<_> = users.iter().filter(|user| user.name == name).collect();
    if entries.is_empty() {
        return Err(Error::NotFound(format!(
            "there is no user {name}; for a person who signs on, see `holdfast admin access users people`, or name a role"
        )));
    }
    let keys = entries.iter().flat_map(|user| &user.keys);
    let mut candidates: Vec<_> = keys.map(|key| of_key(policy, key)).collect();
    if candidates.is_empty() {
        candidates.push(Candidate {
            label: format!("user {name}"),
            caller: Err(Explanation::denied(
                "no_key",
                "The user has no access key. Create one.",
            )),
            limits: String::new(),
        });
    }
    Ok(candidates)
}

fn of_key(policy: &dyn AccessPolicy, key: &UserAccessKey) -> Candidate {
    let rejection = || match key.status.as_str() {
        "expired" => Explanation::denied("key_expired", "The access key has expired. Create another."),
        "disabled" => Explanation::denied("key_disabled", "The access key is disabled. Enable it."),
        "revoked" => Explanation::denied(
            "key_revoked",
            "A site pair has revoked this access key id for good. Declare a key with a new id.",
        ),
        "user disabled" => Explanation::denied("user_disabled", "The user is disabled. Enable it."),
        _ => Explanation::denied(
            "key_unusable",
            "The access key's secret cannot be read. Rotate the key.",
        ),
    };
    let actions = list_or(&key.actions, "every action");
    let scopes = list_or(&key.scopes, "all buckets of its user");
    Candidate {
        label: format!("access key {} of {}", key.id, key.user),
        caller: policy
            .credential(&key.id)
            .map(Caller::verified)
            .ok_or_else(rejection),
        limits: format!("The access key allows {actions} on {scopes}."),
    }
}

fn of_role(policy: &dyn AccessPolicy, name: &str) -> Candidate {
    let reason =
        "The role does not exist, or it or its issuer is disabled. See `holdfast admin access roles list`.";
    Candidate {
        label: format!("a session of role {name}"),
        caller: policy
            .role_caller(name)
            .ok_or_else(|| Explanation::denied("role_unusable", reason)),
        limits: "`holdfast admin access roles list` shows the role's actions and scopes.".to_owned(),
    }
}
