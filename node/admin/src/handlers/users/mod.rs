//! The `Users` service of `api/proto/users.proto`.

mod import;
mod list;
mod own;
pub(crate) mod site;
pub(crate) mod validate;

use api_admin::authenticated_caller;
use api_admin::proto::users_server::Users;
use api_admin::proto::{
    CreateAccessKeyRequest, DeleteAccessKeyRequest, DeleteUserRequest, ListUsersRequest, NewAccessKey,
    RotateAccessKeyRequest, UpdateAccessKeyRequest, User, UserAccessKey, UserChange, UserList,
};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use list::{describe, describe_key};
use node_cluster::warnings;
use node_common::audit;
use node_crypto::Purpose;
use node_identity::grants::{end_disabled_sessions, names};
pub use own::Account;
use raft_machine::{queries, secrets};
use raft_time::{Clock, SystemClock, WallTime};
use raft_types::commands::{Batch, PutPerson, PutUser};
use raft_types::records::{AccessKeyRecord, FormerNameRecord, NameKind, UserRecord};
use raft_types::{Command, Feature, Outcome, PrincipalName, Rejection};
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::{AdminService, Seen, require};
use crate::handlers::reach::Changed;
use crate::handlers::tenants::name_refused;

/// Every node reads all users again after each change.
const MAX_USERS: usize = 5_000;
const MAX_KEYS: usize = 20;
/// Tries of a change that loses against concurrent changes of the same user.
const ATTEMPTS: usize = 10;

fn too_many_users() -> Error {
    Error::limit_exceeded(&format!("there are {MAX_USERS} users"), "delete one")
}

fn user_too_large() -> Error {
    Error::limit_exceeded(
        "the user and its keys would exceed 32 KiB",
        "use fewer or shorter scopes",
    )
}

#[tonic::async_trait]
impl Users for Administrator {
    async fn list_users(&self, request: Request<ListUsersRequest>) -> Result<Response<UserList>, Status> {
        let service = self.service()?;
        let after = request.into_inner().after;
        let configured = service.configured_users().await?;
        let page = service.query(move |tables| Ok(list::page(tables, configured, after.as_deref())?));
        Ok(Response::new(page.await?))
    }

