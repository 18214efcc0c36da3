//! The record of people who sign on. It lets pages name them, and keeps their roles' quota in force between sessions.

use api_s3::port::Session;
use node_config::BucketCreation;
use node_server::lifecycle::AssembleError;
use node_storage::metadata::Metadata;
use node_storage::objects::AccessPolicy;
use raft_machine::{Fault, ReadTables, queries};
use raft_types::commands::PutPerson;
use raft_types::records::PersonRecord;
use raft_types::{Command, Feature, PrincipalName};

use super::oidc_settings;
use super::sessions::{MAX_ROLES, shortened};
use crate::oidc::Identity;

const MAX_PEOPLE: usize = 5_000;

/// Commits only if something has changed. A failure does not keep the person out.
pub async fn record(
    metadata: &Metadata,
    policy: &dyn AccessPolicy,
    issuer: &str,
    identity: &Identity,
    session: &Session,
) {
    let roles = oidc_settings(policy)
        .map(|settings| settings.matching_roles(issuer, &identity.claims))
        .unwrap_or_default();
    let mut person = describe(
        identity,
        roles
            .iter()
            .take(MAX_ROLES)
            .map(|role| role.name.clone())
            .collect(),
    );
    let recorded = || queries::person(&metadata.local(), &session.credential.user.parse().ok()?).ok()?;
    if let Some(known) = recorded() {
        keep_unstated(&mut person, known, identity, policy);
    }
    // Workloads can have a new subject for every run.
    let is_anonymous = identity.display_name() == identity.subject
        && roles.iter().all(|role| role.creation == BucketCreation::Denied);
    if let Err(error) = store(metadata, &session.credential.user, person, is_anonymous).await {
        tracing::warn!(user = %session.credential.user, %error, "cannot record a person who has signed on");
    }
}

fn describe(identity: &Identity, roles: Vec<String>) -> PersonRecord {
    let claims = &identity.claims;
    let is_verified = claims["email_verified"] == true || claims["email_verified"] == "true";
    let mut person = PersonRecord {
        display_name: shortened(identity.display_name()),
        ..PersonRecord::default()
    };
    person.email.extend(
        claims["email"]
            .as_str()
            .filter(|email| is_verified && shortened(email) == *email),
    );
    person.roles = roles;
    person
}

/// An ID token can lack claims that the issuer's user info has. Signing on with it must not shed a role's quota.
fn keep_unstated(
    person: &mut PersonRecord,
    known: PersonRecord,
    identity: &Identity,
    policy: &dyn AccessPolicy,
) {
    if identity.claims["email"].is_null() {
        person.email = known.email;
    }
    let roles = oidc_settings(policy)
        .into_iter()
        .flat_map(|settings| settings.enabled_roles());
    for role in roles.filter(|role| known.roles.contains(&role.name) && !role.is_ruled_out(&identity.claims))
    {
        if !person.roles.contains(&role.name) && person.roles.len() < MAX_ROLES {
            person.roles.push(role.name.clone());
        }
    }
}

async fn store(
    metadata: &Metadata,
    user: &str,
    person: PersonRecord,
    is_anonymous: bool,
) -> Result<(), AssembleError> {
    let name = PrincipalName::new(user)?;
    let view = metadata.local();
    if !queries::has_feature(&view, Feature::Safeguards)? {
        return Ok(());
    }
    match queries::person(&view, &name)? {
        Some(known) if known == person => return Ok(()),
        None if is_anonymous => return Ok(()),
        None if queries::people(&view)?.len() >= MAX_PEOPLE => {
            return Err(format!(
                "{MAX_PEOPLE} are recorded; remove some with `holdfast admin access users delete`"
            )
            .into());
        }
        _ => drop(view),
    }
    metadata
        .execute(Command::PutPerson(Box::new(PutPerson::new(name, Some(person)))))
        .await?;
    Ok(())
}

/// The user name of the only person with this verified email, or else `text` itself. Display names do not count, because
/// a person could take another's.
pub fn resolve(tables: &impl ReadTables, policy: &dyn AccessPolicy, text: &str) -> Result<String, Fault> {
    if text.contains('@') && !policy.has_user(text) {
        let mut people = queries::people(tables)?;
        people.retain(|(name, person)| {
            person.email.eq_ignore_ascii_case(text) && policy.has_user(name.as_str())
        });
        if let [(name, _)] = &people[..] {
            return Ok(name.to_string());
        }
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::grants::sessions::tests::node;

    /// The new record of a known person whose token matches no role. The role `team` needs the group `staff`.
    fn signed_on_with(claims: Value) -> PersonRecord {
        let known = PersonRecord {
            email: "ann@example.com".to_owned(),
            roles: vec!["team".to_owned(), "removed".to_owned()],
            ..PersonRecord::default()
        };
        let identity = Identity {
            subject: "ann".to_owned(),
            claims,
        };
        let mut person = describe(&identity, Vec::new());
        keep_unstated(&mut person, known, &identity, &node());
        person
    }

    #[test]
    fn missing_claims_keep_roles_and_email() {
        let person = signed_on_with(json!({}));
        assert_eq!(person.roles, ["team"]);
        assert_eq!(person.email, "ann@example.com");
    }

    #[test]
    fn changed_claims_remove_roles_and_email() {
        let person = signed_on_with(json!({"groups": [], "email": "unverified@example.com"}));
        assert!(person.roles.is_empty(), "{person:?}");
        assert_eq!(person.email, "");
    }
}
