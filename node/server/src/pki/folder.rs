//! A directory that holds a certificate authority.

use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use node_crypto::keys::create_key_file;
use time::OffsetDateTime;

use super::authority::{Authority, Issued, Subject};
use super::write::write;
use super::{PkiError, Validity};

/// The authority's certificate.
const CERTIFICATE: &str = "ca.crt";
/// Its key.
const KEY: &str = "ca.key";
/// The secret of the cluster, the same on every node.
const SECRET: &str = "cluster.secret";
/// Name of the first two without their endings.
const RESERVED: &str = "ca";

/// How long an authority lives: ten years.
const AUTHORITY_DAYS: u32 = 3653;

/// Keys and secrets are for their owner alone.
const SECRET_MODE: u32 = 0o600;
/// Certificates are shown to everybody who connects.
const PUBLIC_MODE: u32 = 0o644;

/// What becomes of files that are there already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    /// They stay, and nothing is made.
    Keep,
    /// They are replaced.
    Replace,
}

/// A folder with a certificate authority in it, or one that will have one.
#[derive(Clone, Debug)]
pub struct Folder(PathBuf);

/// A certificate to be made.
#[derive(Clone, Debug)]
pub struct Order {
    /// For whom.
    pub subject: Subject,
    /// For how many days.
    pub days: u32,
    /// Into which folder.
    pub out: PathBuf,
    /// What becomes of files of the same names.
    pub existing: Existing,
}

/// A certificate that was made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Made {
    /// Its file.
    pub certificate: PathBuf,
    /// The file of its key.
    pub key: PathBuf,
    /// Its last day.
    pub until: time::Date,
}

impl Folder {
    /// The folder at `path`; nothing is looked at or made.
    #[must_use]
    pub fn at(path: &Path) -> Self {
        Self(path.to_owned())
    }

    /// Makes an authority and a secret for a cluster, in files that are not there yet.
    ///
    /// # Errors
    /// One of the files is there, or something cannot be written.
    pub fn init(&self, cluster: &str, now: OffsetDateTime) -> Result<[PathBuf; 3], PkiError> {
        make_folder(&self.0)?;
        let files = [CERTIFICATE, KEY, SECRET].map(|name| self.0.join(name));
        for file in &files {
            must_be_free(file)?;
        }
        let (_, issued) = Authority::create(cluster, Validity::days(now, AUTHORITY_DAYS)?)?;
        let [certificate, key, secret] = &files;
        create_key_file(secret)?;
        put(&issued, certificate, key, Existing::Keep)?;
        Ok(files)
    }

    /// Makes a certificate and its key.
    ///
    /// # Errors
    /// There is no authority here, the files are there and to be kept, or something cannot be written.
    pub fn issue(&self, order: &Order, now: OffsetDateTime) -> Result<Made, PkiError> {
        let name = match &order.subject {
            Subject::Peer { name, .. } => name.as_str(),
            Subject::Admin(name) => name.as_str(),
        };
        if name.eq_ignore_ascii_case(RESERVED) {
            return Err(PkiError::Reserved(name.to_owned()));
        }
        let authority = Authority::read(&self.0.join(CERTIFICATE), &self.0.join(KEY))?;
        authority.is_valid_at(now)?;
        let validity = Validity::days(now, order.days)?;
        let issued = authority.issue(&order.subject, validity)?;
        make_folder(&order.out)?;
        let made = Made {
            certificate: order.out.join(format!("{name}.crt")),
            key: order.out.join(format!("{name}.key")),
            until: validity.until.date(),
        };
        if order.existing == Existing::Keep {
            for file in [&made.certificate, &made.key] {
                must_be_free(file).map_err(|error| match error {
                    PkiError::Exists(file) => PkiError::Taken(file),
                    other => other,
                })?;
            }
        }
        put(&issued, &made.certificate, &made.key, order.existing)?;
        Ok(made)
    }
}

/// The key first: whoever sees the certificate finds its key.
fn put(issued: &Issued, certificate: &Path, key: &Path, existing: Existing) -> Result<(), PkiError> {
    write(key, &issued.key, SECRET_MODE, existing)?;
    write(certificate, &issued.certificate, PUBLIC_MODE, existing)
}

fn must_be_free(path: &Path) -> Result<(), PkiError> {
    match fs::symlink_metadata(path) {
        Ok(_) => Err(PkiError::Exists(path.to_owned())),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(source) => Err(PkiError::Write {
            path: path.to_owned(),
            source,
        }),
    }
}

fn make_folder(path: &Path) -> Result<(), PkiError> {
    let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    made.map_err(|source| PkiError::Write {
        path: path.to_owned(),
        source,
    })
}
