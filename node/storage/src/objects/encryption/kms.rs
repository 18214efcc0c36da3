//! SSE-KMS: chooses the named key of a write, and decides who may use a key.
//!
//! The choice is stored in reserved metadata, from which `write_body` takes it. A read goes by the object's blobs.

use api_s3::documents::BucketDocuments;
use api_s3::port::{Caller, Error, KmsEncryption, ObjectMetadata};
use api_s3::s3::ErrorCode;
use raft_machine::{Fault, ReadTables, named_keys, queries};
use raft_types::BucketId;
use raft_types::named_key::{KeyName, NamedKeyRecord, NamedKeyState};
use raft_types::records::{BlobRecord, BucketDocument, BucketDocumentKind, MetadataPair, ObjectRecord};
use raft_types::reserved::{self, KMS_KEY};

use crate::keys::named::{self, NamedKeyError};
use crate::metadata::RequestView;
use crate::objects::bucket::configuration::not_finalized;
use crate::objects::errors::{keys_failed, state_fault, unavailable};
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::is_site_upload;
use crate::objects::permissions::authorize::Guarded;
use crate::objects::translate;
use crate::objects::writes::put::WriteTarget;

/// The named key of a version. `first` is its first blob, if that was looked up already.
pub(crate) fn key_of(
    tables: &impl ReadTables,
    object: &ObjectRecord,
    first: Option<&BlobRecord>,
) -> Result<Option<KeyName>, Fault> {
    match first.and_then(|blob| blob.content.as_ref()) {
        Some(content) => named_keys::of_blob(tables, content),
        None => named_keys::of_object(tables, object),
    }
}

/// The state of a version's named key, if it has one.
pub fn key_state(tables: &impl ReadTables, object: &ObjectRecord) -> Result<Option<NamedKeyState>, Fault> {
    let Some(name) = named_keys::of_object(tables, object)? else {
        return Ok(None);
    };
    Ok(named_keys::get(tables, &name)?.map(|key| key.state))
}

/// The name of a bucket's default key, if it has one.
pub fn default_key_name(tables: &impl ReadTables, bucket: BucketId) -> Result<Option<String>, Fault> {
    let mut documents = queries::bucket_documents(tables, bucket)?;
    documents.retain(|document| document.kind == BucketDocumentKind::Encryption);
    let documents = BucketDocuments::parse("", documents).unwrap_or_default();
    Ok(documents.default_kms().map(|kms| kms.key_name().to_owned()))
}

/// Refuses a rule that replaces or removes the default key, which would expose the owner's next uploads.
pub(crate) fn keep_default_key(old: &BucketDocuments, rule: &BucketDocument) -> Result<(), Error> {
    let new = BucketDocuments::parse("", vec![rule.clone()])?.default_kms();
    if let Some(old) = old.default_kms()
        && new.is_none_or(|new| new.key_name() != old.key_name())
    {
        let message = "Ask the bucket's owner to change its default key, or to allow you s3:PutEncryptionConfiguration.";
        return Err(Error::refused(ErrorCode::AccessDenied, message));
    }
    Ok(())
}

/// A lock would promise to keep bytes that cannot be read any more.
pub(crate) fn check_lockable(tables: &impl ReadTables, object: &ObjectRecord) -> Result<(), Error> {
    if key_state(tables, object).map_err(state_fault)? == Some(NamedKeyState::Destroyed) {
        let message = "The version cannot be locked, because its KMS key is destroyed.";
        return Err(Error::refused(ErrorCode::InvalidRequest, message));
    }
    Ok(())
}

/// The parameters that a version or an upload was stored with.
pub(crate) fn stored(metadata: &[MetadataPair]) -> Option<KmsEncryption> {
    reserved::get(metadata, KMS_KEY)?;
    translate::port_metadata(None, metadata).kms()
}

