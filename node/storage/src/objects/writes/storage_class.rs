//! Chooses the storage class of a new version. Settings define classes only at a feature level that has them.

use api_s3::documents::Lifecycle;
use api_s3::port::{Caller, Error};
use api_s3::s3::ErrorCode;
use raft_types::BucketName;
use raft_types::records::StorageClass;

use crate::objects::gateway::Gateway;

pub(crate) struct ChosenClass {
    /// Decides where the bytes are stored.
    pub(crate) placement: StorageClass,
    /// The class that clients see.
    pub(crate) label: Option<String>,
}

impl Gateway {
    /// The request's class, or else the bucket's default. A class that is not defined is only a label.
    pub(crate) fn choose_class(&self, caller: &Caller, bucket: &BucketName) -> Result<ChosenClass, Error> {
        let policy = self.parts.backends.policy();
        let context = caller.context();
        let placement = match context.storage_class.as_deref().and_then(StorageClass::from_name) {
            Some(class) if policy.classes.defined.contains_key(&class) => {
                policy
                    .class_placement(Some(bucket), class)
                    .ok_or_else(|| unusable(class))?
                    .class
            }
            None if context.states_storage_class() => StorageClass::Standard,
            _ => policy.classes.default_of(bucket),
        };
        let label = context.storage_class.clone().or_else(|| placement.label());
        Ok(ChosenClass { placement, label })
    }

    /// Refuses transitions that would move nothing.
    pub(crate) fn check_transitions(&self, bucket: &str, lifecycle: &Lifecycle) -> Result<(), Error> {
        let bucket = BucketName::new(bucket).map_err(|_| Error::Internal)?;
        let usable = self.parts.backends.policy().usable_classes(&bucket);
        let missing = lifecycle.target_classes().find(|class| !usable.contains(class));
        missing.map_or(Ok(()), |class| Err(unusable(class)))
    }
}

fn unusable(class: StorageClass) -> Error {
    Error::refused(
        ErrorCode::InvalidStorageClass,
        format!(
            "The storage class {class} has no backends for this bucket. An operator can set them under \
             `storage_classes`."
        ),
    )
}
