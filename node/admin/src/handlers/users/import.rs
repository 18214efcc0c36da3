//! Creates a user with the access keys and rights that it had in MinIO, and registers keys made elsewhere.

use std::collections::{BTreeSet, HashSet};

use api_admin::AdminCaller;
use api_admin::proto::{
    ImportUserRequest, ImportedKey, ImportedUser, RegisterAccessKeyRequest, UserAccessKey,
};
use node_cluster::warnings;
use node_config::OPERATOR;
use node_crypto::Purpose;
use raft_machine::{ReadTables, queries};
use raft_time::{Clock, SystemClock};
use raft_types::records::{AccessKeyRecord, BucketDocument, BucketDocumentKind, UserRecord};
use raft_types::teams::{EntityKind, NamedText};
use raft_types::{BucketId, Feature, PrincipalName};

use super::list::describe_key;
use super::validate::{self, MAX_BUCKETS};
use super::{MAX_KEYS, MAX_USERS};
use crate::base::error::Error;
use crate::base::service::AdminService;
use crate::handlers::accounts::bucket_policy::{BucketPolicy, PolicyReview};
use crate::handlers::accounts::named_policies::EntityPlan;
use crate::handlers::accounts::rights::Rights;
use crate::handlers::reach::PARENT_TAG;

const MAX_OFFERED_KEYS: usize = 1_000;
const MAX_ID: usize = 128;
const MIN_SECRET: usize = 8;
const MAX_SECRET: usize = 256;

/// A user's rights, and the bucket policies that must change for them.
struct Plan {
    report: ImportedUser,
    create_buckets: bool,
    policies: Vec<(BucketId, BucketDocument)>,
}

impl AdminService {
    pub(crate) async fn import_user(&self, request: &ImportUserRequest) -> Result<ImportedUser, Error> {
        let name = validate::new_name(&request.name)?;
        if let Some(parent) = &request.parent {
            validate::new_name(parent)?;
        }
        if request.keys.len() > MAX_OFFERED_KEYS {
            return Err(Error::Invalid(format!(
                "the user has more than {MAX_OFFERED_KEYS} keys; delete some at the source"
            )));
        }
        let existing = self.user(&name).await?;
        let mut taken = self.keys_of_others(&name).await?;
        let mut review = self.policy_review().await?;
        review.users.insert(request.name.clone());
        let is_new = existing.as_ref().is_none_or(is_placeholder);
        let entities = self.plan_entities(request, is_new).await?;
        let mut owned = request.clone();
        if entities.has_all_rights {
            owned.policies.clear();
        }
        let seen = self.metadata.local();
        let Plan {
            mut report,
            create_buckets,
            policies,
        } = self.query(move |tables| plan(tables, &owned, &review)).await?;
        report.left_out.extend(entities.left_out);
        if entities.has_all_rights {
            report.groups = request.groups.iter().map(|group| group.name.clone()).collect();
            report.policies.clone_from(&request.policy_names);
        }
        let mut user = UserRecord {
            created: SystemClock.now(),
            disabled: request.disabled,
            buckets: report.buckets.clone(),
            create_buckets,
            ..UserRecord::default()
        };
        for key in &request.keys {
            if let Some(why) = key_problem(key, &taken, user.keys.len()) {
                report
                    .left_out
                    .push(format!("access key {:.128}: {why}; create a new key", key.id));
                continue;
            }
            taken.insert(key.id.clone());
            report.keys.push(key.id.clone());
            user.keys.push(self.seal_key(key)?);
        }
        if let Some(existing) = existing.filter(|existing| !is_placeholder(existing)) {
            let is_same = self.is_same_user(&existing, &user);
            // A service account is named after its key, which identifies it even if its rights have changed.
            if !request.dry_run && (is_same || existing.keys.iter().any(|key| key.id == request.name)) {
                Box::pin(self.tag_parent(request)).await?;
            }
            // Overwriting it would bring back keys and rights that an admin has revoked.
            if !policies.is_empty() || !entities.missing.is_empty() || !is_same {
                return Err(Error::Refused(format!(
                    "user {name} exists with other keys or rights; to replace it, delete it, release its name and import again"
                )));
            }
            report.state = String::from("exists");
        } else if !request.dry_run {
            // The name is taken before a policy refers to it. The keys come last, so an interrupted import can be repeated.
            let reserve = |row: &mut Option<UserRecord>| {
                row.get_or_insert(UserRecord {
                    disabled: true,
                    ..UserRecord::default()
                });
                Ok(())
            };
            self.put_user(&name, reserve).await?;
            for (key, entity) in &entities.missing {
                let added = self.edit_entity(key, |state| match state.stored(key) {
                    Some(_) => Err(Error::Changed(
                        "rights were changed meanwhile; import again".to_owned(),
                    )),
                    None => Ok(Some(entity.clone())),
                });
                Box::pin(added).await?;
            }
            Box::pin(self.tag_parent(request)).await?;
            for (bucket, policy) in policies {
                self.configure_bucket(&seen, bucket, Some(policy), None).await?;
            }
            let create = |row: &mut Option<UserRecord>| match row
                .replace(user.clone())
                .filter(|old| !is_placeholder(old))
            {
                Some(_) => Err(Error::Changed(format!(
                    "user {name} was created meanwhile; import again"
                ))),
                None => Ok(()),
            };
            self.put_user(&name, create).await?;
        }
        Ok(report)
    }