fn refusal(bucket: BucketId, error: NamedKeyError) -> Error {
    let code = match error {
        NamedKeyError::Fault(fault) => return state_fault(fault),
        NamedKeyError::Keys(error) => return keys_failed(bucket, &error),
        NamedKeyError::LevelTooLow => return not_finalized(),
        // Tenants must not learn the names of each other's keys.
        NamedKeyError::NotFound(name) | NamedKeyError::NotGranted(name) => {
            let message = format!(
                "The KMS key {name} does not exist, or is granted neither to you nor to this bucket. Ask an operator for a grant."
            );
            return Error::refused(ErrorCode::AccessDenied, message);
        }
        NamedKeyError::InvalidName | NamedKeyError::Invalid(_) => ErrorCode::InvalidArgument,
        NamedKeyError::State(name, state) if state != NamedKeyState::Destroyed => {
            let message = format!(
                "The KMS key {name} is {}. Ask an operator to enable it.",
                state.name()
            );
            return Error::refused(ErrorCode::InvalidRequest, message);
        }
        NamedKeyError::State(..) => ErrorCode::InvalidRequest,
        NamedKeyError::Anonymous => ErrorCode::AccessDenied,
        NamedKeyError::NoMaster => ErrorCode::NotImplemented,
        _ => ErrorCode::ServiceUnavailable,
    };
    Error::refused(code, format!("SSE-KMS: {error}"))
}

fn check_enabled(tables: &impl ReadTables, name: &KeyName) -> Result<NamedKeyRecord, NamedKeyError> {
    match named_keys::get(tables, name).map_err(NamedKeyError::Fault)? {
        Some(key) if key.state == NamedKeyState::Enabled => Ok(key),
        Some(key) => Err(NamedKeyError::State(name.clone(), key.state)),
        None => Err(NamedKeyError::NotFound(name.clone())),
    }
}

impl Gateway {
    /// Checks the grant and the state. Jobs, which have no caller, operators and a paired site need no grant.
    fn authorize_key(
        &self,
        tables: &impl ReadTables,
        caller: Option<&Caller>,
        bucket: BucketId,
        name: &KeyName,
    ) -> Result<Option<NamedKeyRecord>, NamedKeyError> {
        if caller.is_some_and(Caller::is_anonymous) {
            return Err(NamedKeyError::Anonymous);
        }
        let user = caller.map(|caller| &**caller.user());
        let is_operator = |caller: &Caller| self.policy().is_operator(caller.access_key());
        match named::authorize(tables, name, user, bucket) {
            Err(NamedKeyError::NotGranted(_))
                if caller.is_none_or(is_operator) || caller.is_some_and(is_site_upload) =>
            {
                check_enabled(tables, name).map(Some)
            }
            decided => decided,
        }
    }

    /// Why content under this key cannot be read, if it cannot. Fails for an anonymous caller, which must not get
    /// the headers either.
    pub(crate) fn read_refusal(
        &self,
        tables: &impl ReadTables,
        caller: Option<&Caller>,
        bucket: BucketId,
        name: Option<&KeyName>,
    ) -> Result<Option<Error>, Error> {
        let Some(name) = name else { return Ok(None) };
        let authorized = self.authorize_key(tables, caller, bucket, name);
        let checked = authorized
            .and_then(|record| record.map_or(Ok(()), |record| self.parts.keys.check_share(name, &record)));
        match checked {
            Ok(()) => Ok(None),
            Err(NamedKeyError::Fault(fault)) => Err(state_fault(fault)),
            Err(error @ NamedKeyError::Anonymous) => Err(refusal(bucket, error)),
            Err(error) => Ok(Some(refusal(bucket, error))),
        }
    }

    /// Fails if the version has a named key that cannot be used.
    pub(crate) fn check_read_key(
        &self,
        tables: &impl ReadTables,
        caller: Option<&Caller>,
        bucket: BucketId,
        object: &ObjectRecord,
    ) -> Result<(), Error> {
        let name = named_keys::of_object(tables, object).map_err(state_fault)?;
        self.read_refusal(tables, caller, bucket, name.as_ref())?
            .map_or(Ok(()), Err)
    }

