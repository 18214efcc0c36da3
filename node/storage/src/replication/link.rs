//! Finds a bucket's destination, and checks that it may take versions.

use std::sync::Arc;

use api_s3::documents::replication::{Candidate, ReplicationRule, ReplicationRules};
use node_backend::Class;
use node_backend::plain::{BucketDocument, PlainStore, VersionedStore};
use node_common::chain;
use raft_machine::{Fault, ReadTables, pair, queries, replication};
use raft_types::pair::{PairRecord, SITE_USER};
use raft_types::records::{BucketRecord, DocumentKind, VersionEntry};
use raft_types::replication::{
    CheckRequest, Compared, Gaps, MAX_MARKS, Mark, Marks, PeerCheck, PeerRequest, PeerResponse, PeerSite,
    ReplicationChange, Role, SiteRecord,
};
use raft_types::{BucketId, Command, MillisUtc, ObjectKey, Outcome, Record, VersionId, reserved};

use super::Error;
use crate::objects::{Gateway, retried};
use crate::targets::Destination;

const UNVERSIONED: &str = "the destination keeps no versions; enable versioning on it";
const NOT_GRANTED: &str = "no target allows this bucket to replicate to the rule's destination; \
    grant one or change the rule (see `holdfast admin cluster settings targets list`)";
const SET_UP_PAIR: &str = "run `holdfast admin buckets replication setup` at both sites";

/// A bucket's rules and destination, as they were when it was opened.
#[derive(Clone, Debug)]
pub struct Link {
    pub destination: Destination,
    /// `None` for a plain destination.
    pub peer: Option<PeerSite>,
    /// What a comparison must have been made for.
    pub(crate) goal: Compared,
    pub(crate) site: SiteRecord,
    /// The site pair, if it covers the bucket.
    pub(super) pair: Option<Arc<PairRecord>>,
    pub(super) gateway: Gateway,
    pub(crate) bucket: BucketId,
    pub(super) store: Arc<dyn PlainStore>,
    /// Versions before this one are older than the rules.
    pub(super) since: VersionId,
    /// The last restore or rebuild, or 0.
    pub(super) recovered: MillisUtc,
    rules: Arc<ReplicationRules>,
}

impl Link {
    pub async fn open(gateway: &Gateway, bucket: BucketId) -> Result<Self, Error> {
        let metadata = &gateway.parts.metadata;
        let latest = metadata.view(metadata.barrier()).await?;
        let view = latest.tables().clone();
        let no_rule = || Error::bucket("the bucket has no replication rule");
        let record = queries::bucket(&view, bucket)?.ok_or_else(no_rule)?;
        let site = replication::site(&view, bucket)?.ok_or_else(no_rule)?;
        let pair = pair::covering(&view, bucket)?.map(Arc::new);
        if pair.is_some() {
            // This loads the link key of the pair's row. A node that serves no client has not done so.
            Box::pin(gateway.parts.access.as_of(&latest)).await?;
        }
        drop(latest);
        let (rules, since) = if pair.is_some() {
            let rules = ReplicationRules::whole_bucket(SITE_USER, record.name.as_str());
            (rules, VersionId::from_bytes([0; 16]))
        } else {
            let document =
                queries::document(&view, bucket, DocumentKind::Replication)?.ok_or_else(no_rule)?;
            let rules = ReplicationRules::parse(&document.text)
                .map_err(|invalid| Error::bucket(invalid.to_string()))?;
            (rules, document.since)
        };
        let incarnation = queries::identity(&view)?.ok_or_else(no_rule)?.incarnation;
        let recovery =
            queries::incarnation(&view, incarnation.counter)?.filter(|_| incarnation.counter.0 > 1);

        let (destination, store) = if let Some(pair) = &pair {
            let target = SITE_USER.to_owned();
            let bucket = record.name.to_string();
            let store = Box::pin(site_store(gateway, pair, &bucket)).await;
            (Destination { target, bucket }, store)
        } else {
            let to = resolve(gateway, &record, &rules).ok_or_else(|| Error::bucket(NOT_GRANTED))?;
            let store = gateway.targets.store(&to).await;
            (to, store)
        };
        let store = store.map_err(Error::bucket)?;
        let location = store.location("").await?;
        let goal = Compared {
            round: site.round,
            incarnation,
            destination: location.map_or_else(|| destination.target.clone(), |location| location.to_string()),
            instance: None,
        };
        let mut link = Self {
            destination,
            peer: None,
            goal,
            site,
            pair,
            gateway: gateway.clone(),
            bucket,
            store,
            since,
            recovered: recovery.map_or(MillisUtc(0), |recovery| recovery.began),
            rules: Arc::new(rules),
        };
        link.site.is_repairing |= link.is_mirror();
        link.peer = link.describe(&replication::instance(&view, bucket)?).await?;
        link.goal.instance = link.peer.as_ref().map(|peer| peer.instance.clone());
        if link.peer.is_none() {
            link.check_versioning().await?;
            link.check_one_way(&record).await?;
        }
        Ok(link)
    }

