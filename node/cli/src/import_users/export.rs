//! Reads the ZIP file of `mc admin cluster iam export`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Cursor, Read};

use api_admin::proto::{ImportUserRequest, ImportedGroup, ImportedKey, ImportedUser};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use zip::ZipArchive;

/// For the archive, and for each file in it.
const MAX_BYTES: u64 = 32 << 20;
const ROOT_POLICY: &str = r#"{"Statement":[{"Effect":"Allow","Action":"s3:*","Resource":"*"}]}"#;

/// The users to create by name, or why they cannot be imported.
pub(super) type Users = BTreeMap<String, Result<ImportUserRequest, String>>;

pub(super) struct Export {
    policies: BTreeMap<String, Value>,
    users: BTreeMap<String, User>,
    groups: BTreeMap<String, Group>,
    service_accounts: BTreeMap<String, ServiceAccount>,
    user_mappings: BTreeMap<String, Mapping>,
    group_mappings: BTreeMap<String, Mapping>,
    sts_mappings: BTreeMap<String, IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct User {
    secret_key: String,
    status: String,
}

#[derive(Deserialize)]
struct Group {
    status: String,
    members: Option<BTreeSet<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ServiceAccount {
    parent: String,
    secret_key: String,
    status: String,
    #[serde(default)]
    claims: Value,
    session_policy: Option<Value>,
    expiration: Option<String>,
}

#[derive(Deserialize)]
struct Mapping {
    /// Policy names, separated by commas.
    policy: String,
}

/// The policies of a user or group.
fn policy_names(mapping: Option<&Mapping>) -> Vec<String> {
    let names = mapping.into_iter().flat_map(|mapping| mapping.policy.split(','));
    let names: BTreeSet<_> = names.map(str::trim).filter(|policy| !policy.is_empty()).collect();
    names.into_iter().map(str::to_owned).collect()
}

impl Export {
    pub(super) fn read(file: impl Read) -> Result<Self, String> {
        let mut zip = ZipArchive::new(Cursor::new(read_limited(file)?)).map_err(|error| error.to_string())?;
        Ok(Self {
            policies: member(&mut zip, "policies")?,
            users: member(&mut zip, "users")?,
            groups: member(&mut zip, "groups")?,
            service_accounts: member(&mut zip, "svcaccts")?,
            user_mappings: member(&mut zip, "user_mappings")?,
            group_mappings: member(&mut zip, "group_mappings")?,
            sts_mappings: member(&mut zip, "stsuser_mappings")?,
        })
    }

    /// `root` names MinIO's root user, which the export does not contain.
    pub(super) fn users(&self, root: Option<&str>) -> Users {
        let mut users = Users::new();
        let external_groups = self
            .group_mappings
            .keys()
            .filter(|name| !self.groups.contains_key(*name));
        for name in self
            .sts_mappings
            .keys()
            .chain(self.user_mappings.keys())
            .chain(external_groups)
        {
            users.insert(
                name.clone(),
                Err("LDAP and OpenID identities are not supported; create a user".to_owned()),
            );
        }
        for name in self.users.keys() {
            users.insert(name.clone(), self.user(name, root));
        }
        for (id, account) in &self.service_accounts {
            if let Err(why) = self.add_account(&mut users, id, account, root) {
                users.insert(id.clone(), Err(why));
            }
        }
        users
    }

    fn user(&self, name: &str, root: Option<&str>) -> Result<ImportUserRequest, String> {
        let mut request = ImportUserRequest {
            name: name.to_owned(),
            ..ImportUserRequest::default()
        };
        let Some(user) = self.users.get(name) else {
            if root != Some(name) {
                return Err(format!(
                    "its parent {name} is not in the export; if that is MinIO's root user, pass --root-user"
                ));
            }
            request.policies.push(ROOT_POLICY.to_owned());
            return Ok(request);
        };
        request.keys.push(key(name, &user.secret_key));
        request.disabled = user.status != "enabled";
        request.attached = policy_names(self.user_mappings.get(name));
        let mut names = BTreeSet::from_iter(request.attached.clone());
        let mut has_disabled_group = false;
        for (group_name, group) in &self.groups {
            if group
                .members
                .as_ref()
                .is_some_and(|members| members.contains(name))
            {
                // MinIO denies a member of a disabled group even what its own policies allow.
                has_disabled_group |= group.status != "enabled";
                let mut imported = ImportedGroup::default();
                imported.name.clone_from(group_name);
                imported.policies = policy_names(self.group_mappings.get(group_name));
                names.extend(imported.policies.iter().cloned());
                request.groups.push(imported);
            }
        }
        for policy in &names {
            let missing = || format!("its policy {policy} is not in the export; detach it and export again");
            request
                .policies
                .push(self.policies.get(policy).ok_or_else(missing)?.to_string());
        }
        request.disabled |= has_disabled_group;
        // Groups cannot be disabled here, so such a group must not be created with its policies.
        if !has_disabled_group {
            request.policy_names.extend(names);
        }
        Ok(request)
    }

