//! The placement goal of a blob, selected by its bucket and storage classes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use raft_types::records::{BackendState, BlobRecord, ClassSet, Coding, Replica, ReplicaState, StorageClass};
use raft_types::{BackendId, BucketId};

use super::shards::{ShardSet, codings, has_shards};
use super::{Findings, Hold, Policies, Policy, Preview};
use crate::{FailureDomain, fits_coding};

/// The erasure coding of a storage class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Erasure {
    /// The numbers of data and parity shards.
    pub coding: Coding,
    /// Blobs with fewer stored bytes stay replicated.
    pub min_size: u64,
}

impl Erasure {
    /// Encodes blobs of at least `min_size` stored bytes.
    pub fn new(coding: Coding, min_size: u64) -> Self {
        Self { coding, min_size }
    }
}

/// How a blob should be stored.
#[derive(Clone, Copy, Debug)]
pub struct Goal<'a> {
    /// The backends, and the number of replicas while the blob is not encoded.
    pub policy: &'a Policy,
    /// The coding, if any.
    pub erasure: Option<Erasure>,
    /// Whether a storage class sets this goal.
    pub is_class: bool,
    /// After a recovery, the only backends from which sound files may be removed.
    pub(super) removable_from: Option<&'a [BackendId]>,
}

impl<'a> Goal<'a> {
    /// The goal of a storage class.
    pub fn new(policy: &'a Policy, erasure: Option<Erasure>) -> Self {
        Self {
            policy,
            erasure,
            is_class: true,
            removable_from: None,
        }
    }

    pub(super) fn without_class(policy: &'a Policy) -> Self {
        Self {
            policy,
            erasure: None,
            is_class: false,
            removable_from: None,
        }
    }

    /// The same goal under another policy.
    #[must_use]
    pub fn with_policy(self, policy: &'a Policy) -> Self {
        Self { policy, ..self }
    }

    /// The coding that the class sets for a blob of `size` stored bytes.
    pub(crate) fn coding_for(self, size: u64) -> Option<Coding> {
        let erasure = self.erasure.filter(|erasure| size >= erasure.min_size)?;
        Some(erasure.coding)
    }

    /// Whether the active backends have enough failure domains. Ignores health, so an outage decodes nothing.
    pub(super) fn fits(self, coding: Coding) -> bool {
        fits_coding(self.active_domains(), coding)
    }

    /// Like [`fits`](Self::fits), but also counts the backends that are being attached.
    pub(super) fn will_fit(self, coding: Coding) -> bool {
        let backends = self.policy.backends.iter();
        let expected = backends
            .filter(|backend| matches!(backend.state, BackendState::Active | BackendState::Attaching));
        fits_coding(expected.map(|backend| backend.domain), coding)
    }

    /// Whether a blob has lost redundancy. One that only awaits its move to another class has not.
    pub fn is_at_risk(self, record: &BlobRecord) -> bool {
        let policy = self.policy;
        if !policy.is_at_risk(record) {
            return false;
        }
        if has_shards(record) {
            return codings(record).all(|coding| !ShardSet::new(policy, record, coding).lost().is_empty());
        }
        let is_lost = |replica: &Replica| replica.state != ReplicaState::Removing && !policy.counts(replica);
        !self.is_class || record.short || record.replicas.iter().any(is_lost)
    }

    /// How many failure domains the blob can lose in the worst case; `None` if it is not recoverable now.
    pub fn survives(self, record: &BlobRecord) -> Option<usize> {
        let policy = self.policy;
        let counted = record.replicas.iter().filter(|replica| policy.counts(replica));
        let mut domains: Vec<_> = counted.map(|replica| policy.zone(replica.backend)).collect();
        domains.sort_unstable();
        domains.dedup();
        // A fatal loss includes every domain with a whole replica, so only the others are combined.
        let (whole, coded): (Vec<_>, Vec<_>) = domains.into_iter().partition(|domain| {
            policy
                .counted(record)
                .any(|replica| policy.zone(replica.backend) == *domain)
        });
        let is_fatal = |lost: &u64| {
            !record.is_recoverable(|replica| {
                let domain = policy.zone(replica.backend);
                let bit = coded.iter().position(|other| *other == domain);
                policy.counts(replica) && bit.is_some_and(|bit| lost & (1_u64 << bit) == 0)
            })
        };
        let fatal = (0..1_u64 << coded.len()).filter(is_fatal);
        let fewest = fatal.map(u64::count_ones).min()?;
        (whole.len() + fewest as usize).checked_sub(1)
    }

    /// Why a replicated blob that its class would encode cannot be encoded now.
    pub fn stays_replicated(self, record: &BlobRecord) -> Option<Hold> {
        let content = record
            .content
            .as_ref()
            .filter(|_| self.policy.is_replicated(record))?;
        let coding = self.coding_for(content.stored)?;
        if !self.fits(coding) {
            return Some(Hold::TooFewDomains);
        }
        let shards = ShardSet::new(self.policy, record, coding);
        (!shards.can_complete(&Findings::default())).then(|| shards.why_incomplete())
    }

