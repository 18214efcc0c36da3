//! Lists what a user can reach, or who can reach a bucket.

use api_admin::proto::{AccessList, ListAccessRequest};
use api_s3::port::Caller;
use node_identity::grants::{names, people};
use node_storage::objects::{Reach, UsableBucket};
use raft_machine::queries;
use raft_types::BucketName;
use raft_types::records::Grantee;

use super::object_acls::ObjectAcls;
use super::state::{AccessState, Holder, HolderKind};
use super::{LONGEST_SEARCH, wording};
use crate::base::error::Error;
use crate::base::service::AdminService;

const MAX_ENTRIES: usize = 1_000;
/// Stands for a user that no policy names.
const ANY_USER: &str = "<user>";
const OMITTED: &str = "Not shown: the ACLs of old versions, the limits of sessions, named keys, pass-through buckets, \
    replication and the console's admin login. Conditions are not evaluated; to decide one request, use \
    `holdfast admin access explain`.";
const BY_KEY: &str = "A user whose active keys are all limited is listed with what each key can reach. A new key can \
    have all the rights of its user.";

impl AdminService {
    pub(crate) async fn access_list(&self, request: ListAccessRequest) -> Result<AccessList, Error> {
        let gateway = self.gateway.clone();
        let agreement = self.agreement.clone();
        let listed = self.query(move |tables| {
            let mut state = AccessState::read(&gateway, &agreement, tables)?;
            state.apply_key_limits()?;
            match (&request.user, &request.bucket) {
                (Some(user), None) => of_user(state, user),
                (None, Some(bucket)) => of_bucket(state, bucket),
                _ => Err(Error::Invalid("name either a user or a bucket".to_owned())),
            }
        });
        let mut list = listed.await?;
        if list.truncated {
            list.notes
                .push("This list is incomplete, because there are too many buckets or users.".to_owned());
        }
        list.notes.push(OMITTED.to_owned());
        Ok(list)
    }
}

fn of_user(mut state: AccessState<'_>, name: &str) -> Result<AccessList, Error> {
    let name = people::resolve(state.tables, &state.grants, name)?;
    state.add_unrecorded(&name);
    let holders = Vec::from_iter(state.holders.iter().filter(|holder| holder.is_user(&name)));
    let accounts = state.service_accounts(&name);
    let mut list = AccessList::default();
    if holders.is_empty() {
        if accounts.is_empty() {
            return Err(Error::NotFound(format!("there is no user {name:?}")));
        }
        list.notes.push("This user does not exist.".to_owned());
    }
    let buckets = state.buckets()?;
    add_entries(&mut list, &state, &holders, &buckets, &[])?;
    let mut missing = Vec::from_iter(
        holders
            .iter()
            .flat_map(|holder| &holder.buckets)
            .map(String::as_str),
    );
    missing.sort_unstable();
    missing.dedup();
    missing.retain(|name| {
        !buckets
            .iter()
            .any(|bucket| bucket.record.name.as_str().eq_ignore_ascii_case(name))
    });
    if missing.contains(&"*") {
        list.notes
            .push("Also a member of every future bucket.".to_owned());
    } else if !missing.is_empty() {
        list.notes.push(format!(
            "Also a member of buckets that are not stored here: {}.",
            missing.join(", ")
        ));
    }
    if !accounts.is_empty() {
        list.notes.push(format!(
            "Imported service accounts, which have their own rights: {}.",
            accounts.join(", ")
        ));
    }
    list.notes.extend(by_key_note(&holders));
    list.notes
        .push("The ACLs of objects are shown only in the list of their bucket.".to_owned());
    list.service_accounts = accounts;
    Ok(list)
}

fn of_bucket(mut state: AccessState<'_>, name: &str) -> Result<AccessList, Error> {
    let name = BucketName::new(name).map_err(|error| Error::Invalid(error.to_string()))?;
    let found = queries::bucket_by_name(state.tables, &name)?;
    let (id, record) = found.ok_or_else(|| {
        Error::NotFound(format!(
            "there is no stored bucket {name}; see `holdfast admin buckets list`"
        ))
    })?;
    let documents = names::access_documents(state.tables, id, &record)?;
    state.add_unrecorded(record.owner.as_str());
    for user in documents.policy.iter().flat_map(|policy| policy.principals()) {
        state.add_unrecorded(user);
    }
    for grant in &documents.grants {
        if let Grantee::User(user) = &grant.grantee {
            state.add_unrecorded(user);
        }
    }
    let buckets = [UsableBucket { id, record }];
    let acls = if documents.uses_acls() {
        ObjectAcls::scan(&state, &buckets[0])?
    } else {
        ObjectAcls::default()
    };
    for user in acls.users() {
        state.add_unrecorded(user);
    }
    let everyone = [
        Holder::new(HolderKind::Anonymous, "", Caller::anonymous()),
        Holder::new(
            HolderKind::EveryUser,
            "",
            state.grants.simulate_user(ANY_USER, None),
        ),
    ];
    let mut list = AccessList::default();
    // What everyone has is listed once, instead of for each user.
    let mut shared = Vec::new();
    for holder in &everyone {
        add_entries(&mut list, &state, &[holder], &buckets, &shared)?;
        shared.extend(state.reach(holder, &buckets[0])?);
    }
    // Public objects come first too, so that a long list never hides them.
    acls.add_entries(&mut list, &state, &Vec::from_iter(&everyone), &buckets[0])?;
    let holders = Vec::from_iter(&state.holders);
    add_entries(&mut list, &state, &holders, &buckets, &shared)?;
    acls.add_entries(&mut list, &state, &holders, &buckets[0])?;
    list.truncated |= list.entries.len() > MAX_ENTRIES;
    list.entries.truncate(MAX_ENTRIES);
    list.notes.extend(acls.notes());
    list.notes.extend(by_key_note(&holders));
    Ok(list)
}

fn by_key_note(holders: &[&Holder]) -> Option<String> {
    let has_key = holders.iter().any(|holder| holder.kind == HolderKind::LimitedKey);
    has_key.then(|| BY_KEY.to_owned())
}

fn includes(shared: &Reach, own: &Reach) -> bool {
    let mut needed = own.permissions.iter().map(|permission| permission.granted_by());
    shared.source == own.source
        && shared.keys == own.keys
        && shared.is_conditional == own.is_conditional
        && needed.all(|permission| shared.permissions.contains(&permission))
}

fn add_entries(
    list: &mut AccessList,
    state: &AccessState<'_>,
    holders: &[&Holder],
    buckets: &[UsableBucket],
    except: &[Reach],
) -> Result<(), Error> {
    let deadline = raft_time::monotonic() + LONGEST_SEARCH;
    for holder in holders {
        for bucket in buckets {
            let name = bucket.record.name.as_str();
            let mut found = state.reach(holder, bucket)?;
            found.retain(|reach| !except.iter().any(|shared| includes(shared, reach)));
            list.entries.extend(
                found
                    .iter()
                    .map(|reach| wording::entry(&state.entities, holder, name, reach)),
            );
            if list.entries.len() > MAX_ENTRIES || raft_time::monotonic() > deadline {
                list.entries.truncate(MAX_ENTRIES);
                list.truncated = true;
                return Ok(());
            }
        }
    }
    Ok(())
}
