//! Bucket configuration that the settings declare.

use raft_types::commands::{BucketTarget, DeclaredBucket, ProposeDeclarations, SetVersioning};
use raft_types::keys::Table;
use raft_types::records::{BucketDocument, Declaration};
use raft_types::{BucketId, Command, Feature, Outcome, Rejection, limits};

use super::{Model, No, malformed};

impl Model {
    pub(super) fn propose_declarations(&mut self, command: &ProposeDeclarations) -> Result<Outcome, No> {
        let level = self.identity.as_ref().map(|identity| identity.feature_level);
        if level < Some(Feature::Declarations.since()) {
            return malformed("the feature level is too low");
        }
        if command.buckets.len() > limits::DECLARED_BUCKETS {
            return malformed("too many buckets");
        }
        if command.roles.len() > limits::ROLES {
            return malformed("too many roles");
        }
        self.propose_settings(&command.settings, &command.buckets, &command.roles)
    }

    /// Documents that are no longer declared are deleted. Versioning that is no longer declared stays.
    pub(super) fn declare(&mut self, buckets: &[DeclaredBucket]) -> Result<Vec<Declaration>, No> {
        let mut wanted = self.documents.clone();
        for ((bucket, kind), text) in &mut wanted {
            if self.declaration(*bucket).kinds.contains(kind) {
                text.clear();
            }
        }
        let mut declarations = Vec::new();
        for declared in buckets {
            let (bucket, _) = self
                .bucket_by_name(&declared.name)
                .ok_or(Rejection::NoSuchBucket)?;
            if let Some(versioning) = declared.versioning {
                self.set_versioning(&SetVersioning { bucket, versioning })?;
            }
            let mut declaration = Declaration::empty(bucket);
            declaration.versioning = declared.versioning;
            for document in &declared.documents {
                declaration.kinds.push(document.kind);
                wanted.insert((bucket, document.kind), document.text.clone());
            }
            declarations.push(declaration);
        }
        wanted.retain(|key, text| self.documents.get(key) != Some(&*text));
        for ((bucket, kind), text) in wanted {
            self.put_documents(bucket, &[BucketDocument { kind, text }])?;
            self.touch(Table::Buckets);
        }
        Ok(declarations)
    }

    pub(super) fn declaration(&self, bucket: BucketId) -> Declaration {
        let mut all = self.settings.iter().flat_map(|settings| &settings.declarations);
        let found = all.find(|declaration| declaration.bucket == bucket);
        found.cloned().unwrap_or_else(|| Declaration::empty(bucket))
    }

    /// Only the settings change what they declare. Other commands may repeat it.
    pub(super) fn overrides_declaration(&self, command: &Command) -> bool {
        let mut all = self.settings.iter().flat_map(|settings| &settings.declarations);
        all.any(|declared| match command {
            Command::DeleteBucket(delete) if delete.bucket == declared.bucket => {
                declared.versioning.is_some() || !declared.kinds.is_empty()
            }
            Command::SetVersioning(set) if set.bucket == declared.bucket => declared
                .versioning
                .is_some_and(|versioning| versioning != set.versioning),
            Command::ConfigureBucket(configure)
                if configure.bucket == BucketTarget::Existing(declared.bucket) =>
            {
                configure.documents.iter().any(|new| {
                    let stored = self.documents.get(&(declared.bucket, new.kind));
                    declared.kinds.contains(&new.kind) && stored != Some(&new.text)
                })
            }
            _ => false,
        })
    }
}
