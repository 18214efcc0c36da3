//! Changes the attributes of an object version.

use api_s3::documents::Permission;
use api_s3::port::{Error, ObjectGateway, Operation, Resource};
use http::Method;
use node_admin::base::service::Seen;
use raft_types::commands::ObjectChange;

use super::{ObjectRef, Store};

impl Store {
    pub(crate) async fn change_object(
        &self,
        object: ObjectRef,
        change: ObjectChange,
        seen: Seen,
        bypasses_governance: bool,
    ) -> Result<(), Error> {
        let (operation, permission) = match &change {
            ObjectChange::Tags(_) => (Operation::PutObjectTagging, Permission::PutObjectTagging),
            ObjectChange::Acl(_) => (Operation::PutObjectAcl, Permission::PutObjectAcl),
            ObjectChange::LegalHold(_) => (Operation::PutObjectLegalHold, Permission::PutObjectLegalHold),
            ObjectChange::Retention(_) | ObjectChange::NoRetention => {
                (Operation::PutObjectRetention, Permission::PutObjectRetention)
            }
        };
        let mut call = self.observe(operation, Method::PUT, &object.bucket, Some(&object.key));
        let view = self.view_for(&mut call).await?;
        let mut context = self.caller.context().clone();
        context.bypasses_governance = bypasses_governance;
        context.seen = seen.0;
        let caller = self.caller.clone().with_context(context);
        let resource = Resource {
            permission: permission.of_version(object.version.is_some()),
            bucket: object.bucket,
            key: Some(object.key),
            version: object.version,
        };
        let changed = Box::pin(self.gateway().change_object(view, caller, resource, change)).await;
        call.finish(changed.map(drop))
    }
}