    /// Whether the peer must have every version, even one that it has deleted.
    pub(super) fn is_mirror(&self) -> bool {
        self.pair.as_ref().is_some_and(|pair| pair.state.sends())
    }

    /// See [`pair::is_passive`].
    fn is_passive(&self) -> bool {
        self.pair.is_some() && !self.is_mirror()
    }

    /// The period of the site pair, or 0.
    pub(crate) fn period(&self) -> u64 {
        self.pair.as_ref().map_or(0, |pair| pair.period)
    }

    /// A destination that is or was part of a pair is never treated as plain, which would duplicate its versions.
    async fn describe(&self, own_instance: &str) -> Result<Option<PeerSite>, Error> {
        let why_plain = match self.writer()?.call_peer(PeerRequest::Describe.encode()).await {
            Ok(response) => match PeerResponse::decode(response) {
                Ok(PeerResponse::Site(peer)) if peer.instance == own_instance => {
                    return Err(Error::bucket(
                        "the destination is this bucket; correct the target",
                    ));
                }
                Ok(PeerResponse::Site(peer)) if peer.role.is_some() => return Ok(Some(peer)),
                Ok(PeerResponse::Site(_)) => SET_UP_PAIR.to_owned(),
                _ => return Err(Error::unexpected_response()),
            },
            Err(error) if error.class() == Class::Retry => return Err(error.into()),
            Err(error) => chain(&error),
        };
        if self.site.role.is_some() || self.last_comparison().is_some_and(|last| last.instance.is_some()) {
            return Err(Error::bucket(format!(
                "the destination does not respond as a standby: {why_plain}"
            )));
        }
        Ok(None)
    }

    /// `None` if it was made with another destination.
    pub(super) fn last_comparison(&self) -> Option<&Compared> {
        let last = self.site.compared.as_ref();
        last.filter(|last| last.destination == self.goal.destination)
    }

    pub(super) async fn check_versioning(&self) -> Result<(), Error> {
        let document = self.store.document(BucketDocument::Versioning).await?;
        if !String::from_utf8_lossy(&document.unwrap_or_default()).contains(">Enabled</Status>") {
            return Err(Error::bucket(UNVERSIONED));
        }
        Ok(())
    }

    /// A plain destination takes replicas for its clients' writes, so it would send each one back, without end.
    async fn check_one_way(&self, bucket: &BucketRecord) -> Result<(), Error> {
        let document = match self.store.document(BucketDocument::Replication).await {
            Err(error) if error.class() == Class::Retry => return Err(error.into()),
            // The permission to read it is optional.
            document => document.ok().flatten().unwrap_or_default(),
        };
        if String::from_utf8_lossy(&document).contains(&format!(":{}</Bucket>", bucket.name)) {
            let text = format!(
                "the destination replicates to a bucket of this name; delete that rule, or {SET_UP_PAIR}"
            );
            return Err(Error::bucket(text));
        }
        Ok(())
    }

    /// `false` if this bucket is the standby and the destination its primary, or if its site sends nothing.
    pub fn accepts_versions(&self) -> Result<bool, Error> {
        match &self.peer {
            _ if self.is_passive() => Ok(false),
            Some(peer) if peer.role == Some(Role::Primary) && self.site.is_standby() => Ok(false),
            Some(peer) if peer.role == Some(Role::Primary) && self.pair.is_some() => Err(Error::bucket(
                "the other site accepts no replicas; see `holdfast admin cluster site status`",
            )),
            Some(peer) if peer.role == Some(Role::Primary) => Err(Error::bucket(
                "both sides accept writes; run `holdfast admin buckets replication demote` at one of them",
            )),
            Some(peer) if !peer.is_granted => Err(Error::bucket(
                "the target's key is not of the standby's replication user; correct the target",
            )),
            _ => Ok(true),
        }
    }

    /// Whether the rules and the grant still stand.
    pub(crate) fn is_current(&self, tables: &impl ReadTables) -> Result<bool, Fault> {
        let round = replication::site(tables, self.bucket)?.map(|site| site.round);
        if let Some((old, new)) = self.pair.as_ref().zip(pair::get(tables)?) {
            // A drain keeps its uploads.
            let is_same_role = old.period == new.period && old.state.sends() == new.state.sends();
            let is_same_link = old.peer == new.peer && old.link_key() == new.link_key();
            return Ok(round == Some(self.goal.round) && is_same_role && is_same_link);
        }
        let record = queries::bucket(tables, self.bucket)?;
        let granted = record.and_then(|record| resolve(&self.gateway, &record, &self.rules));
        Ok(round == Some(self.goal.round) && granted.as_ref() == Some(&self.destination))
    }

