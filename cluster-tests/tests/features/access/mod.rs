//! Users, credentials and access to the console.

mod console_access;
mod console_users;
mod credentials;
mod users;
