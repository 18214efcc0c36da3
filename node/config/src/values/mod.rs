//! The types of the values that keys and sections hold.

pub(crate) mod access;
pub(crate) mod backend_secrets;
pub(crate) mod forms;
pub(crate) mod logging;
pub(crate) mod peers;
pub(crate) mod provider;
pub(crate) mod secret;
pub(crate) mod server;
pub(crate) mod storage;
