//! Locates third-party programs, and reports the tests that are skipped without them.

use std::net::SocketAddr;
use std::path::PathBuf;

/// Names the Python environment that `make test` prepares.
const VENV: &str = "HOLDFAST_VENV";
/// Where `make test` collects the names of tests that could not run.
const SKIP_REPORT: &str = "HOLDFAST_SKIP_REPORT";
/// Set where a missing program must fail the run instead of skipping a test.
const REQUIRE: &str = "HOLDFAST_REQUIRE_CLIENTS";

/// The program of this name, in the Python environment first; or the one at this path.
pub fn find(name: &str) -> Option<PathBuf> {
    let venv = std::env::var_os(VENV).map(|venv| PathBuf::from(venv).join("bin"));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = venv.into_iter().chain(std::env::split_paths(&path));
    folders
        .map(|folder| folder.join(name))
        .find(|program| program.is_file())
}

/// The program, or `None` after reporting that `test` is skipped for want of it.
///
/// # Panics
/// Where a skip is not allowed.
pub fn find_or_skip(test: &str, name: &str) -> Option<PathBuf> {
    let found = find(name);
    if found.is_none() {
        assert!(
            std::env::var_os(REQUIRE).is_none(),
            "{test} needs {name}, which is not installed"
        );
        if let Some(report) = std::env::var_os(SKIP_REPORT) {
            use std::io::Write;
            let mut file = std::fs::OpenOptions::new()
                .append(true)
                .create(true)
                .open(report)
                .expect("the report");
            writeln!(file, "{test}: {name} is not installed").expect("a line in the report");
        }
        eprintln!("{test} skipped: {name} is not installed");
    }
    found
}

/// An S3 server as an rclone remote that needs no configuration file, to be followed by a bucket name.
pub fn rclone_remote(address: SocketAddr, access_key: &str, secret_key: &str) -> String {
    format!(
        ":s3,provider=Other,no_check_bucket,access_key_id={access_key},secret_access_key={secret_key},\
         endpoint='http://{address}':"
    )
}
