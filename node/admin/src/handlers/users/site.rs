//! The user as whom the other site of a replicated bucket signs. It has one key and no grants.

use api_admin::proto::{ImportedKey, NewAccessKey};
use raft_time::{Clock, SystemClock};
use raft_types::PrincipalName;
use raft_types::records::{AccessKeyRecord, UserRecord};

use super::import::key_problem;
use crate::base::error::Error;
use crate::base::service::AdminService;

/// Stored keys are recognized by this text. Never reword it.
const DESCRIPTION: &str = "bucket replication";

pub(crate) fn is_site_user(name: &PrincipalName, user: &UserRecord) -> bool {
    name.as_str().starts_with("site-") && matches!(&user.keys[..], [key] if key.description == DESCRIPTION)
}

impl AdminService {
    /// Replaces the user with one that has the given key, or a new one.
    pub(crate) async fn put_site_user(
        &self,
        name: &PrincipalName,
        bucket: &str,
        given: Option<&NewAccessKey>,
    ) -> Result<NewAccessKey, Error> {
        let taken = self.keys_of_others(name).await?;
        let mut user = UserRecord {
            created: SystemClock.now(),
            ..UserRecord::default()
        };
        let key = if let Some(given) = given {
            let mut key = ImportedKey::default();
            key.id.clone_from(&given.access_key_id);
            key.secret.clone_from(&given.secret_access_key);
            if let Some(why) = key_problem(&key, &taken, 0) {
                return Err(Error::Refused(format!("cannot accept the standby's key: {why}")));
            }
            user.keys.push(self.seal_key(&key)?);
            given.clone()
        } else {
            self.add_key(&mut user, AccessKeyRecord::default())?
        };
        user.keys[0].description = DESCRIPTION.to_owned();
        user.keys[0].scopes = vec![bucket.to_owned()];
        Box::pin(self.put_user(name, |row| Ok(row.replace(user.clone())))).await?;
        Ok(key)
    }

    pub(crate) async fn delete_site_user(&self, name: &PrincipalName) -> Result<(), Error> {
        if self.user(name).await?.is_some() {
            Box::pin(self.put_user(name, |row| Ok(row.take()))).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_text_marks_a_site_user() {
        for (name, description, expected) in [
            ("site-photos", "bucket replication", true),
            ("site-photos", "backups", false),
            ("ann", "bucket replication", false),
        ] {
            let key = AccessKeyRecord {
                description: description.to_owned(),
                ..AccessKeyRecord::default()
            };
            let user = UserRecord {
                keys: vec![key],
                ..UserRecord::default()
            };
            assert_eq!(is_site_user(&PrincipalName::new(name).unwrap(), &user), expected);
        }
    }
}
