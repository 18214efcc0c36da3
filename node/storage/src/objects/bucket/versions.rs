//! Bucket versioning: its state, and the listing of versions.

use api_s3::port::{
    BucketName, Caller, Error, ListVersions, ListedVersion, VersionContent, VersionPage, Versioning,
};
use raft_machine::public_ids;
use raft_machine::queries::{self, ListStart, VersionListEntry, VersionStart, VersionsQuery};
use raft_types::commands::SetVersioning;
use raft_types::records::{self, VersionEntry, VersionName};
use raft_types::{Command, ObjectKey};

use super::configuration::unless_declared;
use crate::metadata::RequestView;
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::UsableBucket;
use crate::objects::reads::list::{bytes_of, list_entry, text};
use crate::objects::translate;
use api_s3::documents::Permission;

impl Gateway {
    pub(crate) async fn do_set_versioning(
        &self,
        view: RequestView,
        caller: Caller,
        bucket: BucketName,
        versioning: Versioning,
    ) -> Result<(), Error> {
        let UsableBucket { id, record } = self
            .authorized(&view, &caller, &bucket, Permission::PutBucketVersioning, "")
            .await?
            .bucket;
        let versioning = match versioning {
            Versioning::Enabled => records::Versioning::Enabled,
            Versioning::Suspended => records::Versioning::Suspended,
        };
        let command = Command::SetVersioning(SetVersioning {
            bucket: id,
            versioning,
        });
        let command = unless_declared(&view, command).await?;
        drop(view);
        self.execute(command).await?;
        self.audit_admin_change(&caller, &record, Permission::PutBucketVersioning);
        Ok(())
    }

    pub(crate) fn do_list_versions(
        &self,
        view: &RequestView,
        caller: &Caller,
        request: &ListVersions,
    ) -> Result<VersionPage, Error> {
        let keys = &request.keys;
        let UsableBucket { id, record } = self.authorize(
            view.tables(),
            caller,
            &keys.bucket,
            Permission::ListBucketVersions,
            &keys.prefix,
        )?;
        let prefix = bytes_of(&keys.prefix);
        let delimiter = bytes_of(keys.delimiter.as_deref().unwrap_or_default());
        let marker = bytes_of(keys.after.as_ref().map_or("", |after| &after.0));
        let version = request
            .after_version
            .as_ref()
            .map(translate::version_name)
            .transpose()?;
        let start = match ListStart::from_marker(marker, &prefix, &delimiter) {
            ListStart::Beginning => VersionStart::Beginning,
            ListStart::AfterPrefix(prefix) => VersionStart::AfterPrefix(prefix),
            ListStart::AfterKey(key) => match (ObjectKey::new(key.clone()), version) {
                (Ok(key), Some(version)) => {
                    let version =
                        public_ids::resolve(view.tables(), id, &key, version).map_err(state_fault)?;
                    VersionStart::AfterVersion(key, version)
                }
                _ => VersionStart::AfterKey(key),
            },
        };
        let query = VersionsQuery {
            bucket: id,
            prefix,
            delimiter,
            start,
            limit: keys.limit as usize,
        };
        let found = queries::list_versions(view.tables(), &query).map_err(state_fault)?;
        let shown = |name| public_ids::shown(view.tables(), id, name).map_err(state_fault);
        let mut page = VersionPage {
            owner: translate::owner(&record.owner),
            versions: Vec::new(),
            common_prefixes: Vec::new(),
            next: match found.next {
                None | Some(VersionStart::Beginning) => None,
                Some(VersionStart::AfterKey(name) | VersionStart::AfterPrefix(name)) => {
                    Some((text(&name)?, None))
                }
                Some(VersionStart::AfterVersion(key, version)) => Some((
                    key.as_str().to_owned(),
                    Some(translate::port_version(shown(version)?)),
                )),
            },
        };
        for entry in found.entries {
            match entry {
                VersionListEntry::Prefix(prefix) => page.common_prefixes.push(text(&prefix)?),
                VersionListEntry::Version {
                    key,
                    entry,
                    is_latest,
                } => page.versions.push(ListedVersion {
                    version: translate::port_version(shown(VersionName::of(
                        entry.version(),
                        entry.is_null(),
                    ))?),
                    is_latest,
                    storage_class: if let VersionEntry::Object(object) = &entry {
                        object.storage_class.clone()
                    } else {
                        None
                    },
                    content: match entry {
                        VersionEntry::Object(object) => VersionContent::Object(list_entry(&key, &object)?),
                        VersionEntry::DeleteMarker(marker) => VersionContent::DeleteMarker(
                            translate::port_object_key(&key).ok_or(Error::Internal)?,
                            translate::millis(marker.modified),
                        ),
                    },
                }),
            }
        }
        Ok(page)
    }
}
