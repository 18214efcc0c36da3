//! The receiving side of replication. The bucket's replication user counts as a member in replication requests, and
//! only in those. The limits of its key and every Deny still hold, except in a site pair.

use std::sync::Weak;

use api_s3::documents::{self, Permission};
use api_s3::port::{BucketName, Caller, Error, Intent};
use api_s3::s3::ErrorCode;
use raft_machine::{Fault, ReadTables, pair, public_ids, queries, replication};
use raft_types::commands::{ObjectChange, TagSet};
use raft_types::pair::{PairState, SITE_USER};
use raft_types::records::{VersionEntry, VersionName};
use raft_types::replication::{
    PeerCheck, PeerMarker, PeerRequest, PeerResponse, PeerSite, Replica, ReplicaAttributes, ReplicaWrite,
    ReplicatedContent, ReplicationChange, Revisions, Role, SiteRecord,
};
use raft_types::{BucketId, Command, Feature, MillisUtc, ObjectKey, Outcome, Rejection};

use super::peer_checks;
use crate::metadata::RequestView;
use crate::metadata::lock_time::LockClockLead;
use crate::objects::errors::{execute_failed, rejected, state_fault, unexpected};
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::{AccessPolicy, is_site_upload};
use crate::objects::permissions::authorize::Guarded;
use crate::objects::transfers::lost_copies::is_lost;
use crate::objects::translate;
use crate::tables::comparisons;
use crate::targets::Destination;

/// The last date that a header can show, in December 9999.
const LAST_DATE: MillisUtc = MillisUtc(253_402_207_200_000);

fn refusal(rejection: Rejection) -> Error {
    rejected("ChangeReplication", rejection, &Default::default())
}

/// The bucket's state as a sender sees it. A covered one is a standby only while it receives, and grants only the link key.
fn site_for(tables: &impl ReadTables, caller: &Caller, bucket: BucketId) -> Result<SiteRecord, Fault> {
    let mut site = replication::site(tables, bucket)?.unwrap_or_default();
    if let Some(pair) = pair::covering(tables, bucket)? {
        if !pair.state.receives() {
            site.role = Some(Role::Primary);
        }
        let key: &str = caller.access_key();
        if pair.link_key().is_none_or(|link| link.id != key) {
            site.user = None;
        }
    }
    Ok(site)
}

fn is_granted(site: &SiteRecord, caller: &Caller) -> bool {
    !caller.is_anonymous()
        && site
            .user
            .as_ref()
            .is_some_and(|user| user.as_str() == &**caller.user())
}

/// A fenced site receives no rights, owners or ACLs, so it cannot tell what a client may still do.
/// It admits only operators and the replication user of `bucket`.
pub(crate) fn check_not_fenced(
    policy: &dyn AccessPolicy,
    tables: &impl ReadTables,
    caller: &Caller,
    bucket: Option<BucketId>,
) -> Result<(), Error> {
    let state = pair::get(tables).map_err(state_fault)?.map(|pair| pair.state);
    if state != Some(PairState::Fenced) || policy.is_operator(caller.access_key()) {
        return Ok(());
    }
    if let Some(bucket) = bucket
        && is_granted(&site_for(tables, caller, bucket).map_err(state_fault)?, caller)
    {
        return Ok(());
    }
    Err(Error::refused(
        ErrorCode::InvalidBucketState,
        "This site is fenced, because the other site was promoted. Use that site, or ask an operator to run \
         `holdfast admin cluster site demote` here.",
    ))
}

/// Whether the request is a replicated write. It fails unless it comes from the replication user of a standby.
pub(crate) fn admit_replica(
    tables: &impl ReadTables,
    caller: &Caller,
    bucket: BucketId,
) -> Result<bool, Error> {
    if caller.context().replica.is_none() {
        return Ok(false);
    }
    let site = site_for(tables, caller, bucket).map_err(state_fault)?;
    // An ACL would let the user publish content, or read it.
    if !is_granted(&site, caller) || !caller.context().attributes.grants.is_empty() {
        return Err(Error::AccessDenied);
    }
    if !site.is_standby() {
        return Err(refusal(Rejection::NotStandby));
    }
    Ok(true)
}

