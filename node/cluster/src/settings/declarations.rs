//! Checks the declared configuration of buckets against the cluster's state, and proposes it with the settings.

use api_s3::documents::{BucketDocuments, Policy};
use node_config::ClusterSettings;
use node_identity::grants::Grants;
use node_storage::objects::AccessPolicy;
use raft::View;
use raft_machine::{Fault, queries};
use raft_types::commands::{DeclaredBucket, ProposeDeclarations, ProposeSettings};
use raft_types::records::{BucketDocument, BucketDocumentKind, Versioning};
use raft_types::{Command, Feature};

use super::agreement::{Agreement, SettingsError};
use super::role_stamps;
use super::validator::InvalidSettings;

impl Agreement {
    /// Refuses declarations that the S3 API would refuse in the current state.
    pub(super) fn check_declarations(&self, new: &ClusterSettings) -> Result<(), SettingsError> {
        if new.declared_buckets.is_empty() {
            return Ok(());
        }
        let view = self.metadata.local();
        let users = Grants::with_users(new, &view, &self.secret)?;
        // The node must start after a rebuild that has lost the managed users. `admin status` reports a dead Deny.
        let is_recovering = queries::settings(&view)?.is_none() && !queries::backends(&view)?.is_empty();
        for bucket in &new.declared_buckets {
            if let Some(why) = conflict(&view, bucket, (!is_recovering).then_some(&users))? {
                return Err(InvalidSettings::Declaration(bucket.name.clone(), why).into());
            }
        }
        Ok(())
    }

    /// The command that proposes `settings`. Below level 6, validation lets declarations pass only in a file that does
    /// not become the settings, and earlier releases must be able to decode its proposal.
    pub(super) fn command_for(
        &self,
        proposal: ProposeSettings,
        settings: &ClusterSettings,
    ) -> Result<Command, Fault> {
        let command = self.with_declarations(proposal, settings);
        let is_plain = command.buckets.is_empty() && command.roles.is_empty();
        if is_plain || !queries::has_feature(&self.metadata.local(), Feature::Declarations)? {
            return Ok(Command::ProposeSettings(command.settings));
        }
        Ok(Command::ProposeDeclarations(Box::new(command)))
    }

    pub(super) fn with_declarations(
        &self,
        proposal: ProposeSettings,
        settings: &ClusterSettings,
    ) -> ProposeDeclarations {
        let mut command = ProposeDeclarations::new(proposal, settings.declared_buckets.clone());
        command.roles = role_stamps::digests(&settings.oidc, &self.secret);
        command
    }
}

/// A policy from before a pairing must not block other changes of the settings.
fn has_declared_policy(view: &View, bucket: &DeclaredBucket) -> Result<bool, Fault> {
    let Some((id, _)) = queries::bucket_by_name(view, &bucket.name)? else {
        return Ok(false);
    };
    let stored = queries::bucket_documents(view, id)?;
    Ok(stored
        .iter()
        .any(|document| document.kind == BucketDocumentKind::Policy && bucket.documents.contains(document)))
}

/// Without `users`, the policy is not checked.
fn conflict(view: &View, bucket: &DeclaredBucket, users: Option<&Grants>) -> Result<Option<String>, Fault> {
    let policy = bucket
        .documents
        .iter()
        .find(|document| users.is_some() && document.kind == BucketDocumentKind::Policy)
        .and_then(|document| Policy::parse(&document.text, bucket.name.as_str()).ok());
    if policy.as_ref().is_some_and(Policy::needs_level_9)
        && !raft_machine::pair::accepts_level_9(view)?
        && !has_declared_policy(view, bucket)?
    {
        return Ok(Some(Policy::NEEDS_LEVEL_9.to_owned()));
    }
    if policy.as_ref().is_some_and(Policy::needs_level_8) && !queries::has_feature(view, Feature::Teams)? {
        return Ok(Some(Policy::NEEDS_LEVEL_8.to_owned()));
    }
    if policy.as_ref().is_some_and(Policy::needs_level_7) && !queries::has_feature(view, Feature::History)? {
        return Ok(Some(
            "an action of the policy requires feature level 7; see `holdfast admin cluster upgrade`"
                .to_owned(),
        ));
    }
    let mut stored = Vec::new();
    if let Some((id, record)) = queries::bucket_by_name(view, &bucket.name)? {
        if record.lock.is_some() && bucket.versioning == Some(Versioning::Suspended) {
            return Ok(Some(
                "it has Object Lock, so its versioning must be `enabled`".to_owned(),
            ));
        }
        stored = queries::bucket_documents(view, id)?;
    }
    Ok(users.and_then(|users| check_policy(bucket, stored, users).err()))
}

/// An unchanged policy passes, so that it never delays the removal of a user or another change of the settings.
fn check_policy(bucket: &DeclaredBucket, stored: Vec<BucketDocument>, users: &Grants) -> Result<(), String> {
    let name = bucket.name.as_str();
    let declared = bucket
        .documents
        .iter()
        .find(|document| document.kind == BucketDocumentKind::Policy);
    let Some(document) = declared.filter(|document| !stored.contains(document)) else {
        return Ok(());
    };
    let policy = Policy::parse(&document.text, name).map_err(|error| error.message)?;
    let block = BucketDocuments::parse(name, stored).unwrap_or_default().block;
    if policy.is_public() && block.block_public_policy {
        return Err("the policy is public; delete the bucket's public access block first".to_owned());
    }
    policy
        .review(|user| users.has_user(user))
        .map_err(|error| error.message)
}
