//! The calls behind a bucket's notification rules.

use api_s3::documents::Permission;
use api_s3::port::{BucketName, Error, ObjectGateway, Operation, Resource};
use http::Method;
use node_storage::objects::DeliveryStatus;
use raft_machine::queries;
use raft_types::records::DocumentKind;

use super::Store;

const KIND: DocumentKind = DocumentKind::Notification;

/// A bucket's rules and targets at one moment.
pub(crate) struct Notifications {
    /// Empty without rules.
    pub(crate) text: String,
    /// The names of the targets that the bucket may use.
    pub(crate) granted: Vec<String>,
    pub(crate) deliveries: Vec<DeliveryStatus>,
}

impl Store {
    pub(crate) async fn notifications(&self, bucket: &BucketName) -> Result<Notifications, Error> {
        let view = self.view().await?;
        let tables = view.tables().clone();
        let resource = Resource::bucket(bucket.clone(), Permission::GetBucketNotification);
        let gateway = self.gateway().clone();
        let text = Box::pin(gateway.bucket_rules(view, self.caller.clone(), resource, KIND)).await?;
        let name = raft_types::BucketName::new(bucket.as_str()).map_err(|_| Error::NoSuchBucket)?;
        let reading = raft_time::spawn_blocking(move || -> Result<Notifications, Error> {
            let found = queries::bucket_by_name(&tables, &name).map_err(|_| Error::Internal)?;
            let (id, record) = found.ok_or(Error::NoSuchBucket)?;
            let targets = gateway.targets.event_targets(&record);
            Ok(Notifications {
                text: text.unwrap_or_default(),
                granted: targets.into_iter().map(|(name, _)| name).collect(),
                deliveries: gateway.deliveries(&tables, id)?,
            })
        });
        reading.await.map_err(|_| Error::Internal)?
    }

    /// Fails unless the rules are still `old`.
    pub(crate) async fn set_notifications(
        &self,
        bucket: &BucketName,
        old: &str,
        text: String,
    ) -> Result<(), Error> {
        let operation = Operation::PutBucketNotificationConfiguration;
        let mut call = self.observe(operation, Method::PUT, bucket, None);
        let view = self.view_for(&mut call).await?;
        let mut context = self.caller.context().clone();
        context.seen = Some(queries::revision_of(old));
        let caller = self.caller.clone().with_context(context);
        let resource = Resource::bucket(bucket.clone(), Permission::PutBucketNotification);
        let gateway = self.gateway();
        call.finish(Box::pin(gateway.put_bucket_rules(view, caller, resource, KIND, text)).await)
    }
}
