//! Three distributed MinIO nodes with one drive each.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use cluster_tests_kit::process::Process;
use cluster_tests_kit::wait;
use cluster_tests_provider::{BUCKET, programs};

use super::peers::PeerRun;
use super::{head, send_all, signer};
use crate::endpoint::{Endpoint, Tls, trusting};
use crate::servers::status_of;
use crate::suite::{ACCESS_KEY, MIB, SECRET_KEY, SuiteError};

/// In a container, distributed MinIO refuses loopback addresses. RFC 5737 reserves this one for documentation.
pub(super) const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
const PORTS: [u16; 3] = [9001, 9002, 9003];
/// Succeeds once the other two nodes report drives for a write quorum.
const HEALTH: &str = "/minio/health/cluster?maintenance=true";
/// A name and 32 bytes in Base64, for the built-in KMS.
const KMS_KEY: &str = "bench:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const START_LIMIT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(100);
const WRITE_POLL: Duration = Duration::from_millis(500);

/// Returns one node's endpoint and the processes. Needs a private network namespace that has [`ADDRESS`].
pub(super) fn start(run: &PeerRun) -> Result<(Endpoint, Vec<Process>), SuiteError> {
    let folder = run.folder.as_path();
    let tls = if run.tls {
        create_certificate(folder)?
    } else {
        None
    };
    let scheme = if run.tls { "https" } else { "http" };
    let program = programs::find("minio").ok_or(SuiteError::NoMinio)?;
    let log = folder.join("minio.log");
    let addresses = PORTS.map(|port| SocketAddr::from((ADDRESS, port)));
    let drives = PORTS.map(|port| format!("{scheme}://{ADDRESS}:{port}{}/{port}", folder.display()));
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
        if run.sse_s3 {
            command.env("MINIO_KMS_SECRET_KEY", KMS_KEY);
        }
        servers.push(Process::spawn(&mut command, &log)?);
    }
    let endpoint = |address: SocketAddr| Endpoint {
        address,
        tls: tls.clone(),
    };
    let is_healthy = |address: SocketAddr| status_of(endpoint(address), HEALTH) == Some(200);
    let all_healthy = || addresses.into_iter().all(is_healthy).then_some(());
    if wait::blocking(START_LIMIT, POLL, all_healthy).is_none() {
        return Err(SuiteError::MinioCluster(fs::read_to_string(&log)?));
    }
    Ok((endpoint(addresses[0]), servers))
}

/// Waits until a write through `endpoint` reaches all three drives. The bucket must exist.
///
/// The health check counts the drives that their own nodes report, even if this node has not connected to them yet.
/// Until it has, it writes to a bare quorum, and any error on one drive fails the request.
pub(super) fn wait_for_drives(folder: &Path, endpoint: &Endpoint) -> Result<(), SuiteError> {
    let mut attempt = 0_u32;
    let reaches_all_drives = || {
        // A new key each time, because MinIO heals earlier writes in the background.
        attempt += 1;
        let path = format!("{BUCKET}/probe-{attempt}");
        // Small objects are stored with their metadata, and take another route between the nodes.
        let put = head(&signer(), "PUT", &format!("/{path}"), MIB);
        send_all("probe the drives", endpoint.clone(), vec![put], vec![0; MIB]).ok()?;
        let has_shard = |port: u16| folder.join(format!("{port}/{path}/xl.meta")).exists();
        PORTS.into_iter().all(has_shard).then_some(())
    };
    wait::blocking(START_LIMIT, WRITE_POLL, reaches_all_drives)
        .ok_or_else(|| SuiteError::MinioCluster("no write reached all three drives".to_owned()))
}

/// Writes a self-signed certificate where MinIO looks for it, and makes the nodes trust it. MinIO then also uses TLS
/// between its nodes, as Holdfast always does.
fn create_certificate(home: &Path) -> io::Result<Tls> {
    let folder = home.join(".minio/certs");
    fs::create_dir_all(folder.join("CAs"))?;
    let created = rcgen::generate_simple_self_signed([ADDRESS.to_string()]).map_err(io::Error::other)?;
    fs::write(folder.join("private.key"), created.signing_key.serialize_pem())?;
    for file in ["public.crt", "CAs/public.crt"] {
        fs::write(folder.join(file), created.cert.pem())?;
    }
    trusting(&folder.join("public.crt")).map(Some)
}