/// Refuses a client's write to a standby before its body is read. The state machine checks again.
pub(crate) fn check_client_write(tables: &impl ReadTables, guarded: &Guarded) -> Result<(), Error> {
    if !guarded.is_replication && replication::is_standby(tables, guarded.bucket.id).map_err(state_fault)? {
        return Err(refusal(Rejection::Standby));
    }
    Ok(())
}

/// Turns the commit of a new version into that of a replica, if the request is a replicated write.
pub(crate) fn commit_for(gateway: &Gateway, caller: &Caller, command: Command) -> Command {
    let Some(mut replica) = caller.context().replica.as_deref().copied() else {
        return command;
    };
    replica.is_null &= is_site_upload(caller);
    replica.expired = None;
    let replaces_lost = move |bucket: BucketId, key: &ObjectKey| {
        // After a fault, the next comparison tries again.
        is_site_upload(caller)
            && has_lost(&gateway.parts.metadata.local(), bucket, key, replica).unwrap_or(false)
    };
    let (bucket, content) = match command {
        Command::CommitObject(commit) => {
            // A rewrite checks the bytes against an ETag without parts, so that one must be the computed MD5.
            replica.etag = replica.etag.filter(|etag| etag.parts.is_some());
            replica.replaces_lost = replaces_lost(commit.bucket, &commit.key);
            (commit.bucket, ReplicatedContent::Object(commit))
        }
        Command::CompleteUpload(complete) => {
            replica.replaces_lost = replaces_lost(complete.target.bucket, &complete.target.key);
            (complete.target.bucket, ReplicatedContent::Upload(complete))
        }
        other => return other,
    };
    Command::replication(
        bucket,
        ReplicationChange::Write(ReplicaWrite { replica, content }),
    )
}

fn has_lost(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    replica: Replica,
) -> Result<bool, Fault> {
    match replication::entry_by_origin(tables, bucket, key, replica.origin)? {
        Some(VersionEntry::Object(object)) => is_lost(tables, &object),
        _ => Ok(false),
    }
}

/// An authorized request.
enum Accepted {
    Read(PeerResponse),
    Write(Command),
    Report(Command, PeerResponse),
    /// The response still lacks the state of the link to this destination and instance.
    Probe(PeerCheck, Option<Destination>, String),
}

impl Gateway {
    pub(crate) async fn do_replicate(
        &self,
        view: RequestView,
        caller: Caller,
        bucket: BucketName,
        request: PeerRequest,
    ) -> Result<PeerResponse, Error> {
        if let PeerRequest::Sealed(sealed) = &request
            && &**caller.user() == SITE_USER
        {
            drop(view);
            let handler = self.site_handler.get().and_then(Weak::upgrade);
            let handler = handler.ok_or_else(|| invalid("This node is starting or stopping; try again."))?;
            return handler
                .handle(caller, sealed.clone())
                .await
                .map(PeerResponse::Sealed);
        }
        let context = (self.clone(), caller, bucket, request);
        let accepted = view.query_on_disk(context, |view, (gateway, caller, bucket, request)| {
            gateway.accept_peer(view.tables(), caller, bucket, request)
        });
        let (command, response) = match accepted.await?.1 {
            Accepted::Read(response) => return Ok(response),
            Accepted::Write(command) => (command, None),
            Accepted::Report(command, response) => (command, Some(response)),
            Accepted::Probe(mut check, to, instance) => {
                check.return_link = Box::pin(self.probe_peer(to, &instance)).await.err();
                return Ok(PeerResponse::Checked(check));
            }
        };
        self.check_writable(&view).await?;
        drop(view);
        match self
            .parts
            .metadata
            .execute(command)
            .await
            .map_err(execute_failed)?
        {
            Outcome::Committed(stored) => Ok(PeerResponse::Stored(VersionName::of(
                stored.version,
                stored.is_null,
            ))),
            Outcome::Rejected(Rejection::NoSuchRow) => Err(Error::NoSuchVersion),
            Outcome::Rejected(other) => Err(refusal(other)),
            other => response.ok_or_else(|| unexpected("ChangeReplication", &other)),
        }
    }