    /// The failure domains, then the backends, whose loss makes a blob at this goal unrecoverable.
    pub fn strength(self, size: u64) -> (usize, usize) {
        let factor = self.policy.factor;
        let mut backends = BTreeMap::<u32, usize>::new();
        for domain in self.active_domains() {
            *backends.entry(domain.zone).or_default() += 1;
        }
        let Some(coding) = self.coding_for(size).filter(|coding| self.fits(*coding)) else {
            return (factor.min(backends.len()), factor);
        };
        let parity = usize::from(coding.parity);
        let mut shards: Vec<_> = backends.into_values().collect();
        while shards.iter().sum::<usize>() > usize::from(coding.data) + parity
            && let Some(fullest) = shards.iter_mut().max()
        {
            *fullest -= 1;
        }
        shards.sort_unstable_by_key(|count| Reverse(*count));
        let is_fatal = |lost: &usize| shards[..*lost].iter().sum::<usize>() > parity;
        ((1..=shards.len()).find(is_fatal).unwrap_or(0), factor)
    }

    fn active_domains(self) -> impl Iterator<Item = FailureDomain> {
        let backends = self.policy.backends.iter();
        backends
            .filter(|backend| backend.state == BackendState::Active && !backend.is_offsite())
            .map(|backend| backend.domain)
    }
}

/// A class within a bucket that has its own policy, or within all other buckets.
type ClassKey = (Option<BucketId>, StorageClass);

/// The goals of all buckets and storage classes at one moment.
#[derive(Clone, Debug)]
pub struct Goals {
    /// The policies of blobs without a configured class.
    pub policies: Policies,
    classes: BTreeMap<ClassKey, (Policy, Option<Erasure>)>,
    removable_from: Option<Vec<BackendId>>,
}

impl Goals {
    /// Goals without storage classes.
    pub fn new(policies: Policies) -> Self {
        Self {
            policies,
            classes: BTreeMap::new(),
            removable_from: None,
        }
    }

    /// Limits the goals to restoring redundancy and to emptying the `drained` backends.
    pub fn keep_files_except_on(&mut self, drained: Vec<BackendId>) {
        self.removable_from = Some(drained);
    }

    /// Defines a class for a bucket that has its own policy or, with `None`, for all other buckets.
    pub fn set_class(
        &mut self,
        bucket: Option<BucketId>,
        class: StorageClass,
        policy: Policy,
        erasure: Option<Erasure>,
    ) {
        self.classes.insert((bucket, class), (policy, erasure));
    }

    /// Whether any class is defined.
    pub fn has_classes(&self) -> bool {
        !self.classes.is_empty()
    }

    /// The goal of a blob.
    pub fn of(&self, record: &BlobRecord) -> Goal<'_> {
        let goal = match record.content.as_ref().filter(|_| self.has_classes()) {
            Some(content) => self.of_classes(content.bucket, record.classes(), content.stored),
            None => Goal::without_class(self.policies.of(record)),
        };
        Goal {
            removable_from: self.removable_from.as_deref(),
            ..goal
        }
    }

    /// Selects the class that survives the most failures, then the warmest, so a cheap copy never weakens its source.
    /// An undefined class counts as `STANDARD`.
    pub fn of_classes(&self, bucket: BucketId, classes: ClassSet, size: u64) -> Goal<'_> {
        let own = self.policies.buckets.get(&bucket);
        let defined = |class: StorageClass| {
            let (policy, erasure) = self.classes.get(&(own.map(|_| bucket), class))?;
            Some(Goal::new(policy, *erasure))
        };
        let unclassed = Goal::without_class(own.unwrap_or(&self.policies.default));
        let standard = defined(StorageClass::Standard).unwrap_or(unclassed);
        let warmest_first = classes.iter().map(|class| defined(class).unwrap_or(standard));
        warmest_first
            .reduce(|warmer, colder| std::cmp::max_by_key(colder, warmer, |goal| goal.strength(size)))
            .unwrap_or(standard)
    }

    /// See [`Policy::differs_from`].
    pub fn differs_from(&self, earlier: &Self) -> bool {
        let mut pairs = self.classes.values().zip(earlier.classes.values());
        self.policies.differs_from(&earlier.policies)
            || self.removable_from != earlier.removable_from
            || self.classes.keys().ne(earlier.classes.keys())
            || pairs.any(|(now, then)| now.0.differs_from(&then.0) || now.1 != then.1)
    }

    /// The policies of all buckets and classes.
    pub fn policies_mut(&mut self) -> impl Iterator<Item = &mut Policy> {
        let classes = self.classes.values_mut().map(|(policy, _)| policy);
        classes
            .chain(self.policies.buckets.values_mut())
            .chain([&mut self.policies.default])
    }

    /// Adds a preview to the used bytes, so that the next one respects quotas and the routing strategy.
    pub fn account(&mut self, preview: &Preview) {
        for candidate in self.policies_mut().flat_map(|policy| &mut policy.backends) {
            let [written, removed] = [&preview.writes, &preview.removals].map(|requests| {
                let own = requests
                    .iter()
                    .filter(|(backend, _)| *backend == candidate.backend);
                own.map(|(_, bytes)| bytes).sum::<u64>()
            });
            candidate.used = candidate.used.saturating_add(written).saturating_sub(removed);
        }
    }
}
