//! Benchmark fixture: one node with a bucket and directory backends on tmpfs.

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use super::files::StoredFiles;
use crate::cluster::{head, load, signer};
use crate::load::{Outcome, Until};
use crate::servers::{Holdfast, HoldfastSetup, output};
use crate::suite::{BUCKET, Plan, SuiteError, checked, object};

/// Enough to keep two cores busy, and too few to exhaust the node's memory for bodies.
const CLIENTS: usize = 4;
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Fields drop in order, so the node ends before its directories are removed.
pub(super) struct Store<'a> {
    pub(super) node: Holdfast,
    pub(super) backends: Vec<PathBuf>,
    plan: &'a Plan,
    storage: String,
    folders: Folders,
}

struct Folders {
    node: PathBuf,
    backends: PathBuf,
}

impl Drop for Folders {
    /// Keeps the log, which a failed run copies.
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(self.node.join("data"));
        let _ = fs::remove_dir_all(&self.backends);
    }
}

impl<'a> Store<'a> {
    /// Starts an empty node with `count` backends. `settings` are further lines of its configuration.
    pub(super) fn start(
        plan: &'a Plan,
        name: &str,
        count: usize,
        settings: &str,
    ) -> Result<Self, SuiteError> {
        let folders = Folders {
            node: plan.disk.join("savings").join(name),
            backends: plan.memory.join("savings").join(name),
        };
        let mut storage = format!("{settings}buckets: [{{name: {BUCKET}}}]\nbackends:\n");
        let mut backends = Vec::new();
        for number in 0..count {
            let path = folders.backends.join(number.to_string());
            fs::create_dir_all(&path)?;
            storage += &format!(
                "  - {{name: disk-{number}, path: {}, shared: true}}\n",
                path.display()
            );
            backends.push(path);
        }
        let node = Holdfast::start(&HoldfastSetup::new(&plan.holdfast, &folders.node, &storage))?;
        Ok(Self {
            node,
            backends,
            plan,
            storage,
            folders,
        })
    }

    /// Stops the node, deletes the directories of the `lost` backends and starts it again.
    pub(super) fn restart_without(mut self, lost: &[PathBuf]) -> Result<Self, SuiteError> {
        self.node.stop()?;
        lost.iter().try_for_each(fs::remove_dir_all)?;
        let setup = HoldfastSetup::new(&self.plan.holdfast, &self.folders.node, &self.storage);
        self.node = Holdfast::start(&setup)?;
        Ok(self)
    }

    /// Runs `holdfast admin jobs VERB` for the jobs that write shards.
    pub(super) fn control_repair(&self, verb: &str) -> Result<(), SuiteError> {
        for job in ["repair", "replicate"] {
            let mut command = Command::new(&self.plan.holdfast);
            command.args(["admin", "--json", "--data-dir"]);
            command.arg(self.folders.node.join("data"));
            output(command.args(["jobs", verb, job]))?;
        }
        Ok(())
    }

    pub(super) fn files(&self) -> io::Result<StoredFiles> {
        StoredFiles::scan(&self.folders.backends)
    }

    /// Writes objects that consist of `repeat` times `block`.
    pub(super) fn put(&self, objects: Range<usize>, block: &[u8], repeat: usize) -> Result<(), SuiteError> {
        let puts = heads("PUT", objects, block.len() * repeat);
        let mut writes = load(
            vec![self.node.address],
            CLIENTS,
            Until::AllSent,
            puts,
            block.to_vec(),
        );
        writes.requests.repeat = repeat;
        checked("write objects", writes.run()?).map(drop)
    }

    /// Reads the objects in turn for one round.
    pub(super) fn read_round(&self, objects: Range<usize>) -> Result<Outcome, SuiteError> {
        let until = Until::Elapsed(Duration::from_secs(self.plan.seconds) / 2);
        let gets = heads("GET", objects, 0);
        let reads = load(vec![self.node.address], CLIENTS, until, gets, Vec::new());
        checked("read objects", reads.run()?)
    }

    /// Compares each object with `content`, because the load generator discards bodies.
    pub(super) fn verify(&self, objects: Range<usize>, content: &[u8]) -> Result<(), SuiteError> {
        let stream = TcpStream::connect(self.node.address)?;
        stream.set_read_timeout(Some(READ_TIMEOUT))?;
        let mut connection = BufReader::new(stream);
        let mut body = vec![0; content.len()];
        for get in heads("GET", objects, 0) {
            connection.get_mut().write_all(&get)?;
            let mut response = String::new();
            while connection.read_line(&mut response)? > "\r\n".len() {}
            if !response.starts_with("HTTP/1.1 200") {
                return Err(SuiteError::Invalid(format!("a GET returned {response:?}")));
            }
            connection.read_exact(&mut body)?;
            if body != content {
                return Err(SuiteError::Invalid("a GET returned wrong bytes".to_owned()));
            }
        }
        Ok(())
    }
}

fn heads(method: &str, objects: Range<usize>, length: usize) -> Vec<Vec<u8>> {
    let signer = signer();
    objects
        .map(|number| head(&signer, method, &object("o", number), length))
        .collect()
}
