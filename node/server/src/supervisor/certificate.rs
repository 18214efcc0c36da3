//! The certificate of the S3 listener, and its expiry.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use node_config::TlsConfig;
use node_config::tls::expiry::{Ending, end_of_file};
use node_config::tls::listener::ReloadableTls;
use node_config::tls::shut_out::served_certificate;
use node_config::tls::{TlsError, TlsFile, read_chain};
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, UnixTime};

pub(super) struct ListenerCertificate {
    pub(super) tls: Arc<ReloadableTls>,
    file: PathBuf,
    /// The chain in use. It is read before `tls` reads the file, so a refresh notices a change in between. Its lock keeps
    /// a refresh from undoing a reload.
    chain: Mutex<Vec<CertificateDer<'static>>>,
    /// When the certificate in use expires, in seconds since 1970.
    until: AtomicU64,
}

impl ListenerCertificate {
    pub(super) fn load(config: TlsConfig) -> Result<Self, TlsError> {
        let served = served_certificate(&config.cert_file);
        Ok(Self {
            until: end_of_file(&served).unwrap_or(u64::MAX).into(),
            chain: Mutex::new(read_chain(TlsFile::Certificate, &served)?),
            file: config.cert_file.clone(),
            tls: Arc::new(ReloadableTls::load(config)?),
        })
    }

    /// Blocks on the disk.
    pub(super) fn reload(&self) -> Result<(), TlsError> {
        let mut in_use = self.chain.lock();
        let served = served_certificate(&self.file);
        let chain = read_chain(TlsFile::Certificate, &served)?;
        let until = end_of_file(&served).unwrap_or(u64::MAX);
        self.tls.reload()?;
        *in_use = chain;
        self.until.store(until, Ordering::Relaxed);
        Ok(())
    }

    /// Switches to a changed certificate. Blocks on the disk.
    pub(super) fn refresh(&self) -> Result<(), TlsError> {
        let mut in_use = self.chain.lock();
        if let Some(until) = self.tls.refresh(&mut in_use)? {
            self.until.store(until, Ordering::Relaxed);
        }
        Ok(())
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