    /// Records the parent of a service account, so that taking the parent's access away can name the account.
    async fn tag_parent(&self, request: &ImportUserRequest) -> Result<(), Error> {
        let Some(parent) = &request.parent else {
            return Ok(());
        };
        if !queries::has_feature(&self.metadata.local(), Feature::Teams)? {
            warnings::add([format!(
                "{} is not recorded as a service account of {parent}; finalize the upgrade and import again",
                request.name
            )]);
            return Ok(());
        }
        let key = EntityKind::User.key(&request.name);
        let tagged = self.edit_entity(&key, |state| {
            let found = state.all.get(&key).cloned();
            let mut entity = found.ok_or_else(|| super::no_user(&request.name))?;
            if !entity.tags.iter().any(|tag| tag.name == PARENT_TAG) {
                entity.tags.push(NamedText {
                    name: PARENT_TAG.to_owned(),
                    text: parent.clone(),
                    created: SystemClock.now(),
                });
            }
            Ok(Some(entity))
        });
        tagged.await.map(drop)
    }

    /// Decides whether the user's rights become groups and named policies.
    async fn plan_entities(&self, request: &ImportUserRequest, is_new: bool) -> Result<EntityPlan, Error> {
        let state = self.entities().await?;
        let has_row = state.stored(&EntityKind::User.key(&request.name)).is_some();
        let has_level = queries::has_feature(&self.metadata.local(), Feature::Teams)?;
        let is_named =
            request.policy_names.len() == request.policies.len() && request.session_policy.is_none();
        // An existing user without a row was imported by bucket policy.
        if !(has_level && is_named && (is_new || has_row)) {
            return Ok(EntityPlan::default());
        }
        EntityPlan::of(request, state).or_else(|why| {
            if has_row {
                return Err(Error::Refused(format!("{why}; the existing user is not changed")));
            }
            warnings::add([format!(
                "{} gets its rights bucket by bucket, without groups and named policies: {why}",
                request.name
            )]);
            Ok(EntityPlan::default())
        })
    }

    pub(crate) async fn register_key(
        &self,
        admin: &AdminCaller,
        request: RegisterAccessKeyRequest,
    ) -> Result<UserAccessKey, Error> {
        let pair = request.key.unwrap_or_default();
        let limits = request.limits.unwrap_or_default();
        let name = self.managed_user(&limits.user).await?;
        let sealed = self.seal_key(&pair)?;
        let key = AccessKeyRecord {
            id: sealed.id,
            secret: sealed.secret,
            created: sealed.created,
            ..validate::key(limits)?
        };
        let of_others = self.keys_of_others(&name).await?;
        let added = self.edit_user(&name, |user| {
            let mut taken = of_others.clone();
            taken.extend(user.keys.iter().map(|own| own.id.clone()));
            if let Some(why) = key_problem(&pair, &taken, user.keys.len()) {
                return Err(Error::Refused(format!("cannot register the key: {why}")));
            }
            validate::within_login(admin, user, &key)?;
            user.keys.push(key.clone());
            Ok(describe_key(&name, user, &key))
        });
        let added = added.await?;
        // Of two simultaneous registrations, at least the later one sees the other.
        if self.keys_of_others(&name).await?.contains(&key.id) {
            let undone = self.edit_user(&name, |user| {
                user.keys.retain(|own| own.id != key.id);
                Ok(())
            });
            undone.await?;
            return Err(Error::Refused(
                "another user got this id meanwhile; use another".to_owned(),
            ));
        }
        Ok(added)
    }

    pub(crate) async fn policy_review(&self) -> Result<PolicyReview, Error> {
        let configured = self.configured_users().await?;
        let read = self.query(|tables| {
            let managed = queries::users(tables)?;
            Ok(PolicyReview {
                users: managed.iter().map(|(name, _)| name.to_string()).collect(),
                has_history: queries::has_feature(tables, Feature::History)?,
                has_teams: queries::has_feature(tables, Feature::Teams)?,
                has_level_9: raft_machine::pair::accepts_level_9(tables)?,
                has_level_6: queries::has_feature(tables, Feature::Tenants)?,
            })
        });
        let mut review = read.await?;
        review.users.extend(configured.into_iter().map(|user| user.name));
        Ok(review)
    }

