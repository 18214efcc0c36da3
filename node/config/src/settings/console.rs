//! Settings of the web console.

use crate::{ListenAddr, Secret};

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
}
