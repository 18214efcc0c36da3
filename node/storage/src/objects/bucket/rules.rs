//! Reads and stores the notification, replication and website configurations of buckets.

use api_s3::documents::notification::NotificationRules;
use api_s3::documents::replication::ReplicationRules;
use api_s3::documents::website::Website;
use api_s3::documents::{Denial, Permission};
use api_s3::port::{Caller, Error, Intent, Resource};
use api_s3::s3::ErrorCode;
use raft_machine::{ReadTables, queries};
use raft_types::document::{KINDS, PutDocument};
use raft_types::records::{DocumentKind, Versioning};
use raft_types::{Command, Feature};

use super::configuration::{has_feature, not_finalized};
use crate::metadata::RequestView;
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;
use crate::objects::permissions::authorize::Guarded;
use crate::objects::permissions::decision::{Decision, is_admin};

/// What an event reveals.
const LISTS: &[Permission] = &[Permission::ListBucket, Permission::ListBucketVersions];
/// What an event with the object's metadata reveals besides.
const HEADS: &[Permission] = &[Permission::GetObject, Permission::GetObjectVersion];
/// What a replica reveals besides.
const READS: &[Permission] = &[
    Permission::GetObject,
    Permission::GetObjectVersion,
    Permission::GetObjectTagging,
    Permission::GetObjectVersionTagging,
    Permission::GetObjectRetention,
    Permission::GetObjectLegalHold,
];

impl Gateway {
    pub(crate) async fn do_bucket_rules(
        &self,
        view: RequestView,
        caller: Caller,
        resource: Resource,
        kind: DocumentKind,
    ) -> Result<Option<String>, Error> {
        let guarded = self
            .authorized(&view, &caller, &resource.bucket, resource.permission, "")
            .await?;
        let stored = view.query(guarded.bucket.id, move |view, bucket| {
            queries::document(view.tables(), *bucket, kind).map_err(state_fault)
        });
        Ok(stored.await?.1.map(|record| record.text))
    }

    pub(crate) async fn do_put_bucket_rules(
        &self,
        view: RequestView,
        caller: Caller,
        resource: Resource,
        kind: DocumentKind,
        text: String,
    ) -> Result<(), Error> {
        let guarded = self
            .authorized(&view, &caller, &resource.bucket, resource.permission, "")
            .await?;
        let known = KINDS.iter().find(|(known, _)| *known == kind);
        let (_, feature) = known.ok_or(Error::NotImplemented)?;
        let removes = text.is_empty()
            || kind == DocumentKind::Notification && NotificationRules::parse(&text)?.rules.is_empty();
        if !has_feature(&view, *feature).await? {
            return if removes { Ok(()) } else { Err(not_finalized()) };
        }
        let gateway = self.clone();
        let reader = caller.clone().intending(Intent::Read(None));
        // Comparing many rules with a large policy would hold up other requests.
        let checked = view.query_on_disk(guarded, move |view, guarded| match kind {
            _ if removes => Ok(String::new()),
            DocumentKind::Notification => {
                gateway.checked_notification(view.tables(), &reader, guarded, &text)
            }
            DocumentKind::Replication => gateway.checked_replication(&reader, guarded, &text),
            DocumentKind::Website => Ok(Website::parse(&text)?.to_xml()),
            _ => Err(Error::NotImplemented),
        });
        let (Guarded { bucket, .. }, text) = checked.await?;
        let command = PutDocument {
            bucket: bucket.id,
            kind,
            text,
            seen: caller.context().seen,
        };
        self.execute(Command::PutDocument(Box::new(command))).await?;
        self.audit_admin_change(&caller, &bucket.record, resource.permission);
        Ok(())
    }

