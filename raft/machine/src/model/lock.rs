//! Object Lock: what protects a version, and for how long.

use raft_types::records::{ObjectRecord, Retention, RetentionMode};
use raft_types::{BucketId, Feature, MillisUtc, Outcome};

use super::{Model, No};

impl Model {
    /// The retention that a request must respect. `bypass` is its permission to ignore governance mode.
    pub(super) fn binding_retention(&self, object: &ObjectRecord, bypass: bool) -> Option<Retention> {
        let retention = object.attributes()?.retention?;
        let is_in_force = self.lock_clock.is_none_or(|now| now < retention.until);
        let applies = retention.mode == RetentionMode::Compliance || !bypass;
        (is_in_force && applies).then_some(retention)
    }

    pub(super) fn is_locked(&self, object: &ObjectRecord, bypass: bool) -> bool {
        let is_held = object
            .attributes()
            .is_some_and(|attributes| attributes.legal_hold);
        is_held || self.binding_retention(object, bypass).is_some()
    }

    /// A new version without a retention gets the bucket's default. A version that a rebuild finds is not new.
    pub(super) fn retain_by_default(&self, bucket: BucketId, object: &mut ObjectRecord) -> Result<(), No> {
        let period = self.bucket_or_none(bucket)?.lock.and_then(|lock| lock.default);
        let mut attributes = object.attributes().cloned().unwrap_or_default();
        if let Some(period) = period
            && attributes.retention.is_none()
            && !self.adopts()
            && !self.follows_site(bucket)
        {
            attributes.retention = Some(period.from(self.now));
            object.set_attributes(attributes);
        }
        Ok(())
    }

    /// The lock clock neither goes back nor passes cluster time.
    pub(super) fn advance_lock_clock(&mut self, to: MillisUtc) -> Result<Outcome, No> {
        self.require(Feature::BucketConfiguration)?;
        self.lock_clock = self.lock_clock.map(|clock| to.clamp(clock, self.now));
        Ok(Outcome::Done)
    }
}
