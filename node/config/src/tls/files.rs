//! Reads PEM files with a size limit.

use std::fmt;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// Permission bits of others; the group may read, as packages install keys 0640 root:group.
const OTHERS: u32 = 0o007;

/// Largest certificate or key file: far above any chain, far below what would hurt.
const MAX_PEM_BYTES: u64 = 1 << 20;

/// What is wrong with a file of TLS.
#[derive(Debug, thiserror::Error)]
#[error("{file} {}: {why}", path.display())]
pub struct TlsError {
    file: TlsFile,
    path: PathBuf,
    why: String,
}

/// The files that TLS needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsFile {
    /// The certificate chain.
    Certificate,
    /// The private key.
    Key,
    /// The certificates of the authorities that are trusted.
    Authorities,
}

impl TlsError {
    /// An error in the file at `path`.
    pub fn new(file: TlsFile, path: &Path, why: impl fmt::Display) -> Self {
        Self {
            file,
            path: path.to_owned(),
            why: why.to_string(),
        }
    }

    /// Which file it is.
    #[must_use]
    pub fn file(&self) -> TlsFile {
        self.file
    }
}

impl fmt::Display for TlsFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Certificate => "certificate",
            Self::Key => "private key",
            Self::Authorities => "CA file",
        })
    }
}

/// Reads all certificates of a file, at least one.
///
/// # Errors
/// The file cannot be read or holds none; `file` says what it was read as.
pub fn read_chain(file: TlsFile, path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let wrong = |why: String| TlsError::new(file, path, why);
    let opened = File::open(path).map_err(|error| wrong(error.to_string()))?;
    let chain: Vec<_> =
        CertificateDer::pem_slice_iter(pem_text(opened).map_err(wrong)?.trim_start().as_bytes())
            .collect::<Result<_, _>>()
            .map_err(|error| wrong(pem_problem(&error)))?;
    if chain.is_empty() {
        return Err(wrong("contains no PEM certificate".to_owned()));
    }
    Ok(chain)
}

/// The chain at `path`, if it differs from `in_use`. Compares contents, because a renewal may swap a symbolic link or keep
/// the modification time. A missing file is no renewal, and a pipe would block.
pub(super) fn changed_chain(
    path: &Path,
    in_use: &[CertificateDer<'static>],
) -> Result<Option<Vec<CertificateDer<'static>>>, TlsError> {
    if !path.is_file() {
        return Ok(None);
    }
    let chain = read_chain(TlsFile::Certificate, path)?;
    Ok((chain.as_slice() != in_use).then_some(chain))
}

/// Reads a private key.
///
/// # Errors
/// The file cannot be read, others may read it too, or it holds no key.
pub fn read_key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    let wrong = |why: String| TlsError::new(TlsFile::Key, path, why);
    let file = File::open(path).map_err(|error| wrong(error.to_string()))?;
    let mode = file.metadata().map_err(|error| wrong(error.to_string()))?.mode() & 0o7777;
    if mode & OTHERS != 0 {
        return Err(wrong(format!(
            "accessible to other users (mode {mode:04o}); chmod it to 0600 or 0640"
        )));
    }
    PrivateKeyDer::from_pem_slice(pem_text(file).map_err(wrong)?.trim_start().as_bytes()).map_err(|error| {
        match error {
            pem::Error::NoItemsFound => wrong("contains no PEM private key".to_owned()),
            other => wrong(pem_problem(&other)),
        }
    })
}

fn pem_text(file: File) -> Result<String, String> {
    let mut bytes = Vec::new();
    file.take(MAX_PEM_BYTES)
        .read_to_end(&mut bytes)
        .map_err(|error| error.to_string())?;
    // Comments around the PEM blocks may be in any encoding.
    Ok(crate::decode_text(&bytes[..], MAX_PEM_BYTES)
        .unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into_owned()))
}

/// The library's words hold lines of the file, which may be those of a key.
fn pem_problem(error: &pem::Error) -> String {
    match error {
        pem::Error::Io(error) => error.to_string(),
        _ => "it is not valid PEM".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use tempfile::NamedTempFile;

    use super::{TlsFile, read_chain, read_key};

    fn with_latin_1_comments(pem: &str) -> NamedTempFile {
        let comment: &[u8] = b"friendlyName: M\xfcller\n";
        let file = NamedTempFile::new().unwrap();
        std::fs::write(file.path(), [comment, pem.as_bytes(), comment].concat()).unwrap();
        file
    }

    #[test]
    fn latin_1_comments_are_ignored() {
        let issued = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
        let chain_file = with_latin_1_comments(&issued.cert.pem());
        let chain = read_chain(TlsFile::Certificate, chain_file.path()).unwrap();
        assert_eq!(chain.len(), 1);
        assert_eq!(&chain[0], issued.cert.der());

        let key_file = with_latin_1_comments(&issued.signing_key.serialize_pem());
        let key = read_key(key_file.path()).unwrap();
        assert_eq!(key.secret_der(), issued.signing_key.serialize_der().as_slice());
    }
}
