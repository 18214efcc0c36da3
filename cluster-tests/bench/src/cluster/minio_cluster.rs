//! Three distributed MinIO nodes with one drive each.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use cluster_tests_kit::process::Process;
use cluster_tests_kit::wait;
use cluster_tests_provider::programs;

use crate::servers::status_of;
use crate::suite::{ACCESS_KEY, SECRET_KEY, SuiteError};

/// In a container, distributed MinIO refuses loopback addresses. RFC 5737 reserves this one for documentation.
pub(super) const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
const PORTS: [u16; 3] = [9001, 9002, 9003];
/// Succeeds once the other two nodes form a write quorum, so no round starts with a drive offline.
const HEALTH: &str = "/minio/health/cluster?maintenance=true";
/// A name and 32 bytes in Base64, for the built-in KMS.
const KMS_KEY: &str = "bench:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const START_LIMIT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(100);

/// Returns one node's address and the processes. Needs a private network namespace that has [`ADDRESS`].
pub(super) fn start(folder: &Path, has_kms: bool) -> Result<(SocketAddr, Vec<Process>), SuiteError> {
    let program = programs::find("minio").ok_or(SuiteError::NoMinio)?;
    let log = folder.join("minio.log");
    let addresses = PORTS.map(|port| SocketAddr::from((ADDRESS, port)));
    let drives = PORTS.map(|port| format!("http://{ADDRESS}:{port}{}/{port}", folder.display()));
    let mut servers = Vec::new();
    for address in addresses {
        let mut command = Command::new(&program);
        command.args(["server", "--quiet", "--address", &address.to_string()]);
        command.args(&drives).env_clear().env("HOME", folder).envs([
            ("MINIO_ROOT_USER", ACCESS_KEY),
            ("MINIO_ROOT_PASSWORD", SECRET_KEY),
            ("MINIO_UPDATE", "off"),
            ("MINIO_BROWSER", "off"),
            // Allows drives on the root file system.
            ("MINIO_CI_CD", "1"),
        ]);
        if has_kms {
            command.env("MINIO_KMS_SECRET_KEY", KMS_KEY);
        }
        servers.push(Process::spawn(&mut command, &log)?);
    }
    let is_healthy = |address: SocketAddr| status_of(address, HEALTH) == Some(200);
    let all_healthy = || addresses.into_iter().all(is_healthy).then_some(());
    if wait::blocking(START_LIMIT, POLL, all_healthy).is_none() {
        return Err(SuiteError::MinioCluster(fs::read_to_string(&log)?));
    }
    Ok((addresses[0], servers))
}
