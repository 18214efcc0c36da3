//! Runs the independent Python reader in `docs/reference` on the golden files and on freshly written blobs.
//! `make test` sets up its Python environment. Without one the tests are skipped, or fail if `HOLDFAST_VENV` is set.

use std::env;
use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;

use crate::common::{BUCKET, MASTER, contents, plaintext, store};
use node_crypto::frame::ChunkSize;
use node_crypto::keys::{Authority, KeyCheck, KeyEntry, Keyring, MasterEntry, MasterKey};
use node_crypto::{BucketId, Encryption, EncryptionDisabled, KeyId, KeyRef, KeyVersion, MasterVersion};

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .unwrap()
        .to_owned()
}

/// A Python with the reader's dependencies. Otherwise reports `test` as skipped and returns `None`.
fn python(test: &str) -> Option<PathBuf> {
    let venv = env::var_os("HOLDFAST_VENV").map(|venv| PathBuf::from(venv).join("bin/python"));
    let python = venv.clone().unwrap_or_else(|| PathBuf::from("python3"));
    let imports = Command::new(&python)
        .args(["-c", "import cryptography, xxhash, zstandard"])
        .output();
    if imports.is_ok_and(|output| output.status.success()) {
        return Some(python);
    }
    assert!(
        venv.is_none(),
        "{} lacks cryptography, xxhash or zstandard",
        python.display()
    );
    let reason = format!("{test}: python3 with cryptography, xxhash and zstandard is not installed");
    if let Some(report) = env::var_os("HOLDFAST_SKIP_REPORT") {
        let mut report = OpenOptions::new().append(true).create(true).open(report).unwrap();
        writeln!(report, "{reason}").unwrap();
    }
    eprintln!("skipped: {reason}");
    None
}

fn reader(python: &Path, arguments: &[&Path]) -> Output {
    Command::new(python)
        .arg(repository().join("docs/reference/blob_reader.py"))
        .args(arguments)
        // No __pycache__ in the source tree.
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .output()
        .unwrap()
}

#[test]
fn reader_accepts_golden_files_and_rejects_tampering() {
    let Some(python) = python("reader_accepts_golden_files_and_rejects_tampering") else {
        return;
    };
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    let output = reader(&python, &[Path::new("--self-test"), &golden]);
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

#[test]
fn the_python_reader_reads_what_was_written_just_now() {
    let Some(python) = python("the_python_reader_reads_what_was_written_just_now") else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, bytes: &[u8]| {
        let path = dir.path().join(name);
        fs::write(&path, bytes).unwrap();
        path
    };
    let master = MasterKey::generate().unwrap();
    let contents = contents(&master);
    let keyring_file = file("keyring", &contents.encode(Authority::Master(&master)).unwrap());
    let key_file = file("key", master.expose());
    let keyring = Arc::new(Keyring::unlock(&contents, &[master]).unwrap());
    let body = plaintext(200_000);

    let sealed = store(&Encryption::Enabled(keyring), ChunkSize::DEFAULT, &body);
    let mut altered = sealed.bytes.clone();
    altered[100_000] ^= 1;
    let (sealed, altered) = (file("sealed", &sealed.bytes), file("altered", &altered));
    let with_keys = |blob: &Path| {
        let names = ["--keyring", "--master-key-file"].map(Path::new);
        reader(&python, &[names[0], &keyring_file, names[1], &key_file, blob])
    };
    let output = with_keys(&sealed);
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(output.stdout == body);
    assert!(String::from_utf8_lossy(&output.stderr).contains("2026/aurora borealis.jpg"));
    let output = with_keys(&altered);
    assert!(!output.status.success() && output.stdout.is_empty());
    assert!(String::from_utf8_lossy(&output.stderr).contains("chunk 1 fails its check"));

    let disabled = Encryption::Disabled(EncryptionDisabled::by_settings());
    let clear = file("clear", &store(&disabled, ChunkSize::MIN, &body).bytes);
    let output = reader(&python, &[Path::new("--clear"), &clear]);
    assert!(output.status.success() && output.stdout == body);
    assert!(!reader(&python, &[Path::new("--clear"), &sealed]).status.success());
    assert!(!with_keys(&clear).status.success());
}

#[test]
fn slow_the_python_reader_reads_packs() {
    let Some(python) = python("slow_the_python_reader_reads_packs") else {
        return;
    };
    let script = repository().join("node/crypto/tests/read_packs.py");
    let output = Command::new(python).arg("-B").arg(script).output().unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

#[test]
fn the_python_reader_opens_named_keys() {
    let Some(python) = python("the_python_reader_opens_named_keys") else {
        return;
    };
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, bytes: &[u8]| {
        let path = folder.path().join(name);
        fs::write(&path, bytes).unwrap();
        path
    };
    let held = [(); 2].map(|()| MasterKey::generate().unwrap());
    let base = MasterVersion(0x8000_0100);
    for share in [None, Some(&held[1])] {
        let mut contents = contents(&held[0]);
        let domain = contents.domain;
        let entry = |parent: &MasterKey, master, bucket| {
            let key = KeyRef {
                id: KeyId::generate().unwrap(),
                version: KeyVersion(base.0 + 1),
            };
            let wrapped = parent.new_bucket_key(domain, master, bucket, key).unwrap();
            KeyEntry {
                key,
                bucket,
                master,
                wrapped,
            }
        };
        contents.keys.push(entry(&held[0], MASTER, BucketId(0)));
        let named = Keyring::unlock(&contents, &held)
            .unwrap()
            .named_key(contents.keys[1].key, share);
        contents.keys.push(entry(&named.unwrap(), base, BUCKET));
        contents.masters.push(MasterEntry {
            version: base,
            check: share.map_or(KeyCheck::NONE, |share| share.new_check(domain, base).unwrap()),
            provider: "tenant".to_owned(),
            sealed: Vec::new(),
        });
        let keyring = Keyring::unlock(&contents, &held)
            .unwrap()
            .with_only(contents.keys[2].key);
        let encryption = Encryption::Enabled(Arc::new(keyring.unwrap()));
        let stored = store(&encryption, ChunkSize::from_log2(12).unwrap(), b"body");
        let arguments = [
            write("blob", &stored.bytes),
            "--keyring".into(),
            write("keyring", &contents.encode(Authority::Master(&held[0])).unwrap()),
            "--master-key-file".into(),
            write("master", held[0].expose()),
            "--share-file".into(),
            write("share", held[1].expose()),
        ];
        let arguments = arguments.each_ref().map(PathBuf::as_path);
        assert_eq!(reader(&python, &arguments).stdout, b"body");
        assert_eq!(reader(&python, &arguments[..5]).status.success(), share.is_none());
    }
}
