//! SeaweedFS with two replicas: one master, three volume servers, and one filer that serves S3.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use cluster_tests_kit::process::Process;
use cluster_tests_kit::wait;
use cluster_tests_provider::programs;

use crate::servers::{output, status_of};
use crate::suite::{ACCESS_KEY, SECRET_KEY, SuiteError};

const MASTER: &str = "master -mdir=. -peers=none -defaultReplication=001 -volumeSizeLimitMB=1024";
const VOLUME: &str = "volume -master=127.0.0.1:9333 -dir=. -max=100";
const FILER: &str =
    "filer -master=127.0.0.1:9333 -localSocket=filer.sock -s3 -s3.localSocket=s3.sock -s3.port.iceberg=0";
const SHELL: &str = "shell -master=127.0.0.1:9333 -filer=127.0.0.1:8888";
/// Version 4.18 accepts this setting, but strace shows no sync for a PUT through S3.
const ENABLE_FSYNC: &str = "fs.configure -locationPrefix=/buckets/ -fsync -apply\n";
const MASTER_PORT: u16 = 9333;
const VOLUME_PORTS: [u16; 3] = [8081, 8082, 8083];
const S3_PORT: u16 = 8333;
const START_LIMIT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(100);

/// Returns the S3 address and the processes. The ports are fixed, so this needs a private network namespace.
pub(super) fn start(folder: &Path) -> Result<(SocketAddr, Vec<Process>), SuiteError> {
    let program = programs::find("weed").ok_or(SuiteError::NoSeaweed)?;
    let serve = |arguments: &str, port: u16, health: &str| -> Result<Process, SuiteError> {
        let home = folder.join(port.to_string());
        fs::create_dir_all(&home)?;
        let mut command = Command::new(&program);
        command.arg("-logtostderr").args(arguments.split(' '));
        command.arg("-ip=127.0.0.1").current_dir(&home);
        command.env_clear().env("HOME", &home).envs([
            ("AWS_ACCESS_KEY_ID", ACCESS_KEY),
            ("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
            ("AWS_EC2_METADATA_DISABLED", "true"),
        ]);
        let log = home.join("weed.log");
        let process = Process::spawn(&mut command, &log)?;
        let healthy = || status_of(loopback(port), health).filter(|status| *status == 200);
        if wait::blocking(START_LIMIT, POLL, healthy).is_none() {
            return Err(SuiteError::SeaweedCluster(fs::read_to_string(&log)?));
        }
        Ok(process)
    };
    let mut processes = vec![serve(MASTER, MASTER_PORT, "/cluster/healthz")?];
    for port in VOLUME_PORTS {
        processes.push(serve(&format!("{VOLUME} -port={port}"), port, "/healthz")?);
    }
    processes.push(serve(FILER, S3_PORT, "/healthz")?);
    enable_fsync(&program, folder)?;
    Ok((loopback(S3_PORT), processes))
}

fn enable_fsync(program: &Path, folder: &Path) -> Result<(), SuiteError> {
    let script = folder.join("script");
    fs::write(&script, ENABLE_FSYNC)?;
    let mut command = Command::new("timeout");
    command.arg(START_LIMIT.as_secs().to_string());
    command.arg(program).args(SHELL.split(' '));
    command.env("HOME", folder).env("TMPDIR", folder);
    let printed = output(command.stdin(File::open(script)?))?;
    let printed = String::from_utf8_lossy(&printed);
    if !printed.replace(' ', "").contains("\"fsync\":true") {
        return Err(SuiteError::SeaweedCluster(format!("fsync is off: {printed}")));
    }
    Ok(())
}

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}
