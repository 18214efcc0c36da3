//! The web console: server-rendered pages over the admin services and the object gateway.
//!
//! All paths have one segment below `ui.path` and all links are relative, so the console also works below another path
//! of a reverse proxy. Object keys travel in the query, where browsers do not normalize them.
//!
//! The layers, from the top. No module imports from a layer above its own.
//!
//! 1. Routing: `router` passes reads to `pages` and posted forms to `actions`.
//! 2. Features: `objects`, `bucket_settings`, `tags`, `credentials`, `client_configs`, `invitations`, `backend_forms`,
//!    `history`, `sign_on` and `login`.
//! 3. Request state: `context` with the session, `cookies` and `params`.
//! 4. Shared state: `console` and its `rate_limits`.
//! 5. Cluster access: `calls` is the only way to the admin services, and `store` to buckets and objects.
//! 6. Responses: `done`, `charts`, `html`, `reply` and `problem`.
//!
//! Internal to Holdfast: items are public only for the other crates of the workspace.

mod actions;
mod alerts;
mod backend_forms;
mod bucket_settings;
mod calls;
mod charts;
mod client_configs;
mod console;
mod context;
mod cookies;
mod credentials;
mod done;
mod history;
mod html;
mod invitations;
mod login;
mod objects;
mod old_formats;
mod pages;
mod params;
mod problem;
mod progress;
mod rate_limits;
mod reply;
mod revisions;
mod router;
mod settings_change;
mod sign_on;
mod store;
mod tags;

pub use console::Console;