    pub(super) fn rule_for(
        &self,
        key: &ObjectKey,
        entry: &VersionEntry,
        is_existing: bool,
    ) -> Option<&ReplicationRule> {
        let mut candidate = Candidate {
            key: key.as_str(),
            is_existing,
            ..Candidate::default()
        };
        match entry {
            VersionEntry::DeleteMarker(_) => candidate.is_delete_marker = true,
            VersionEntry::Object(object) => {
                candidate.tags = object.tags();
                candidate.uses_named_key = reserved::get(&object.metadata, reserved::KMS_KEY).is_some();
            }
        }
        self.rules.rule_for(&candidate)
    }

    pub(super) fn writer(&self) -> Result<&dyn VersionedStore, Error> {
        self.store.versioned().ok_or_else(|| Error::bucket(UNVERSIONED))
    }

    pub(super) async fn call(&self, request: PeerRequest) -> Result<PeerResponse, Error> {
        let store = self.writer()?;
        // Every request is idempotent.
        let response = retried(|| store.call_peer(request.encode())).await?;
        PeerResponse::decode(response).map_err(|_| Error::unexpected_response())
    }

    /// Tells a peer what is pending here, and returns the users and documents that it lacks.
    pub async fn report(&self) -> Result<Gaps, Error> {
        // Another standby would take it for its primary's.
        if self.is_passive() {
            return Ok(Gaps {
                users: Vec::new(),
                documents: Vec::new(),
            });
        }
        let gateway = self.gateway.clone();
        let bucket = self.bucket;
        let read = move || gateway.replication_report(&gateway.parts.metadata.local(), bucket);
        let report = raft_time::spawn_blocking(read).await??;
        match self.call(PeerRequest::Report(report)).await? {
            PeerResponse::Gaps(gaps) => Ok(gaps),
            _ => Err(Error::unexpected_response()),
        }
    }

    /// Asks a peer about everything but its versions. A plain destination reports nothing.
    pub async fn check(&self, for_switch: bool) -> Result<Option<PeerCheck>, Error> {
        if self.peer.is_none() {
            return Ok(None);
        }
        let instance = replication::instance(&self.gateway.parts.metadata.local(), self.bucket)?;
        let request = PeerRequest::Check(CheckRequest { for_switch, instance });
        let PeerResponse::Checked(mut check) = self.call(request).await? else {
            return Err(Error::unexpected_response());
        };
        if let Some(why) = &mut check.return_link {
            *why = format!("the other site cannot reach this one: {why:.500}; check it, or {SET_UP_PAIR}");
        }
        Ok(Some(check))
    }

    pub(crate) async fn mark(&self, marks: &[Mark]) -> Result<(), Error> {
        for marks in marks.chunks(MAX_MARKS) {
            let marks = Marks {
                round: self.goal.round,
                marks: marks.to_vec(),
            };
            self.commit(ReplicationChange::Mark(marks)).await?;
        }
        Ok(())
    }

    pub(super) async fn commit(&self, change: ReplicationChange) -> Result<(), Error> {
        self.execute(Command::replication(self.bucket, change)).await
    }

    pub(crate) async fn execute(&self, command: Command) -> Result<(), Error> {
        match self.gateway.parts.metadata.execute(command).await {
            Ok(Outcome::Done) => Ok(()),
            Ok(outcome) => Err(Error::bucket(format!("cannot record progress: {outcome:?}"))),
            Err(error) => Err(Error::bucket(format!("cannot record progress: {error}"))),
        }
    }
}

async fn site_store(
    gateway: &Gateway,
    pair: &PairRecord,
    bucket: &str,
) -> Result<Arc<dyn PlainStore>, String> {
    let key = pair
        .link_key()
        .and_then(|key| gateway.policy().credential(&key.id));
    let missing = "the link key is not in use; see `holdfast admin cluster site status`";
    let (peer, key) = pair.peer.as_ref().zip(key).ok_or(missing)?;
    let secret = key.secret.expose();
    let targets = &gateway.targets;
    targets.site_store(peer, &key.access_key, secret, bucket).await
}

fn resolve(gateway: &Gateway, bucket: &BucketRecord, rules: &ReplicationRules) -> Option<Destination> {
    gateway
        .targets
        .destination(bucket, rules.role_name(), rules.destination())
}
