//! Schema of `storage_classes` and `compression`.

use raft_types::records::StorageClass;

use super::{ANY_SIZE, Form, key};
use crate::schema::field::FieldType;

pub(super) const CLASS: Form = Form::Choice(StorageClass::WORDS);

section! {
    struct ClassKeys {
        /// The name that clients and lifecycle rules use. Defining `STANDARD` also moves existing objects.
        name: Option<StorageClass> = key(CLASS).required();
        /// Names of the only backends that the class uses, within those of the bucket. Defaults to all.
        backends: Option<Vec<String>> = key(Form::Texts);
        /// Number of replicas. Defaults to that of the bucket.
        replication_factor: Option<u32> = key(Form::Count(1, 16));
        /// Erasure coding instead of replicas, as data and parity shards such as `3+2`: at least `2+1`, and at most 12
        /// shards. Each shard needs its own backend.
        erasure: Option<String> = key(Form::Text);
        /// Smaller objects and parts stay replicated, and survive as many failures. Defaults to 4 MiB.
        erasure_min_size: Option<u64> = key(Form::Size(4 << 10, 1 << 30));
        /// The provider's storage class, such as `STANDARD_IA`, for all new replicas on this class's S3 backends.
        provider_class: Option<String> = key(Form::Text);
    }
}

/// The levels have the names that s3-orchestrator gives them.
#[derive(Clone, Copy)]
pub(crate) enum CompressionLevel {
    Fastest,
    Default,
    Better,
    Best,
}

section! {
    struct CompressionKeys {
        /// Compress new objects in every bucket that has no `compression` key of its own.
        enabled: bool = key(Form::Flag).default("false").live();
        /// The zstd level: 1, 3, 7 or 11.
        level: CompressionLevel = key(Form::Choice(CompressionLevel::WORDS)).default("default").live();
        /// Smaller objects and parts are stored as they are.
        min_size: u64 = key(Form::Size(0, 16 << 20)).default("4KiB").live();
        /// The frame size of s3-orchestrator.
        chunk_size = key(ANY_SIZE).no_effect("a frame holds 256 KiB");
        /// The ratio that s3-orchestrator requires.
        min_ratio = key(Form::Ratio).no_effect("data is stored compressed if that saves 10 %");
    }
}