    /// The groups and policies that none of the imported users has.
    pub(super) fn unused(&self, users: &[ImportedUser]) -> Vec<String> {
        let mut groups: BTreeSet<_> = self.groups.keys().collect();
        let mut policies: BTreeSet<_> = self.policies.keys().collect();
        for user in users {
            groups.retain(|name| !user.groups.contains(name));
            policies.retain(|name| !user.policies.contains(name));
        }
        groups.into_iter().chain(policies).cloned().collect()
    }

    /// Adds a service account as a key of its parent or, if it has its own policy, as a user.
    fn add_account(
        &self,
        users: &mut Users,
        id: &str,
        account: &ServiceAccount,
        root: Option<&str>,
    ) -> Result<(), String> {
        let mut request = self.user(&account.parent, root)?;
        let mut key = key(id, &account.secret_key);
        key.disabled = !matches!(account.status.as_str(), "on" | "enabled");
        if let Some(text) = &account.expiration {
            let time: jiff::Timestamp = text
                .parse()
                .map_err(|_| "its expiration is not an RFC 3339 time")?;
            // 1970 or earlier means never.
            key.expires_ms = u64::try_from(time.as_millisecond())
                .ok()
                .filter(|millis| *millis > 0);
        }
        // Releases until early 2024 export no claims, and an empty document in place of none.
        let is_blank = |policy: &&Value| policy["Version"] == "" && policy["Statement"].is_null();
        let inherits = account.claims.is_null() || account.claims["sa-policy"] == "inherited-policy";
        match account.session_policy.as_ref().filter(|policy| !is_blank(policy)) {
            None if inherits => {
                let parent = users.entry(account.parent.clone()).or_insert(Ok(request));
                parent.as_mut().map_err(|why| why.clone())?.keys.push(key);
            }
            Some(policy) if policy["Statement"][0].is_object() => {
                request.parent = Some(std::mem::replace(&mut request.name, id.to_owned()));
                request.session_policy = Some(policy.to_string());
                request.keys = vec![key];
                users.insert(id.to_owned(), Ok(request));
            }
            _ => return Err("its own policy is empty or missing; set one and export again".to_owned()),
        }
        Ok(())
    }
}

fn key(id: &str, secret: &str) -> ImportedKey {
    ImportedKey {
        id: id.to_owned(),
        secret: secret.to_owned(),
        ..ImportedKey::default()
    }
}

fn read_limited(file: impl Read) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    file.take(MAX_BYTES + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| error.to_string())?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(format!("it is larger than {} MiB", MAX_BYTES >> 20));
    }
    Ok(bytes)
}

/// Every file is required, because a missing one could hide a Deny.
fn member<T: DeserializeOwned>(zip: &mut ZipArchive<Cursor<Vec<u8>>>, name: &str) -> Result<T, String> {
    let path = format!("iam-assets/{name}.json");
    let file = zip.by_name(&path).map_err(|error| format!("{path}: {error}"))?;
    let bytes = read_limited(file).map_err(|why| format!("{path}: {why}"))?;
    // The parser's message could quote a secret.
    serde_json::from_slice(&bytes).map_err(|error| {
        format!(
            "{path} is malformed at line {}, column {}",
            error.line(),
            error.column()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Written by MinIO 2025-01-20. `bob` has three service accounts, and the policy `photos` through the group `team`.
    const SAMPLE: &[u8] = include_bytes!("sample.zip");

    #[test]
    fn service_accounts_keep_their_limits() {
        let users = Export::read(SAMPLE).unwrap().users(None);
        let bob = users["bob"].as_ref().unwrap();
        let keys: Vec<_> = bob
            .keys
            .iter()
            .map(|key| (key.id.as_str(), key.disabled, key.expires_ms))
            .collect();
        assert_eq!(
            keys,
            [
                ("bob", false, None),
                ("BOBINHERITS", false, None),
                ("BOBOFF", true, None)
            ]
        );
        assert!(bob.policies[0].contains("photos/*"));
        assert_eq!(bob.policy_names, ["photos"]);
        assert_eq!(bob.groups[0].policies, ["photos"]);

        let reader = users["BOBREADS"].as_ref().unwrap();
        assert_eq!(reader.policies, bob.policies);
        assert!(reader.session_policy.is_some() && reader.keys[0].expires_ms.is_some());
        assert_eq!(reader.keys[0].secret, "reads-secret");
        assert!(!format!("{reader:?}").contains("reads-secret"));
    }

    #[test]
    fn root_must_be_named() {
        let export = Export::read(SAMPLE).unwrap();
        assert!(export.users(None)["ROOTAPP"].is_err());
        let users = export.users(Some("rootuser"));
        assert_eq!(users["rootuser"].as_ref().unwrap().keys[0].id, "ROOTAPP");
    }

    #[test]
    fn disabled_users_and_groups_stay_disabled() {
        let mut export = Export::read(SAMPLE).unwrap();
        export.groups.get_mut("team").unwrap().status = "disabled".to_owned();
        let users = export.users(None).into_values().flatten();
        let disabled: Vec<_> = users.filter(|user| user.disabled).map(|user| user.name).collect();
        assert_eq!(disabled, ["BOBREADS", "bob", "dave"]);
    }

    #[test]
    fn truncated_or_endless_file_is_refused() {
        assert!(Export::read(&SAMPLE[..1000]).is_err());
        assert!(Export::read(std::io::repeat(0)).is_err_and(|why| why.contains("32 MiB")));
    }
}