    async fn create_user(&self, request: Request<UserChange>) -> Result<Response<User>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let change = request.into_inner();
        let name = validate::new_name(&change.name)?;
        let exists = || Error::already_exists(&format!("user {name}"));
        if service
            .configured_users()
            .await?
            .iter()
            .any(|user| user.name == change.name)
        {
            return Err(exists().into());
        }
        if service.query(|tables| Ok(queries::users(tables)?)).await?.len() >= MAX_USERS {
            return Err(too_many_users().into());
        }
        let mut user = UserRecord {
            created: SystemClock.now(),
            ..UserRecord::default()
        };
        validate::apply(&change, &mut user)?;
        service.review_memberships(&change).await?;
        let create =
            |row: &mut Option<UserRecord>| row.replace(user.clone()).map_or(Ok(()), |_| Err(exists()));
        service.put_user(&name, create).await?;
        let user = describe(&name, &user);
        audit!(INFO, "admin.user_create", %admin, user = %name, role = user.role, buckets = ?user.buckets, "admin created a user");
        Ok(Response::new(user))
    }

    async fn update_user(&self, request: Request<UserChange>) -> Result<Response<User>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let seen = Seen::of(&request);
        let change = request.into_inner();
        service.review_memberships(&change).await?;
        let name = service.managed_user(&change.name).await?;
        let update = |user: &mut UserRecord| {
            seen.check(editable_state(&describe(&name, user)))?;
            let role = user.role;
            let was_disabled = user.disabled;
            validate::apply(&change, user)?;
            if user.role > role || was_disabled && !user.disabled {
                user.keys
                    .iter()
                    .try_for_each(|key| validate::within_login(&admin, user, key))?;
            }
            Ok(describe(&name, user))
        };
        let before = service.metadata.local();
        let user = service.edit_user(&name, update).await?;
        audit!(INFO, "admin.user_update", %admin, user = %name, disabled = user.disabled, role = user.role, buckets = ?user.buckets, "admin changed a user");
        service
            .warn_of_remaining_access(before, Changed::user(name.as_str()))
            .await;
        Ok(Response::new(user))
    }

    async fn delete_user(&self, request: Request<DeleteUserRequest>) -> Result<Response<User>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let person = service.recorded_person(&request.get_ref().name).await?;
        let name = match &person {
            Some(name) => name.clone(),
            None => service.managed_user(&request.get_ref().name).await?,
        };

        let buckets = service.query(|tables| Ok(queries::buckets_after(tables, None, usize::MAX)?));
        if let Some((_, bucket)) = buckets.await?.iter().find(|(_, bucket)| bucket.owner == name) {
            let why = format!(
                "user {name} owns the bucket {}; delete its buckets, give them away with `holdfast admin buckets set-owner`, or disable the user",
                bucket.name
            );
            return Err(Error::Refused(why).into());
        }
        let before = service.metadata.local();
        let user = if person.is_some() {
            let forget = Command::PutPerson(Box::new(PutPerson::new(name.clone(), None)));
            service.metadata.execute(forget).await.map_err(Error::from)?;
            warnings::add(["this removes the person only from the list; to end their access, remove them at the issuer and run `holdfast admin access roles revoke`".to_owned()]);
            UserRecord::default()
        } else {
            let seen = Seen::of(&request);
            let delete = |row: &mut Option<UserRecord>| {
                let user = row.take().ok_or_else(|| no_user(name.as_str()))?;
                seen.check(editable_state(&describe(&name, &user)))?;
                Ok(user)
            };
            service.put_user(&name, delete).await?
        };
        audit!(INFO, "admin.user_delete", %admin, user = %name, "admin deleted a user");
        service
            .warn_of_remaining_access(before, Changed::user(name.as_str()))
            .await;
        Ok(Response::new(describe(&name, &user)))
    }

    async fn create_access_key(
        &self,
        request: Request<CreateAccessKeyRequest>,
    ) -> Result<Response<NewAccessKey>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let request = request.into_inner();
        let name = service.managed_user(&request.user).await?;
        let limits = validate::key(request)?;
        let key = service
            .edit_user(&name, |user| {
                validate::within_login(&admin, user, &limits)?;
                service.add_key(user, limits.clone())
            })
            .await?;
        audit!(INFO, "admin.access_key_create", %admin, user = %name, access_key = key.access_key_id, "admin created an access key");
        Box::pin(service.warn_of_unusable_key(key.access_key_id.clone(), limits.scopes)).await;
        Ok(Response::new(key))
    }

    async fn update_access_key(
        &self,
        request: Request<UpdateAccessKeyRequest>,
    ) -> Result<Response<UserAccessKey>, Status> {
        let admin = authenticated_caller(&request)?;
        let seen = Seen::of(&request);
        let UpdateAccessKeyRequest { id, disabled } = request.into_inner();
        let key = self.service()?.edit_key(&id, |name, user, index| {
            seen.check(editable_state(&describe(name, user)))?;
            if user.keys[index].disabled && !disabled {
                validate::within_login(&admin, user, &user.keys[index])?;
            }
            user.keys[index].disabled = disabled;
            Ok(describe_key(name, user, &user.keys[index]))
        });
        let key = key.await?;
        audit!(INFO, "admin.access_key_update", %admin, user = key.user, access_key = id, disabled, "admin changed an access key");
        if disabled {
            self.service()?.warn_of_remaining_keys(key.user.clone()).await;
        }
        Ok(Response::new(key))
    }

    async fn rotate_access_key(
        &self,
        request: Request<RotateAccessKeyRequest>,
    ) -> Result<Response<NewAccessKey>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let RotateAccessKeyRequest { id, grace_ms } = request.into_inner();
        let end = validate::expiry(SystemClock.now().0.saturating_add(grace_ms))?;
        let key = service.edit_key(&id, |_, user, index| {
            let old = user.keys[index].clone();
            if old
                .expires
                .is_some_and(|expires| WallTime::now().has_reached(expires))
            {
                return Err(Error::Refused(
                    "the key has expired, and so would its replacement; create a new key".to_owned(),
                ));
            }
            if old.disabled {
                return Err(Error::Refused(
                    "the key is disabled; enable it first, or create a new key".to_owned(),
                ));
            }
            validate::within_login(&admin, user, &old)?;
            user.keys[index].expires = Some(old.expires.map_or(end, |expires| expires.min(end)));
            if grace_ms == 0 {
                user.keys.remove(index);
            }
            Ok((old.expires, service.add_key(user, old)?))
        });
        let (expires, key) = key.await?;
        warnings::add(expires.map(|time| {
            format!(
                "the new key expires at {}, as the old one would have; for a lasting key, create one",
                node_common::human::moment(time.0)
            )
        }));
        audit!(INFO, "admin.access_key_rotate", %admin, access_key = id, new_access_key = key.access_key_id, grace_ms, "admin rotated an access key");
        Ok(Response::new(key))
    }

    async fn delete_access_key(
        &self,
        request: Request<DeleteAccessKeyRequest>,
    ) -> Result<Response<UserAccessKey>, Status> {
        let admin = authenticated_caller(&request)?;
        let id = request.into_inner().id;
        let key = self.service()?.edit_key(&id, |name, user, index| {
            let key = user.keys.remove(index);
            Ok(describe_key(name, user, &key))
        });
        let key = key.await?;
        audit!(INFO, "admin.access_key_delete", %admin, user = key.user, access_key = id, "admin deleted an access key");
        self.service()?.warn_of_remaining_keys(key.user.clone()).await;
        Ok(Response::new(key))
    }
}

