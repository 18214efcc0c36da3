//! Schema of `buckets` and `users`: credentials and permissions.

use super::{ANY_COUNT, Form, Key};

pub(super) const BUCKET: &[Key] = &[
    Key::new(
        "name",
        Form::Text,
        "Bucket name; must follow the S3 naming rules.",
    )
    .required(),
    Key::new(
        "credentials",
        Form::Sections(CREDENTIAL),
        "Credentials with full access to the objects in this bucket and to nothing else.",
    ),
    Key::new(
        "max_multipart_uploads",
        ANY_COUNT,
        "Maximum number of multipart uploads in progress; 0 means no limit.",
    )
    .not_built(&["0"], "the number of multipart uploads cannot be limited yet"),
];

const CREDENTIAL: &[Key] = &[
    Key::new(
        "access_key_id",
        Form::Text,
        "Access key ID; must be unique in the file.",
    )
    .aliases(&["access_key"])
    .required(),
    Key::new("secret_access_key", Form::Secret, "Secret access key.")
        .aliases(&["secret_key"])
        .required(),
    Key::new("token", Form::Secret, "A token for the X-Proxy-Token header.")
        .not_built(&[], "requests are authenticated by signatures only"),
];

pub(super) const USER: &[Key] = &[
    Key::new(
        "name",
        Form::Text,
        "User name, used in logs and as the owner of buckets. Defaults to the access key ID.",
    ),
    Key::new(
        "access_key_id",
        Form::Text,
        "Access key ID; must be unique in the file.",
    )
    .aliases(&["access_key"])
    .required(),
    Key::new("secret_access_key", Form::Secret, "Secret access key.")
        .aliases(&["secret_key"])
        .required(),
    Key::new(
        "allowed_buckets",
        Form::Texts,
        "Buckets the user can access, regardless of their owner. Case-insensitive; `*` means all buckets.",
    ),
    Key::new(
        "create_buckets",
        Form::Flag,
        "Whether the user can create buckets. A user owns the buckets it creates and can delete only those. Defaults to true if `allowed_buckets` has `*`, otherwise false.",
    ),
];
