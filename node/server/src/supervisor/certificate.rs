//! The certificate of the S3 listener, and its expiry.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use node_config::TlsConfig;
use node_config::tls::TlsError;
use node_config::tls::expiry::{Ending, end_of_file};
use node_config::tls::shut_out::served_certificate;
use parking_lot::Mutex;
use rustls::pki_types::UnixTime;

use crate::http::tls::ReloadableTls;

/// Seconds before its expiry from which the file is reread. Longer than the warning period.
const DUE_WITHIN: u64 = 30 * 86_400;

pub(super) struct ListenerCertificate {
    pub(super) tls: Arc<ReloadableTls>,
    file: PathBuf,
    /// `file`, or its predecessor during a change of the CA.
    served: Mutex<PathBuf>,
    /// When the certificate in use expires, in seconds since 1970.
    until: AtomicU64,
}

impl ListenerCertificate {
    pub(super) fn load(config: TlsConfig) -> Result<Self, TlsError> {
        let served = served_certificate(&config.cert_file);
        Ok(Self {
            until: end_of_file(&served).unwrap_or(u64::MAX).into(),
            served: Mutex::new(served),
            file: config.cert_file.clone(),
            tls: Arc::new(ReloadableTls::load(config)?),
        })
    }

    /// Blocks on the disk.
    pub(super) fn reload(&self) -> Result<(), TlsError> {
        let served = served_certificate(&self.file);
        let until = end_of_file(&served).unwrap_or(u64::MAX);
        self.tls.reload()?;
        *self.served.lock() = served;
        self.until.store(until, Ordering::Relaxed);
        Ok(())
    }

    pub(super) fn has_moved(&self) -> bool {
        served_certificate(&self.file) != *self.served.lock()
    }

    pub(super) fn is_due(&self) -> bool {
        self.until.load(Ordering::Relaxed) < raft_time::since_epoch().as_secs() + DUE_WITHIN
    }

    pub(super) fn problem(&self) -> Option<String> {
        let until = self.until.load(Ordering::Relaxed);
        let ending = Ending::of(
            "the certificate of its S3 listener",
            until,
            UnixTime::since_unix_epoch(raft_time::since_epoch()),
        )?;
        Some(format!("{ending}; renew {}", self.file.display()))
    }
}
