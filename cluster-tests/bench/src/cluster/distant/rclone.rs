//! `rclone serve s3` over a crypt remote: another encrypting gateway, with one copy at one provider.

use std::fs;
use std::process::Command;
use std::time::Duration;

use cluster_tests_kit::process::Process;
use cluster_tests_kit::wait;
use cluster_tests_provider::{RealServer, programs};

use super::client::Client;
use super::providers::Provider;
use crate::cluster::signer;
use crate::servers::{ServerError, free_address, output, status_of};
use crate::suite::{ACCESS_KEY, Plan, SECRET_KEY, SuiteError};

const START_LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);

/// Returns the server, and a client of its empty bucket.
pub(super) fn start(plan: &Plan, provider: &Provider) -> Result<(Process, Client), SuiteError> {
    let program = programs::find("rclone").ok_or(SuiteError::NoRclone)?;
    let folder = plan.disk.join("rclone");
    fs::create_dir_all(&folder)?;
    let config = folder.join("rclone.conf");
    let rclone = || {
        let mut command = Command::new(&program);
        command.env_clear().env("HOME", &folder);
        command.env("AWS_EC2_METADATA_DISABLED", "true");
        command.arg("--config").arg(&config);
        command
    };
    let servers = output(rclone().args(["serve", "--help"]))?;
    if !String::from_utf8_lossy(&servers).contains(" s3 ") {
        return Err(SuiteError::NoRclone);
    }

    let password = output(rclone().args(["obscure", SECRET_KEY]))?;
    let remotes = format!(
        "[provider]\ntype = s3\nprovider = Minio\nendpoint = http://{}\nno_check_bucket = true\n\
         access_key_id = {}\nsecret_access_key = {}\n\
         [encrypted]\ntype = crypt\nremote = provider:{}\npassword = {}",
        provider.relay.address,
        RealServer::ACCESS_KEY,
        RealServer::SECRET_KEY,
        provider.name,
        String::from_utf8_lossy(&password),
    );
    fs::write(&config, remotes)?;

    let address = free_address()?;
    let mut serve = rclone();
    serve.args(["serve", "s3", "encrypted:", "--addr", &address.to_string()]);
    serve.args(["--auth-key", &format!("{ACCESS_KEY},{SECRET_KEY}")]);
    let process = Process::spawn(&mut serve, &folder.join("rclone.log"))?;
    wait::blocking(START_LIMIT, POLL, || status_of(address, "/"))
        .ok_or(ServerError::NotReady { name: "rclone" })?;
    let client = Client::new(address, signer(), "behind-rclone");
    client.create_bucket()?;
    Ok((process, client))
}
