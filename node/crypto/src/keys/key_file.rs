//! Files that hold one 32-byte key.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

use crate::secret::{KEY_LEN, NoEntropy, SecretKey, WeakKey};

/// Maximum length of a key file: enough for 64 hex digits and surrounding white space.
const MAX_FILE_LEN: usize = 256;
/// The permission bits for other users, none of which may be set. Owner and group permissions are unrestricted,
/// because a service reads its key through its group (`root:holdfast 0640`).
const WORLD_PERMISSIONS: u32 = 0o007;
const REGULAR_FILE: u32 = 0o100_000;
const FILE_TYPE: u32 = 0o170_000;

/// Why a key file cannot be used. Never holds a part of the file's contents.
#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    /// The file cannot be opened or read.
    #[error("key file {}: {source}", .path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A directory, a device, a pipe.
    #[error("key file {} is not a regular file", .0.display())]
    NotAFile(PathBuf),
    /// Others may read, write or execute it.
    #[error("key file {} has mode {mode:04o}: others must have no access (0600 or 0640)", .path.display())]
    Mode {
        /// The file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The contents are not 32 bytes in raw, base64 or hex form.
    #[error("key file {} must contain 32 bytes: raw, in base64 or in hex", .0.display())]
    Format(PathBuf),
    /// The key is not random.
    #[error("key file {}: {source}", .path.display())]
    Weak {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: WeakKey,
    },
    /// The system's random number generator failed.
    #[error(transparent)]
    NoEntropy(#[from] NoEntropy),
}

/// Reads a key file: exactly 32 raw bytes, or their base64 or hex, with or without a line end.
///
/// # Errors
/// The file is missing, accessible to other users or malformed, or its key is not random.
pub fn read_key_file(path: &Path) -> Result<SecretKey, KeyFileError> {
    let io = |source| KeyFileError::Io {
        path: path.to_owned(),
        source,
    };
    let file = File::open(path).map_err(io)?;
    // Check the open file, so that it cannot be swapped between check and use.
    let mode = file.metadata().map_err(io)?.mode();
    if mode & FILE_TYPE != REGULAR_FILE {
        return Err(KeyFileError::NotAFile(path.to_owned()));
    }
    if mode & WORLD_PERMISSIONS != 0 {
        return Err(KeyFileError::Mode {
            path: path.to_owned(),
            mode: mode & 0o7777,
        });
    }
    // Preallocate, because reallocation would leave copies of the key in memory.
    let mut contents = Zeroizing::new(Vec::with_capacity(MAX_FILE_LEN + 1));
    file.take(MAX_FILE_LEN as u64 + 1)
        .read_to_end(&mut contents)
        .map_err(io)?;
    let key = parse(&contents).ok_or_else(|| KeyFileError::Format(path.to_owned()))?;
    SecretKey::from_operator(&key).map_err(|source| KeyFileError::Weak {
        path: path.to_owned(),
        source,
    })
}

/// Generates a key and writes it to a new file of mode 0600, as base64 with a newline. The file and its directory
/// entry are durable on return. A crash or power loss never leaves a partial key at `path`.
///
/// # Errors
/// The file exists already, or cannot be written.
pub fn create_key_file(path: &Path) -> Result<(), KeyFileError> {
    let key = SecretKey::generate()?;
    let io = |source| KeyFileError::Io {
        path: path.to_owned(),
        source,
    };
    let mut text = Zeroizing::new([0; KEY_LEN.div_ceil(3) * 4 + 1]);
    // The buffer has exactly the length of the encoded key and a line end.
    if STANDARD.encode_slice(key.expose(), text.as_mut_slice()).is_err() {
        return Err(KeyFileError::Format(path.to_owned()));
    }
    if let Some(end) = text.last_mut() {
        *end = b'\n';
    }
    write_new(path, text.as_slice()).map_err(io)
}

/// Writes a temporary file and hard-links it into place, which never overwrites an existing file.
fn write_new(path: &Path, contents: &[u8]) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    let temporary = Path::new(&temporary);
    // A temporary file left by a crash was never used as a key.
    match fs::remove_file(temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(temporary)?;
    file.write_all(contents)?;
    file.sync_all()?;
    drop(file);
    let linked = fs::hard_link(temporary, path);
    fs::remove_file(temporary)?;
    linked?;
    let folder = path
        .parent()
        .filter(|folder| !folder.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    File::open(folder).and_then(|folder| folder.sync_all())
}

/// Decodes 32 bytes from hex or base64, which differ in length.
pub(crate) fn parse_text(text: &[u8]) -> Option<Zeroizing<[u8; KEY_LEN]>> {
    let text = text
        .strip_prefix("\u{feff}".as_bytes())
        .unwrap_or(text)
        .trim_ascii();
    if text.len() == 2 * KEY_LEN {
        let mut key = Zeroizing::new([0_u8; KEY_LEN]);
        hex::decode_to_slice(text, key.as_mut_slice()).ok()?;
        return Some(key);
    }
    // The decoder needs space for its length estimate, which is up to 2 bytes too high.
    let mut out = Zeroizing::new([0; KEY_LEN + 4]);
    let len = STANDARD.decode_slice(text, out.as_mut_slice()).ok()?;
    let key = out[..len].try_into().ok()?;
    Some(Zeroizing::new(key))
}

fn parse(contents: &[u8]) -> Option<Zeroizing<[u8; KEY_LEN]>> {
    match contents.try_into() {
        Ok(raw) => Some(Zeroizing::new(raw)),
        Err(_) if contents.len() > MAX_FILE_LEN => None,
        Err(_) => parse_text(contents),
    }
}
