//! `rclone serve s3` over a crypt remote: another encrypting gateway, with one copy at one provider.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use cluster_tests_kit::process::Process;
use cluster_tests_kit::wait;
use cluster_tests_provider::{RealServer, programs};

use super::client::Client;
use super::providers::Provider;
use crate::cluster::signer;
use crate::servers::{ServerError, free_address, output, status_of, terminate};
use crate::suite::{ACCESS_KEY, Plan, SECRET_KEY, SuiteError};

const START_LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);
const CONFIG: &str = "rclone.conf";

/// The mode of rclone's VFS cache.
#[derive(Clone, Copy)]
pub(super) enum VfsCache {
    Off,
    /// `--vfs-cache-mode full`, without a size limit.
    Full,
    /// The same, with a limit in MiB.
    Limited(usize),
}

pub(super) struct Rclone {
    program: PathBuf,
    folder: PathBuf,
    address: SocketAddr,
    cache: VfsCache,
    process: Option<Process>,
}

impl Rclone {
    /// Returns the server, with its cache off, and a client of its empty bucket.
    pub(super) fn start(plan: &Plan, provider: &Provider) -> Result<(Self, Client), SuiteError> {
        let mut rclone = Self {
            program: programs::find("rclone").ok_or(SuiteError::NoRclone)?,
            folder: plan.disk.join("rclone"),
            address: free_address()?,
            cache: VfsCache::Off,
            process: None,
        };
        fs::create_dir_all(&rclone.folder)?;
        let servers = output(rclone.command().args(["serve", "--help"]))?;
        if !String::from_utf8_lossy(&servers).contains(" s3 ") {
            return Err(SuiteError::NoRclone);
        }

        let password = output(rclone.command().args(["obscure", SECRET_KEY]))?;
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
        fs::write(rclone.folder.join(CONFIG), remotes)?;

        rclone.serve()?;
        let client = Client::new(rclone.address, signer(), "behind-rclone");
        client.create_bucket()?;
        Ok((rclone, client))
    }

    /// Restarts it cleanly, with what it has cached. Its bucket survives only if it holds an object.
    pub(super) fn restart(&mut self) -> Result<(), SuiteError> {
        self.stop()?;
        self.serve()
    }

    /// Restarts it with an empty cache in this mode.
    pub(super) fn reset_cache(&mut self, cache: VfsCache) -> Result<(), SuiteError> {
        self.stop()?;
        if self.cache_folder().exists() {
            fs::remove_dir_all(self.cache_folder())?;
        }
        self.cache = cache;
        self.serve()
    }

    fn serve(&mut self) -> Result<(), SuiteError> {
        let mut serve = self.command();
        serve.args(["serve", "s3", "encrypted:", "--addr", &self.address.to_string()]);
        serve.args(["--auth-key", &format!("{ACCESS_KEY},{SECRET_KEY}")]);
        if !matches!(self.cache, VfsCache::Off) {
            serve.args(["--vfs-cache-mode", "full", "--cache-dir"]);
            serve.arg(self.cache_folder());
        }
        if let VfsCache::Limited(mebibytes) = self.cache {
            // rclone enforces the limit only when it polls, by default once a minute.
            serve.args(["--vfs-cache-poll-interval", "250ms"]);
            serve.args(["--vfs-cache-max-size", &format!("{mebibytes}M")]);
        }
        self.process = Some(Process::spawn(&mut serve, &self.folder.join("rclone.log"))?);
        wait::blocking(START_LIMIT, POLL, || status_of(self.address, "/"))
            .ok_or(ServerError::NotReady { name: "rclone" })?;
        Ok(())
    }

    fn stop(&mut self) -> Result<(), SuiteError> {
        if let Some(mut process) = self.process.take() {
            terminate(&mut process, "rclone")?;
        }
        Ok(())
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.env_clear().env("HOME", &self.folder);
        command.env("AWS_EC2_METADATA_DISABLED", "true");
        command.arg("--config").arg(self.folder.join(CONFIG));
        command
    }

    fn cache_folder(&self) -> PathBuf {
        self.folder.join("cache")
    }
}
