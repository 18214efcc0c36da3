//! The admin API: the gRPC services that the files in `api/proto/` define.
//!
//! ```text
//!  CallerStream (an authenticated caller) ──▶ serve ──▶ the node's implementations of the traits in `proto`
//!  any stream to a node ──▶ AdminConnection ──▶ the clients in `proto`
//! ```
//!
//! The node, the CLI and the console all use the generated types in [`proto`]. Authentication, sockets, TLS and cluster
//! decisions belong elsewhere.

mod backup;
mod caller;
mod connection;
mod entities;
mod error;
pub mod proto;
mod server;

pub use backup::{BackupPieces, BackupStream, backup_stream};
pub use caller::{AdminCaller, CredentialKind, authenticated_caller};
pub use connection::AdminConnection;
pub use error::{CallError, Error};
pub use raft_types::records::AdminRole;
pub use server::{CallerStream, serve};

/// The name and text of every `.proto` file of the admin API, each after those that it imports.
pub const PROTO_FILES: &[(&str, &str)] = &[
    ("admin.proto", include_str!("../../proto/admin.proto")),
    ("accounts.proto", include_str!("../../proto/accounts.proto")),
    ("buckets.proto", include_str!("../../proto/buckets.proto")),
    ("classes.proto", include_str!("../../proto/classes.proto")),
    ("backends.proto", include_str!("../../proto/backends.proto")),
    ("cluster.proto", include_str!("../../proto/cluster.proto")),
    ("diagnosis.proto", include_str!("../../proto/diagnosis.proto")),
    ("disks.proto", include_str!("../../proto/disks.proto")),
    ("explain.proto", include_str!("../../proto/explain.proto")),
    ("history.proto", include_str!("../../proto/history.proto")),
    ("keys.proto", include_str!("../../proto/keys.proto")),
    ("logging.proto", include_str!("../../proto/logging.proto")),
    ("named_keys.proto", include_str!("../../proto/named_keys.proto")),
    ("placement.proto", include_str!("../../proto/placement.proto")),
    ("safety.proto", include_str!("../../proto/safety.proto")),
    ("secrets.proto", include_str!("../../proto/secrets.proto")),
    ("sign_on.proto", include_str!("../../proto/sign_on.proto")),
    ("sites.proto", include_str!("../../proto/sites.proto")),
    ("targets.proto", include_str!("../../proto/targets.proto")),
    ("tenants.proto", include_str!("../../proto/tenants.proto")),
    ("transfers.proto", include_str!("../../proto/transfers.proto")),
    (
        "transfer_runs.proto",
        include_str!("../../proto/transfer_runs.proto"),
    ),
    ("usage.proto", include_str!("../../proto/usage.proto")),
    ("users.proto", include_str!("../../proto/users.proto")),
    ("teams.proto", include_str!("../../proto/teams.proto")),
    ("replication.proto", include_str!("../../proto/replication.proto")),
    ("websites.proto", include_str!("../../proto/websites.proto")),
];