    fn check_write_key(
        &self,
        tables: &impl ReadTables,
        caller: Option<&Caller>,
        bucket: BucketId,
        kms: Option<&KmsEncryption>,
    ) -> Result<(), Error> {
        let Some(kms) = kms else { return Ok(()) };
        let checked = named::parse_key_id(kms.key_id.as_deref()).and_then(|name| {
            // The grant must be that of the name which policies see and which is stored.
            if name.as_str() != kms.key_name() {
                return Err(NamedKeyError::InvalidName);
            }
            self.authorize_key(tables, caller, bucket, &name).map(drop)
        });
        checked.map_err(|error| refusal(bucket, error))
    }

    /// The key of a new object: the request's, or the bucket's default if the request asks for no encryption.
    pub(crate) fn choose_key(
        &self,
        tables: &impl ReadTables,
        caller: &Caller,
        guarded: &Guarded,
    ) -> Result<Option<KmsEncryption>, Error> {
        let request = caller.context();
        let kms = if request.states_encryption() {
            request.kms.clone()
        } else {
            guarded.documents.default_kms()
        };
        self.check_write_key(tables, Some(caller), guarded.bucket.id, kms.as_ref())?;
        Ok(kms)
    }

    /// Checks and returns the key that an upload was created with.
    pub(crate) fn check_upload_key(
        &self,
        tables: &impl ReadTables,
        caller: &Caller,
        bucket: BucketId,
        metadata: &[MetadataPair],
    ) -> Result<Option<KmsEncryption>, Error> {
        let kms = stored(metadata);
        self.check_write_key(tables, Some(caller), bucket, kms.as_ref())?;
        Ok(kms)
    }

    /// Migrations use a bucket's default key without a grant, so setting it needs one.
    pub(crate) async fn check_default_key(
        &self,
        view: &RequestView,
        caller: &Caller,
        bucket: BucketId,
        rule: &BucketDocument,
    ) -> Result<(), Error> {
        let kms = BucketDocuments::parse("", vec![rule.clone()])?.default_kms();
        let context = (self.clone(), caller.clone(), kms);
        let checked = view.query(context, move |view, (gateway, caller, kms)| {
            gateway.check_write_key(view.tables(), Some(caller), bucket, kms.as_ref())
        });
        checked.await.map(drop)
    }

    /// The entries that put an object of a migration under the bucket's default key.
    pub(crate) fn default_key_metadata(&self, bucket: BucketId) -> Result<Vec<MetadataPair>, Error> {
        let view = self.parts.metadata.local();
        let record = queries::bucket(&view, bucket)
            .map_err(state_fault)?
            .ok_or_else(unavailable)?;
        let kms = self.documents.get(&view, bucket, &record)?.default_kms();
        self.check_write_key(&view, None, bucket, kms.as_ref())?;
        let mut metadata = ObjectMetadata::default();
        metadata.set_kms(kms.as_ref());
        Ok(translate::user_metadata(&metadata))
    }

    /// The named key that a body's metadata asks for, or else the bucket's own key.
    pub(crate) async fn body_encryption(
        &self,
        of: &WriteTarget<'_>,
    ) -> Result<node_crypto::Encryption, Error> {
        let keys = &self.parts.keys;
        let Some((_, name)) = of.user_metadata.iter().find(|(entry, _)| entry == KMS_KEY) else {
            let encryption = keys.encryption(of.bucket, of.record).await;
            return encryption.map_err(|error| keys_failed(of.bucket, &error));
        };
        let name = KeyName::new(name.as_str()).map_err(|_| Error::Internal)?;
        let encryption = Box::pin(keys.named_encryption(of.bucket, &name)).await;
        encryption.map_err(|error| refusal(of.bucket, error))
    }
}
