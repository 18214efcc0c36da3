//! Errors of `holdfast pki`.

use std::io;
use std::path::PathBuf;

use node_config::tls::TlsError;
use node_crypto::keys::KeyFileError;

/// Why nothing was made.
#[derive(Debug, thiserror::Error)]
pub enum PkiError {
    /// It would take the place of something.
    #[error("{} already exists; nothing was changed", .0.display())]
    Exists(PathBuf),
    /// The same, where one may ask for it.
    #[error("{} already exists; nothing was changed (use --force to replace it)", .0.display())]
    Taken(PathBuf),
    /// A file or folder could not be made.
    #[error("cannot write {}: {source}", path.display())]
    Write {
        /// Which one.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The CA's certificate or key cannot be read.
    #[error(
        "{0}; check the path and the file's owner. Only a new cluster needs a new CA, from `holdfast pki init`"
    )]
    Authority(#[from] TlsError),
    /// No certificate of the file is that of the key.
    #[error("{} is not the key of a CA in {}", key.display(), certificate.display())]
    Strangers {
        /// The key's file.
        key: PathBuf,
        /// The certificates' file.
        certificate: PathBuf,
    },
    /// It would be made for longer than those who check it accept its CA.
    #[error("the CA expires on {until}, before the certificate would; lower --days or create a new CA")]
    Outlives {
        /// The CA's last day.
        until: time::Date,
    },
    /// The current time is outside the CA's validity period.
    #[error("the CA is not currently valid: its validity period is {from} to {until}")]
    NotValidNow {
        /// Its first day.
        from: time::Date,
        /// Its last day.
        until: time::Date,
    },
    /// The file of that name is the CA's.
    #[error("the name {0} is reserved for the CA's own files; choose another")]
    Reserved(String),
    /// A host name that no certificate can bear.
    #[error("{0:?} is not a valid host name")]
    Host(String),
    /// A date beyond what certificates can say.
    #[error("the system clock is outside the range of certificate dates")]
    Clock,
    /// The cluster's secret could not be made.
    #[error(transparent)]
    Secret(#[from] KeyFileError),
    /// No randomness.
    #[error("cannot get random bytes from the operating system: {0}")]
    Random(#[from] getrandom::Error),
    /// The certificate could not be made.
    #[error("cannot create a certificate: {0}")]
    Make(#[from] rcgen::Error),
}
