//! Settings of the web console.

use std::sync::Arc;

use crate::{ListenAddr, NodeSettings, Secret};

/// The `ui` section.
#[derive(Clone, Debug)]
pub struct ConsoleConfig {
    /// Whether the console is served.
    pub enabled: bool,
    /// Its URL path, without a trailing slash.
    pub path: String,
    /// Where it is served, if not on the S3 listener.
    pub listen_addr: Option<ListenAddr>,
    /// The name and the password, or its bcrypt hash, of the admin login.
    pub admin: Option<(Secret, Secret)>,
    /// Part of the key of sessions and share links.
    pub session_secret: Option<Secret>,
    /// Whether cookies are always `Secure`.
    pub force_secure_cookies: bool,
    /// Storage for `NodeConfig::settings`. `NodeConfig` cannot gain a field, even a private one. This part of it can,
    /// is always present, and is built only by the loader.
    pub(crate) node_settings: Arc<NodeSettings>,
}