    /// The text to store, if the caller may set these rules.
    fn checked_notification(
        &self,
        tables: &impl ReadTables,
        caller: &Caller,
        guarded: &Guarded,
        text: &str,
    ) -> Result<String, Error> {
        let mut new = NotificationRules::parse(text)?;
        let old = self.rules.get::<NotificationRules>(tables, guarded.bucket.id)?;
        let old = old.unwrap_or_default();
        let granted = self.targets.event_targets(&guarded.bucket.record);
        let has_fields = queries::has_feature(tables, Feature::EventDelivery).map_err(state_fault)?;
        let has_names = raft_machine::pair::accepts_level_9(tables).map_err(state_fault)?;
        for rule in &mut new.rules {
            self.require_on_prefix(caller, guarded, LISTS, &rule.prefix)?;
            if let Some(stored) = old.rules.iter().find(|stored| stored.has_effect_of(rule)) {
                rule.sends_minio_fields = stored.sends_minio_fields;
                rule.sends_metadata = stored.sends_metadata;
                rule.sends_minio_name = stored.sends_minio_name;
            } else {
                rule.check_new_filter()?;
                rule.sends_minio_fields = has_fields && rule.has_minio_arn();
                rule.sends_minio_name = has_names && rule.has_minio_arn();
                rule.sends_metadata = rule.sends_minio_fields
                    && self
                        .require_on_prefix(caller, guarded, HEADS, &rule.prefix)
                        .is_ok();
            }
            let target = rule.target();
            // A rule whose grant was withdrawn sends nothing, and must not block changes to the others.
            if !old.rules.contains(rule) && !granted.iter().any(|(name, _)| name == target) {
                return Err(not_granted(&format!("event target named {target:.100}")));
            }
        }
        Ok(new.to_xml())
    }

    /// The text to store, if the caller may set these rules.
    fn checked_replication(&self, caller: &Caller, guarded: &Guarded, text: &str) -> Result<String, Error> {
        let new = ReplicationRules::parse(text)?;
        let bucket = &guarded.bucket.record;
        let has_owners_keys = bucket.owner.as_str() == &**caller.user()
            || bucket.owner.as_str() == node_common::OPERATOR
            || is_admin(&*self.policy(), caller);
        for rule in new.rules().iter().filter(|rule| rule.is_enabled()) {
            self.require_on_prefix(caller, guarded, LISTS, rule.prefix())?;
            self.require_on_prefix(caller, guarded, READS, rule.prefix())?;
            if rule.sends_sse_kms() && !has_owners_keys {
                return Err(Error::refused(
                    ErrorCode::AccessDenied,
                    "Only the bucket's owner can enable SseKmsEncryptedObjects, which uses the owner's keys.",
                ));
            }
        }
        if bucket.versioning != Versioning::Enabled {
            return Err(Error::refused(
                ErrorCode::InvalidRequest,
                "Replication needs versioning. Enable it on the bucket first.",
            ));
        }
        if self
            .targets
            .destination(bucket, new.role_name(), new.destination())
            .is_some()
        {
            return Ok(new.to_xml());
        }
        let granted = self.targets.destinations(bucket);
        if granted.is_empty() {
            return Err(not_granted("replication target"));
        }
        let choices: Vec<_> = granted
            .iter()
            .map(|to| {
                format!(
                    "Role arn:aws:iam:::role/{} with Bucket arn:aws:s3:::{}",
                    to.target, to.bucket
                )
            })
            .collect();
        Err(Error::refused(
            ErrorCode::InvalidArgument,
            format!(
                "The rules do not select one granted destination. Use {}.",
                choices.join(", or ")
            ),
        ))
    }

    /// A rule runs without its author's limits, so the author must have access to everything that it can send.
    fn require_on_prefix(
        &self,
        caller: &Caller,
        guarded: &Guarded,
        permissions: &[Permission],
        prefix: &str,
    ) -> Result<(), Error> {
        let users = self.policy();
        for &permission in permissions {
            let decision = Decision {
                users: &*users,
                caller,
                guarded,
                permission,
                key: prefix,
                object: None,
            };
            if !decision.allows_whole_prefix() {
                let action = permission.name();
                return Err(Denial::RuleExceedsRights.error(format!(
                    "This rule needs {action} for every key with the prefix \"{prefix:.100}\". Narrow the rule, or ask for that access."
                )));
            }
        }
        Ok(())
    }
}

/// A missing target gets the same error, so that tenants cannot probe for those of others.
fn not_granted(what: &str) -> Error {
    Error::refused(
        ErrorCode::InvalidArgument,
        format!(
            "This bucket is granted no {what}. An operator can grant one with `holdfast admin cluster settings targets add`."
        ),
    )
}
