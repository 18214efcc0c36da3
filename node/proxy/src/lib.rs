//! The providers behind [`api_s3::s3::proxy::ProxyService`]: [`Upstream`] sends requests to a provider account, and
//! [`Encrypting`] encrypts and decrypts objects on their way. Neither keeps state that a restart would lose.

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests may read the machine's clocks")
)]

mod encrypt;
mod health;
mod redact;
mod upstream;

pub use encrypt::{Encrypting, EncryptionOptions};
pub use upstream::Upstream;
