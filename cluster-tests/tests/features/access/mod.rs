//! Users, credentials and access to the console.

mod console_access;
mod credentials;
mod users;
