//! A gateway that allows everything and keeps only the last object or bucket document.

use std::sync::{Arc, Mutex};

use api_s3::documents::{acl_document, lock_document};
use api_s3::port::*;
use api_s3::s3::{RequestObserver, RequestRecord};
use bytes::Bytes;

#[derive(Clone, Default)]
pub(crate) struct Gateway {
    pub(crate) stored: Arc<Mutex<Option<Vec<u8>>>>,
}

pub(crate) fn credential() -> Arc<Credential> {
    Arc::new(Credential {
        access_key: "key".into(),
        user: "user".into(),
        secret: SecretKey::new(crate::SECRET.to_owned()),
    })
}

macro_rules! not_implemented {
    ($($name:ident($($argument:ty),*) -> $output:ty;)*) => {$(
        async fn $name(&self, (): (), $(_: $argument),*) -> Result<$output, Error> {
            Err(Error::NotImplemented)
        }
    )*};
}

impl RequestObserver for Gateway {
    fn finished(&self, _: &RequestRecord) {}
}

impl ObjectGateway for Gateway {
    type Barrier = ();
    type View = ();
    type Handle = ();
    type ReadBody = futures_util::stream::Empty<Result<Bytes, Error>>;

    fn begin(&self, _: &RequestInfo) {}

    fn candidate(&self, _: &str) -> Option<Arc<Credential>> {
        None
    }

    async fn identify(&self, (): (), _: &str) -> Result<((), Option<Arc<Credential>>), Error> {
        Ok(((), Some(credential())))
    }

    async fn identify_anonymous(&self, (): ()) -> Result<(), Error> {
        Ok(())
    }

    async fn bucket_settings(&self, (): (), _: Caller, _: Resource) -> Result<BucketSettings, Error> {
        Ok(BucketSettings {
            owner: Owner {
                id: "user".into(),
                display_name: "user".into(),
            },
            versioning: None,
            lock: None,
            documents: Arc::default(),
        })
    }

    async fn configure_bucket(
        &self,
        (): (),
        _: Caller,
        _: Resource,
        change: BucketChange,
    ) -> Result<(), Error> {
        let text = (change.document.map(|document| document.text))
            .or(change.grants.map(|grants| acl_document("user", &grants)))
            .or(change.lock.map(lock_document));
        *self.stored.lock().expect("a lock") = text.map(String::into_bytes);
        Ok(())
    }

    async fn put_object<B: VerifiedBody>(
        &self,
        (): (),
        _: Caller,
        _: PutObject,
        body: B,
    ) -> Result<StoredObject, Error> {
        let (payload, digests) = crate::read(body).await?;
        *self.stored.lock().expect("a lock") = Some(payload);
        Ok(StoredObject {
            etag: ETag::from_md5(digests.md5),
            version: None,
            checksum: None,
            encryption: Encryption::None,
        })
    }

    async fn upload_part<B: VerifiedBody>(
        &self,
        (): (),
        _: Caller,
        _: UploadPart,
        _: B,
    ) -> Result<StoredPart, Error> {
        Err(Error::NotImplemented)
    }

    not_implemented! {
        abort_upload(Caller, UploadRef) -> ();
        bucket_location(Caller, BucketName) -> BucketInfo;
        complete_upload(Caller, CompleteUpload) -> CompletedObject;
        create_bucket(Caller, CreateBucket) -> ();
        create_upload(Caller, CreateUpload) -> CreatedUpload;
        delete_bucket(Caller, BucketName) -> ();
        delete_object(Caller, DeleteObject) -> DeletedObject;
        delete_objects(Caller, BucketName, Vec<DeleteObject>) -> Vec<Result<DeletedObject, Error>>;
        find_object(Caller, FindObject) -> Found<()>;
        head_bucket(Caller, BucketName) -> BucketInfo;
        list_buckets(Caller, ListBuckets) -> BucketList;
        list_objects(Caller, ListObjects) -> ListPage;
        list_parts(Caller, ListParts) -> PartPage;
        list_uploads(Caller, ListUploads) -> UploadPage;
        read_object(ByteRange) -> Self::ReadBody;
    }
}
