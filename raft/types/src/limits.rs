//! Limits that are part of the state format. They are the same on every node and in every release.

/// Rows that one command may write. A long apply stops all later commands on every node.
pub const ROWS_WRITTEN: usize = 1_000;

/// Rows of these that belong to the command's number: its outcome, its session, the clock, and outcomes
/// that are trimmed.
pub const ROWS_OF_NUMBER: usize = OUTCOMES_TRIMMED + 3;

/// Rows that one command may read by scanning: the parts of one upload.
pub const ROWS_SCANNED: usize = 10_000;

/// Numbers above the floor that a session may use: bounds its rows in `outcomes`.
pub const SEQ_WINDOW: u64 = 65_536;

/// Outcome rows under the floor that one command removes.
pub const OUTCOMES_TRIMMED: usize = 64;

/// Keys of one DeleteObjects: with at most 9 rows per key it stays under the bound of rows.
pub const DELETE_KEYS: usize = 100;

/// Versions in one `SetClass`. Each may rewrite its own row and those of [`INLINE_BLOBS`] blobs.
pub const CLASS_TARGETS: usize = 12;

/// Replicas of a blob that are moved to `garbage` in the command by which it dies; a blob with more goes to
/// `release`.
pub const INLINE_REPLICAS: usize = 3;

/// Replicas of one blob, dying ones included.
pub const REPLICAS: usize = 32;

/// Data and parity shards of one coding. Two such sets and some whole replicas fit into [`REPLICAS`].
pub const SHARDS: usize = 12;

/// Client bytes in one compressed frame. The last frame of a blob may hold fewer.
pub const COMPRESSED_FRAME: u64 = 256 * 1024;

/// Compressed frames of one blob.
pub const COMPRESSED_FRAMES: usize = 64;

/// Blobs of a part that are released together with it; a part of more leaves a release of its own.
pub const INLINE_PIECES: usize = 8;

/// Blobs of one body. With 1 GiB per blob this is far above what S3 allows in one request.
pub const INLINE_BLOBS: usize = 64;

/// Attempts that one command may name, verified, given up or running.
pub const ATTEMPTS: usize = 256;

/// Garbage rows that one ConfirmDeleted may name: each may change a blob row too.
pub const CONFIRM_ROWS: usize = 250;

/// Blobs that one AbandonReplicas may name: each changes its own row and up to three of `work`.
pub const ABANDONED_BLOBS: usize = 200;

/// Bytes of a job's name, reason for a pause, or cursor: its row is read at every turn.
pub const JOB_FIELD: usize = 1024;

/// Length of the record of an object in bytes: HEAD and LIST read it whole.
pub const OBJECT_RECORD: usize = 16 * 1024;

/// Plaintext that one blob may hold, in bytes.
pub const BLOB_SIZE: u64 = 1 << 30;

/// Parts of one upload.
pub const PARTS: usize = 10_000;

/// Length in bytes that every part but the last has at least.
pub const MIN_PART_SIZE: u64 = 5 * 1024 * 1024;

/// Listed parts from one recorded offset of a manifest to the next.
pub const PARTS_PER_OFFSET: usize = 64;

/// How long the result of a completed upload is kept for repetitions where its command does not say, in
/// milliseconds: 24 hours.
pub const COMPLETION_KEPT_MILLIS: u64 = 24 * 60 * 60 * 1000;

/// Incident rows that may stand; further ones are only counted.
pub const INCIDENTS: u32 = 1_000;

/// Findings of a rebuild that one command forgets: well within the bound of rows.
pub const FINDINGS_FORGOTTEN: usize = 500;

/// Maximum nodes in a cluster, including learners: a new incarnation removes all previous nodes in one command.
pub const NODES: usize = 200;

/// What is left of a quota is cut into so many portions for each node, and a reservation gets one of them to spare
/// at most: portions shrink near the limit, and most of what is left can be had without a recall.
pub const PORTIONS_PER_NODE: u64 = 4;

/// Tokens to join with that may stand, expired ones included until the next is issued.
pub const TOKENS: usize = 100;

/// Backups that may be known as begun and not made: those under way, and those that came to nothing. One more
/// puts the oldest out of mind.
pub const BACKUPS_BEGUN: usize = 16;

/// Settings, in bytes: they travel in one command.
pub const SETTINGS_SIZE: usize = 512 * 1024;

/// Buckets with a declared configuration. One command writes two rows for each, in the old and the new settings.
pub const DECLARED_BUCKETS: usize = 200;

/// Single sign-on roles in the settings.
pub const ROLES: usize = 256;

/// All declared documents, in bytes: they travel in one command with the settings.
pub const DECLARED_SIZE: usize = 384 * 1024;

/// Buckets and users in one `AddUsage`.
pub const USAGE_ENTRIES: usize = 200;

/// Months of usage that are kept before the current one.
pub const USAGE_MONTHS: u32 = 24;

/// Bucket keys or data keys rewrapped by one command.
pub const REWRAPPED_KEYS: usize = 500;

/// Master key versions that are remembered.
pub const MASTER_KEYS: usize = 100;

/// Transfers of one bucket.
pub const TRANSFERS: u32 = 32;

/// Keys in one command of a transfer.
pub const TRANSFER_KEYS: usize = 100;

/// Skipped objects that are listed per run; more are only counted.
pub const SKIPPED_LISTED: u64 = 10_000;

/// Length of the record of a user with its access keys, in bytes.
pub const USER_RECORD: usize = 32 * 1024;

/// Length of one document of a bucket, in bytes.
pub const BUCKET_DOCUMENT: usize = 256 * 1024;

/// Below level 11, the size of the event queue in bytes beyond which an append drops the oldest events.
pub const EVENT_QUEUE: u64 = 64 << 20;

/// Endpoints that have a cursor in the event queue.
pub const EVENT_ENDPOINTS: usize = 16;
