//! Schema of a bucket's CORS and lifecycle rules.

use raft_types::records::StorageClass;

use super::classes::CLASS;
use super::{ANY_SIZE, Form, key};
use crate::schema::field::List;

const DAYS: Form = Form::Count(1, 36_500);

section! {
    struct CorsKeys {
        /// Origins such as `https://app.example.com`, each with at most one `*`.
        allowed_origins: Vec<String> = key(Form::Texts).required();
        /// Any of `GET`, `PUT`, `POST`, `DELETE` and `HEAD`.
        allowed_methods: Vec<String> = key(Form::Texts).required();
        /// Headers that a request may have, each with at most one `*`.
        allowed_headers: Option<Vec<String>> = key(Form::Texts);
        /// Response headers that scripts may read.
        expose_headers: Option<Vec<String>> = key(Form::Texts);
        /// Seconds for which a browser may cache the response to a preflight request.
        max_age: Option<u32> = key(Form::Count(0, u32::MAX as u64)).aliases(&["max_age_seconds"]);
    }
}

section! {
    struct ExpiryKeys {
        /// The rule's name; unique in the bucket, and at most 255 characters.
        id: Option<String> = key(Form::Text);
        /// Selects the keys that start with this. A rule without a prefix, tags or sizes selects the whole bucket.
        prefix: Option<String> = key(Form::Text).filter();
        /// Selects the objects that have all these tags, each written as `KEY=VALUE`.
        tags: Option<Vec<String>> = key(Form::Texts).filter();
        /// Selects the objects above this size.
        larger_than: Option<u64> = key(ANY_SIZE).filter();
        /// Selects the objects below this size.
        smaller_than: Option<u64> = key(ANY_SIZE).filter();
        /// Age at which an object is deleted or, with versioning, gets a delete marker.
        expiration_days: Option<u32> = key(DAYS);
        /// Removes delete markers that hide no version. `expiration_days` does so too, so set only one of them.
        expire_delete_markers: Option<bool> = key(Form::Flag);
        /// Days after which a noncurrent version is deleted.
        noncurrent_days: Option<u32> = key(DAYS);
        /// The number of newest noncurrent versions that `noncurrent_days` keeps.
        keep_noncurrent: Option<u32> = key(Form::Count(1, 100)).filter();
        /// Age at which an incomplete multipart upload is aborted.
        abort_upload_days: Option<u32> = key(DAYS);
        /// Moves to colder storage classes. Without a size filter, objects below 128 KiB stay.
        transitions: List<TransitionKeys> = key(Form::Sections(TransitionKeys::KEYS));
    }
}

section! {
    struct TransitionKeys {
        /// A class from `storage_classes`, other than `STANDARD`.
        storage_class: Option<StorageClass> = key(CLASS).required();
        /// Age at which a current version moves.
        days: Option<u32> = key(Form::Count(0, 36_500));
        /// Days after which a noncurrent version moves.
        noncurrent_days: Option<u32> = key(Form::Count(0, 36_500));
    }
}
