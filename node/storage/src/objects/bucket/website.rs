//! What the visitors of a website may see.

use std::sync::Arc;

use api_s3::documents::Permission;
use api_s3::documents::website::Website;
use api_s3::port::{BucketName, Caller, Error, FindObject, Found};
use raft_machine::{ReadTables, queries};
use raft_types::Feature;

use super::configuration::{blocked, has_admin_block, not_finalized};
use crate::metadata::RequestView;
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;
use crate::objects::reads::read::ObjectHandle;
use crate::objects::translate;

pub(crate) fn require_websites(tables: &impl ReadTables) -> Result<(), Error> {
    let is_enabled = queries::has_feature(tables, Feature::Websites).map_err(state_fault)?;
    is_enabled.then_some(()).ok_or_else(not_finalized)
}

impl Gateway {
    pub(crate) fn website_at(
        &self,
        tables: &impl ReadTables,
        host: &str,
        subdomain: Option<&BucketName>,
    ) -> Result<Option<(BucketName, Arc<Website>)>, Error> {
        let assigned = queries::website_host(tables, host.to_owned()).map_err(state_fault)?;
        let found = match (assigned, subdomain.and_then(translate::bucket_name)) {
            (Some(id), _) => queries::bucket(tables, id).map(|record| Some((id, record?))),
            (None, Some(name)) => queries::bucket_by_name(tables, &name),
            (None, None) => Ok(None),
        };
        let Some((id, record)) = found.map_err(state_fault)? else {
            return Ok(None);
        };
        // A deleted bucket has no document, so its host never leads to a new bucket of its name.
        let Some(website) = self.rules.get::<Website>(tables, id)? else {
            return Ok(None);
        };
        // Redirects read no object, but a fence and the operator's blocks must stop them too.
        crate::objects::sites::standby::check_not_fenced(
            &*self.policy(),
            tables,
            &Caller::anonymous(),
            None,
        )?;
        let documents = self.documents.get(tables, id, &record)?;
        let is_blocked = has_admin_block(&documents) && documents.block.restrict_public_buckets;
        if is_blocked || self.policy().blocks_public_access() {
            return Err(blocked());
        }
        Ok(translate::port_bucket_name(&record.name).map(|name| (name, website)))
    }

    pub(crate) async fn do_find_page(
        &self,
        view: &RequestView,
        caller: Caller,
        request: FindObject,
    ) -> Result<Found<ObjectHandle>, Error> {
        let found = self.do_find_object(view.clone(), caller.clone(), request.clone(), None);
        match found.await {
            Err(Error::AccessDenied) => {}
            other => return other,
        }
        // A site needs 404 without a public listing. An object that is denied by its tags looks missing too.
        let key = request.key.as_str();
        self.authorized(view, &caller, &request.bucket, Permission::GetObject, key)
            .await?;
        Err(Error::NoSuchKey { marker: None })
    }
}