impl AdminService {
    /// The configured and the managed users, without their usage.
    pub(crate) async fn all_users(&self) -> Result<Vec<User>, Error> {
        let mut users = self.configured_users().await?;
        let managed = self.query(|tables| Ok(queries::users(tables)?)).await?;
        users.extend(managed.iter().map(|(name, user)| list::describe(name, user)));
        Ok(users)
    }

    async fn configured_users(&self) -> Result<Vec<User>, Error> {
        let agreement = self.agreement.clone();
        let users = self.query(move |tables| {
            let settings = agreement.shared_in(tables);
            let (_, settings) = settings.map_err(|error| Error::Internal(error.to_string()))?;
            let revoked = secrets::revoked_access_keys(tables)?;
            Ok(list::configured(&settings, &revoked))
        });
        users.await
    }

    /// Whether a site pair shares this user's key from the settings.
    async fn shares_declared_key(&self, name: &PrincipalName) -> Result<bool, Error> {
        if self.local_pair().is_none() {
            return Ok(false);
        }
        let users = self.configured_users().await?;
        let mut keys = users.iter().flat_map(|user| &user.keys);
        Ok(keys.any(|key| key.user == name.as_str() && key.status == "active"))
    }

    async fn recorded_person(&self, text: &str) -> Result<Option<PrincipalName>, Error> {
        let Ok(name) = PrincipalName::new(text) else {
            return Ok(None);
        };
        self.query(move |tables| Ok(queries::person(tables, &name)?.map(|_| name)))
            .await
    }

    /// Checks that a managed user of this name exists.
    pub(crate) async fn managed_user(&self, text: &str) -> Result<PrincipalName, Error> {
        let name = PrincipalName::new(text).map_err(|error| Error::Invalid(error.to_string()))?;
        if self.user(&name).await?.is_some() {
            Ok(name)
        } else if self
            .configured_users()
            .await?
            .iter()
            .any(|user| user.name == text)
        {
            Err(file_managed("user", text))
        } else {
            Err(no_user(text))
        }
    }

    async fn user(&self, name: &PrincipalName) -> Result<Option<UserRecord>, Error> {
        let name = name.clone();
        let user = self.query(move |tables| {
            require(tables, Feature::Users)?;
            Ok(queries::user(tables, &name)?)
        });
        user.await
    }