    /// The key ids of all other users. Fails if there cannot be a managed user of this name.
    pub(super) async fn keys_of_others(&self, name: &PrincipalName) -> Result<HashSet<String>, Error> {
        let configured = self.configured_users().await?;
        if configured.iter().any(|user| user.name == name.as_str()) {
            return Err(super::file_managed("user", name.as_str()));
        }
        let mut managed = self.query(|tables| Ok(queries::users(tables)?)).await?;
        managed.retain(|(other, _)| other != name);
        if managed.len() >= MAX_USERS {
            return Err(super::too_many_users());
        }
        let configured = configured
            .into_iter()
            .flat_map(|user| user.keys)
            .map(|key| key.id);
        let managed = managed
            .into_iter()
            .flat_map(|(_, user)| user.keys)
            .map(|key| key.id);
        let revoked = raft_machine::secrets::revoked_access_keys(&self.metadata.local())?;
        Ok(configured.chain(managed).chain(revoked).collect())
    }

    pub(super) fn seal_key(&self, key: &ImportedKey) -> Result<AccessKeyRecord, Error> {
        let sealed =
            self.agreement
                .secret
                .seal(Purpose::UserSecrets, key.id.as_bytes(), key.secret.as_bytes());
        Ok(AccessKeyRecord {
            id: key.id.clone(),
            secret: sealed.map_err(|error| Error::Internal(error.to_string()))?.into(),
            created: SystemClock.now(),
            disabled: key.disabled,
            expires: key.expires_ms.map(validate::expiry).transpose()?,
            description: "imported from MinIO".to_owned(),
            ..AccessKeyRecord::default()
        })
    }

    fn is_same_user(&self, old: &UserRecord, new: &UserRecord) -> bool {
        let opened = |key: &AccessKeyRecord| {
            let secret = self
                .agreement
                .secret
                .open(Purpose::UserSecrets, key.id.as_bytes(), &key.secret);
            (key.id.clone(), secret.ok(), key.disabled, key.expires)
        };
        old.disabled == new.disabled
            && old.buckets == new.buckets
            && old.create_buckets == new.create_buckets
            && old.keys.iter().map(opened).eq(new.keys.iter().map(opened))
    }
}

/// Whether an import has only reserved the name. Every other user has a creation time.
fn is_placeholder(user: &UserRecord) -> bool {
    user.created.0 == 0 && user.keys.is_empty()
}

pub(super) fn key_problem(key: &ImportedKey, taken: &HashSet<String>, count: usize) -> Option<String> {
    let is_plain = key
        .id
        .bytes()
        .all(|byte| byte.is_ascii_graphic() && !b"/,=&".contains(&byte));
    if !is_plain || !(1..=MAX_ID).contains(&key.id.len()) {
        Some(format!(
            "an id must have 1 to {MAX_ID} visible ASCII characters other than / , = &"
        ))
    } else if !(MIN_SECRET..=MAX_SECRET).contains(&key.secret.len()) {
        Some(format!("a secret must have {MIN_SECRET} to {MAX_SECRET} bytes"))
    } else if key.id == OPERATOR || taken.contains(&key.id) {
        Some("this id is in use".to_owned())
    } else {
        (count >= MAX_KEYS).then(|| format!("a user can have {MAX_KEYS} keys"))
    }
}

fn plan(tables: &impl ReadTables, request: &ImportUserRequest, review: &PolicyReview) -> Result<Plan, Error> {
    let buckets = queries::buckets_after(tables, None, usize::MAX)?;
    let names: BTreeSet<&str> = buckets.iter().map(|(_, bucket)| bucket.name.as_str()).collect();
    let mut rights = Rights::of(request, &names);
    let mut report = ImportedUser::default();
    report.name.clone_from(&request.name);
    report.state = String::from("new");
    report.disabled = request.disabled;
    report.left_out.extend(rights.left_out);
    report.buckets = rights.buckets;
    if report.buckets.len() > MAX_BUCKETS {
        let rest = report.buckets.split_off(MAX_BUCKETS).join(", ");
        report.left_out.push(format!(
            "access to {rest}: a user can be granted {MAX_BUCKETS} buckets"
        ));
    }
    let kind = BucketDocumentKind::Policy;
    let mut policies = Vec::new();
    // Any bucket may hold statements of a deleted user of this name.
    for (id, bucket) in &buckets {
        let name = bucket.name.as_str();
        let documents = queries::bucket_documents(tables, *id)?;
        let stored = documents.iter().find(|document| document.kind == kind);
        let mut policy = BucketPolicy::parse(stored.map_or("", |document| document.text.as_str()));
        let statements = rights.statements.remove(name).unwrap_or_default();
        let has_statements = !statements.is_empty();
        if has_statements {
            report.policy_buckets.push(name.to_owned());
        }
        if policy.set_user(&request.name, statements) {
            let refused = |why: String| Error::Refused(format!("the policy of bucket {name}: {why}"));
            let declared = queries::declaration(tables, *id)?;
            if declared.kinds.contains(&kind) {
                return Err(refused(
                    "it is declared in the settings; create the user, and add its rights there".to_owned(),
                ));
            }
            let text = policy.text().map_err(refused)?;
            if has_statements {
                review.check(&text, name).map_err(refused)?;
            }
            policies.push((*id, BucketDocument { kind, text }));
        }
    }
    Ok(Plan {
        report,
        create_buckets: rights.create_buckets,
        policies,
    })
}