    fn accept_peer(
        &self,
        tables: &impl ReadTables,
        caller: &Caller,
        bucket: &BucketName,
        request: &PeerRequest,
    ) -> Result<Accepted, Error> {
        let mut guarded = self.guarded(tables, caller, bucket)?;
        let id = guarded.bucket.id;
        let site = site_for(tables, caller, id).map_err(state_fault)?;
        guarded.is_replication = is_granted(&site, caller);
        let require = |permission, key: &str| self.decide(caller, &guarded, permission, key, None);
        let command = |change| Command::replication(id, change);
        Ok(match request.clone() {
            PeerRequest::Describe => {
                require(Permission::GetBucketVersioning, "")?;
                Accepted::Read(PeerResponse::Site(PeerSite {
                    role: site.role,
                    instance: replication::instance(tables, id).map_err(state_fault)?,
                    is_granted: guarded.is_replication,
                    has_lock: guarded.bucket.record.lock.is_some(),
                    pending: if site.has_rule { site.pending } else { 0 },
                    is_comparing: replication::is_comparing(tables, &site).map_err(state_fault)?,
                    first: replication::first_origin(tables, guarded.bucket.record.created)
                        .map_err(state_fault)?,
                }))
            }
            PeerRequest::Sealed(_) => return Err(Error::AccessDenied),
            _ if !guarded.is_replication => return Err(Error::AccessDenied),
            PeerRequest::List(list) => {
                require(Permission::ListBucketVersions, "")?;
                let mut page = replication::list(tables, id, list.after.as_ref()).map_err(state_fault)?;
                // Only `Examine` reports what a marker has expired.
                for version in &mut page.versions {
                    version.replica.expired = None;
                }
                Accepted::Read(PeerResponse::Versions(page))
            }
            PeerRequest::Examine(list) => {
                require(Permission::ListBucketVersions, "")?;
                let page = peer_checks::examine(tables, id, list.after.as_ref()).map_err(state_fault)?;
                Accepted::Read(PeerResponse::Examined(page))
            }
            PeerRequest::Check(request) => {
                require(Permission::ListBucketVersions, "")?;
                let mut check = self.replication_settings(tables, id)?;
                let mut is_due = false;
                if request.for_switch && site.is_standby() {
                    let now = self.parts.metadata.agreed_now();
                    (check.obstacle, is_due) = comparisons::obstacle(tables, id, now).map_err(state_fault)?;
                }
                if is_due {
                    Accepted::Report(comparisons::wake_command(id), PeerResponse::Checked(check))
                } else if let Some(rules) = comparisons::rules(tables, id).map_err(state_fault)? {
                    let targets = &self.targets;
                    let to =
                        targets.destination(&guarded.bucket.record, rules.role_name(), rules.destination());
                    Accepted::Probe(check, to, request.instance)
                } else {
                    Accepted::Read(PeerResponse::Checked(check))
                }
            }
            PeerRequest::Report(report) => {
                require(Permission::ListBucketVersions, "")?;
                let gaps = PeerResponse::Gaps(self.replication_gaps(tables, id, &report)?);
                if site.is_standby() {
                    Accepted::Report(command(ReplicationChange::Report(report)), gaps)
                } else {
                    Accepted::Read(gaps)
                }
            }
            _ if !site.is_standby() => return Err(refusal(Rejection::NotStandby)),
            PeerRequest::Marker(PeerMarker { key, mut replica }) => {
                // Older nodes cannot read these fields.
                replica.is_null &= site.is_covered();
                replica.replaces_lost = false;
                if !queries::has_feature(tables, Feature::ReplicatedDeletes).map_err(state_fault)? {
                    replica.expired = None;
                }
                require(Permission::DeleteObject, key.as_str())?;
                // A listing fails on a key that no S3 request could name.
                translate::port_object_key(&key).ok_or_else(|| invalid("The key is not valid."))?;
                let content = ReplicatedContent::Marker(key);
                Accepted::Write(command(ReplicationChange::Write(ReplicaWrite {
                    replica,
                    content,
                })))
            }
            PeerRequest::Remove(removal) => {
                require(Permission::DeleteObjectVersion, removal.key.as_str())?;
                if !queries::has_feature(tables, Feature::ReplicatedDeletes).map_err(state_fault)? {
                    return Err(invalid("Finalize the standby's upgrade to replicate removals."));
                }
                Accepted::Report(command(ReplicationChange::Remove(removal)), PeerResponse::Done)
            }
            PeerRequest::Attributes(mut new) => {
                new.site = new.site.filter(|_| site.is_covered());
                new.tags = documents::checked_object_tags(new.tags).map_err(Error::Refused)?;
                if new.retention.is_some_and(|retention| retention.until > LAST_DATE) {
                    return Err(invalid("The retention must end before the year 10000."));
                }
                self.authorize_attributes(tables, caller, &guarded, &new)?;
                self.keep_compliance_retention(tables, id, &mut new)
                    .map_err(state_fault)?;
                Accepted::Write(command(ReplicationChange::Attributes(new)))
            }
        })
    }