    /// Reads a user's row, lets `change` edit it, and writes it unless it was changed in between.
    async fn put_user<R>(
        &self,
        name: &PrincipalName,
        change: impl Fn(&mut Option<UserRecord>) -> Result<R, Error>,
    ) -> Result<R, Error> {
        for _ in 0..ATTEMPTS {
            let mut user = self.user(name).await?;
            let revision = user.as_ref().map_or(0, |user| user.revision);
            let existed = user.is_some();
            let result = change(&mut user)?;
            if let Some(user) = &mut user {
                end_disabled_sessions(user, &self.agreement.secret)
                    .map_err(|error| Error::Internal(error.to_string()))?;
            }
            match (existed, user.is_some()) {
                (false, true) => names::check_managed_user(&self.metadata, name.as_str()).await,
                (true, false) => {
                    names::record(
                        &self.metadata,
                        NameKind::User,
                        name.as_str(),
                        FormerNameRecord::default(),
                    )
                    .await
                }
                _ => Ok(()),
            }
            .map_err(name_refused)?;
            let mut command = Command::PutUser(Box::new(PutUser {
                name: name.clone(),
                revision,
                user,
            }));
            // Outside a batch, deleting a stale copy of the declared key would revoke the id of both.
            if Box::pin(self.shares_declared_key(name)).await? {
                let commands = vec![command];
                command = Command::Batch(Batch { commands });
            }
            match self.metadata.execute(command).await? {
                Outcome::Done => return Ok(result),
                Outcome::Rejected(Rejection::Changed) => {}
                Outcome::Rejected(Rejection::RecordTooLarge) => {
                    return Err(user_too_large());
                }
                other => return Err(Error::Internal(format!("unexpected outcome {other:?}"))),
            }
        }
        Err(Error::Changed(format!(
            "others keep changing user {name}; try again"
        )))
    }

    async fn edit_user<R>(
        &self,
        name: &PrincipalName,
        change: impl Fn(&mut UserRecord) -> Result<R, Error>,
    ) -> Result<R, Error> {
        self.put_user(name, |row| {
            change(row.as_mut().ok_or_else(|| no_user(name.as_str()))?)
        })
        .await
    }

    /// Edits the user that has a key. `change` gets the key's index.
    async fn edit_key<R>(
        &self,
        id: &str,
        change: impl Fn(&PrincipalName, &mut UserRecord, usize) -> Result<R, Error>,
    ) -> Result<R, Error> {
        let index_in = |user: &UserRecord| user.keys.iter().position(|key| key.id == id);
        // A secret passed by mistake must not be echoed.
        let no_key = || Error::NotFound("there is no access key with this id".to_owned());
        let users = self.query(|tables| Ok(queries::users(tables)?)).await?;
        let Some((name, _)) = users.iter().find(|(_, user)| index_in(user).is_some()) else {
            let configured = self.configured_users().await?;
            let is_configured = configured
                .iter()
                .flat_map(|user| &user.keys)
                .any(|key| key.id == id);
            return Err(if is_configured {
                file_managed("access key", id)
            } else {
                no_key()
            });
        };
        self.edit_user(name, |user| {
            change(name, user, index_in(user).ok_or_else(no_key)?)
        })
        .await
    }

    /// Generates a key with the limits of `template`.
    pub(crate) fn add_key(
        &self,
        user: &mut UserRecord,
        template: AccessKeyRecord,
    ) -> Result<NewAccessKey, Error> {
        if user.keys.len() >= MAX_KEYS {
            return Err(Error::limit_exceeded(
                &format!("the user has {MAX_KEYS} keys"),
                "delete one",
            ));
        }
        let mut random = zeroize::Zeroizing::new([0; 39]);
        getrandom::fill(&mut *random).map_err(|error| Error::Internal(error.to_string()))?;
        let (id, secret) = random.split_at(9);
        let id = format!("HF{}", hex::encode_upper(id));
        // Letters and digits only, so that it needs no quoting in shells and URLs.
        let secret = BASE64_STANDARD.encode(secret).replace(['+', '/'], "x");
        let sealed = self
            .agreement
            .secret
            .seal(Purpose::UserSecrets, id.as_bytes(), secret.as_bytes());
        user.keys.push(AccessKeyRecord {
            id: id.clone(),
            secret: sealed.map_err(|error| Error::Internal(error.to_string()))?.into(),
            created: SystemClock.now(),
            disabled: false,
            ..template
        });
        Ok(NewAccessKey {
            access_key_id: id,
            secret_access_key: secret,
        })
    }
}

/// What the form for a user shows, as a text whose revision a save names.
pub fn editable_state(user: &User) -> String {
    serde_json::json!([
        user.created_ms,
        user.role,
        user.buckets,
        user.create_buckets,
        user.request_rate,
        user.quota_bytes
    ])
    .to_string()
}

fn no_user(name: &str) -> Error {
    Error::NotFound(format!("there is no user {name:?}"))
}

fn file_managed(kind: &str, name: &str) -> Error {
    Error::Refused(format!(
        "{kind} {name} is defined in the settings; change it with `holdfast admin cluster settings edit`, or in the configuration file if that has it"
    ))
}
