//! The admin interface: gRPC as `proto/admin.proto` defines it.
//!
//! ```text
//!  stream of a proven admin ──▶ serve ──▶ service ──▶ port::AdminGateway
//!                                            │ translate
//!  any stream to a node ──▶ AdminClient ─────┘
//! ```
//!
//! This module converts between gRPC messages and statuses and the port's types. Authentication, sockets, TLS and
//! cluster decisions belong elsewhere.
//!
//! Entry points: [`serve`] serves requests on streams supplied by the process; [`AdminClient`] sends them.
//!
//! New RPCs go into topic services, one `.proto` file each, whose generated types in [`proto`] need no conversion. The
//! node implements them and passes them to [`serve_with_routes`]; clients call them over [`AdminClient::channel`].

mod backup;
mod client;
mod compat;
mod entities;
pub mod port;
pub mod proto;
mod server;
mod service;
mod status;
mod translate;
mod wire;

pub use backup::BackupPieces;
pub use client::AdminClient;
pub use server::{AdminStream, serve, serve_routes, serve_with_routes, with_admin_service};
pub use server::{CallerStream, serve_callers};
pub use service::admin as authenticated_admin;
pub use service::caller as authenticated_caller;
pub use status::CallError;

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