    /// Keeps a stronger compliance retention, as the state machine does unless the lock clock is ahead.
    fn keep_compliance_retention(
        &self,
        tables: &impl ReadTables,
        bucket: BucketId,
        new: &mut ReplicaAttributes,
    ) -> Result<(), Fault> {
        if let Some(lead) = LockClockLead::read(tables, self.parts.metadata.agreed_time())?
            && let Some(VersionEntry::Object(object)) = replication::addressed_entry(tables, bucket, new)?
            && lead.forbids(&object, new.retention, true)
        {
            new.retention = object.attributes().and_then(|attributes| attributes.retention);
        }
        Ok(())
    }

    /// Decides each attribute that the request could change like a client's change of it.
    fn authorize_attributes(
        &self,
        tables: &impl ReadTables,
        caller: &Caller,
        guarded: &Guarded,
        new: &ReplicaAttributes,
    ) -> Result<(), Error> {
        let key = new.key.as_str();
        let entry = replication::addressed_entry(tables, guarded.bucket.id, new)
            .map_err(state_fault)?
            .ok_or(Error::NoSuchVersion)?;
        let id = public_ids::of(tables, guarded.bucket.id, entry.version()).map_err(state_fault)?;
        let version = translate::port_version(VersionName::of(id, entry.is_null()));
        let object = match &entry {
            VersionEntry::Object(object) => Some(&**object),
            VersionEntry::DeleteMarker(_) => None,
        };
        let require = |permission, change: ObjectChange| {
            let caller = caller.clone().intending(Intent::Change(Some(&version), &change));
            self.decide(&caller, guarded, permission, key, object)
                .map(|_| caller)
        };
        // Without any revision, the request still changes the version's origin.
        if new.revisions.tags > 0 || new.revisions == Revisions::default() {
            let tags = new.tags.clone();
            require(
                Permission::PutObjectVersionTagging,
                ObjectChange::Tags(TagSet { tags }),
            )?;
        }
        if new.revisions.legal_hold > 0 {
            require(
                Permission::PutObjectLegalHold,
                ObjectChange::LegalHold(new.legal_hold),
            )?;
        }
        if new.revisions.retention > 0 || new.retention.is_some() {
            let change = new
                .retention
                .map_or(ObjectChange::NoRetention, ObjectChange::Retention);
            let caller = require(Permission::PutObjectRetention, change)?;
            let old = object.and_then(|object| object.attributes()?.retention);
            let shortens = new.retention.map(|new| new.until) < old.map(|old| old.until);
            if shortens && self.is_denied(&caller, guarded, Permission::BypassGovernanceRetention, key) {
                return Err(Error::AccessDenied);
            }
        }
        Ok(())
    }
}

fn invalid(message: &str) -> Error {
    Error::refused(ErrorCode::InvalidRequest, message)
}
