//! What a user can see and change of its own account, without an admin role.

use api_admin::proto::{CreateAccessKeyRequest, NewAccessKey, User};
use api_s3::port::Caller;
use node_common::audit;
use node_identity::grants::key_status;
use node_storage::objects::Owners;
use raft_types::PrincipalName;
use raft_types::records::UserRecord;

use super::list::describe;
use super::validate;
use crate::base::error::Error;
use crate::base::service::AdminService;

/// The caller's view of its user.
pub struct Account {
    /// Lists only the caller's key, unless the caller manages the keys. Empty for a federated user.
    pub user: User,
    /// Whether the caller may create and delete the user's access keys.
    pub manages_keys: bool,
    /// `None` for a key with scopes, which must not learn the size of data outside them.
    pub used_bytes: Option<u64>,
}

/// A key with limits or an expiry could escape them by creating another. A session's key is not among the user's keys.
fn manages_keys(user: &UserRecord, caller: &Caller) -> bool {
    let own = user.keys.iter().find(|key| key.id == **caller.access_key());
    own.is_some_and(|key| {
        let is_unlimited = key.actions.is_empty() && key.scopes.is_empty() && key.expires.is_none();
        is_unlimited && key_status(user, key) == "active"
    })
}

fn user_name(caller: &Caller) -> Result<PrincipalName, Error> {
    PrincipalName::new(&**caller.user()).map_err(|error| Error::Invalid(error.to_string()))
}

impl AdminService {
    /// The caller's own account.
    pub async fn account(&self, caller: &Caller) -> Result<Account, Error> {
        let name = user_name(caller)?;
        let is_own = |id: &str| id == &**caller.access_key();
        let record = self.user(&name).await?;
        let manages_keys = record.as_ref().is_some_and(|user| manages_keys(user, caller));
        let mut users = self.configured_users().await?;
        users.extend(record.map(|user| describe(&name, &user)));
        let mut user = users
            .into_iter()
            .find(|user| user.keys.iter().any(|key| is_own(&key.id)))
            .unwrap_or_default();
        user.keys.retain(|key| manages_keys || is_own(&key.id));
        let sees_usage = manages_keys || user.keys.iter().all(|key| key.scopes.is_empty());
        let used_bytes = self
            .query(move |tables| Ok(Owners::default().used_bytes(tables, &name)?))
            .await?;
        Ok(Account {
            user,
            manages_keys,
            used_bytes: sees_usage.then_some(used_bytes),
        })
    }

    /// Adds a key to the caller's user, whichever user the request names.
    pub async fn create_own_key(
        &self,
        caller: &Caller,
        request: CreateAccessKeyRequest,
    ) -> Result<NewAccessKey, Error> {
        let limits = validate::key(request)?;
        let key = self
            .edit_own_keys(caller, |user| self.add_key(user, limits.clone()))
            .await?;
        audit!(INFO, "console.access_key_create", user = %caller.user(), login = %caller.access_key(), access_key = key.access_key_id, "user created an access key");
        Box::pin(self.warn_of_unusable_key(key.access_key_id.clone(), limits.scopes)).await;
        Ok(key)
    }

    /// Deletes an access key of the caller's user, other than the one that it has used.
    pub async fn delete_own_key(&self, caller: &Caller, id: &str) -> Result<(), Error> {
        if id == &**caller.access_key() {
            return Err(Error::Refused(
                "you are logged in with this key; log in with another one to delete it".to_owned(),
            ));
        }
        let delete = |user: &mut UserRecord| {
            let Some(index) = user.keys.iter().position(|key| key.id == id) else {
                return Err(Error::NotFound("you have no access key with this id".to_owned()));
            };
            user.keys.remove(index);
            Ok(())
        };
        self.edit_own_keys(caller, delete).await?;
        audit!(INFO, "console.access_key_delete", user = %caller.user(), login = %caller.access_key(), access_key = id, "user deleted an access key");
        Ok(())
    }

    /// Authorizes on the revision that is replaced, so a key that is revoked meanwhile changes nothing.
    async fn edit_own_keys<R>(
        &self,
        caller: &Caller,
        change: impl Fn(&mut UserRecord) -> Result<R, Error>,
    ) -> Result<R, Error> {
        self.check_unexposed(caller)?;
        let name = user_name(caller)?;
        let edit = |row: &mut Option<UserRecord>| match row {
            Some(user) if manages_keys(user, caller) => change(user),
            _ => Err(Error::Refused(
                "only a managed user's key without limits or expiry can manage keys; ask an administrator"
                    .to_owned(),
            )),
        };
        self.put_user(&name, edit).await
    }
}
