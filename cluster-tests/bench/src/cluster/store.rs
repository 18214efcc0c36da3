//! Buckets of numbered objects, and the requests and commands that act on them.

use std::io::{Read, Write};
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use crate::cluster::init_cluster::InitCluster;
use crate::cluster::{HOST, head, load};
use crate::endpoint::Endpoint;
use crate::load::{Load, Until};
use crate::servers::output;
use crate::suite::{KIB_4, SuiteError, checked, noise};

const CLIENTS: usize = 32;
const PREFIX: &str = "objects/";
/// Keys in one page of a listing.
const PAGE: usize = 1000;
pub(super) const KEY_DIGITS: usize = 32;
const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const READ_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Store<'a> {
    pub(super) binary: &'a Path,
    pub(super) cluster: &'a InitCluster,
}

fn key(number: usize) -> String {
    format!("{PREFIX}{number:0KEY_DIGITS$}")
}

fn listed_keys(page: &str) -> impl Iterator<Item = &str> {
    page.split("<Key>")
        .skip(1)
        .filter_map(|rest| rest.split('<').next())
}

impl Store<'_> {
    pub(super) fn admin(&self, arguments: &[&str]) -> Result<(), SuiteError> {
        output(
            self.cluster.machines[0]
                .admin_command(self.binary)
                .args(arguments),
        )?;
        Ok(())
    }

    /// Creates and fills a bucket.
    pub(super) fn create(&self, bucket: &str, window: &str, objects: usize) -> Result<(), SuiteError> {
        self.create_empty(bucket)?;
        self.admin(&["buckets", "history", "set", bucket, "--window", window, "--yes"])?;
        self.fill(bucket, 0..objects)
    }

    pub(super) fn create_empty(&self, bucket: &str) -> Result<(), SuiteError> {
        let create = vec![head(&self.cluster.signer, "PUT", &format!("/{bucket}"), 0)];
        checked(
            "create a bucket",
            self.load(Until::AllSent, create, Vec::new()).run()?,
        )?;
        Ok(())
    }

    pub(super) fn create_versioned(&self, bucket: &str) -> Result<(), SuiteError> {
        self.create_empty(bucket)?;
        self.configure(bucket, "versioning", VERSIONING)
    }

    /// Stores a configuration document of a bucket.
    pub(super) fn configure(&self, bucket: &str, subresource: &str, xml: &str) -> Result<(), SuiteError> {
        let target = self
            .cluster
            .signer
            .target("PUT", &format!("/{bucket}"), &[(subresource, "")]);
        self.request("PUT", &target, xml).map(drop)
    }

    pub(super) fn fill(&self, bucket: &str, objects: Range<usize>) -> Result<(), SuiteError> {
        let fill = checked("fill a bucket", self.each("PUT", bucket, objects).run()?)?;
        eprintln!("{} objects written, {:.0}/s", fill.ok, fill.per_second);
        Ok(())
    }

    /// Creates a snapshot, and returns its alias.
    pub(super) fn snapshot(&self, bucket: &str) -> Result<String, SuiteError> {
        self.admin(&["snapshots", "create", bucket, "filled"])?;
        Ok(format!("{bucket}--filled-s3alias"))
    }

    /// Spreads the clients over all nodes.
    pub(super) fn load(&self, until: Until, heads: Vec<Vec<u8>>, block: Vec<u8>) -> Load {
        let addresses = self.cluster.nodes.iter().map(|node| node.address);
        load(addresses.collect(), CLIENTS, until, heads, block)
    }

    pub(super) fn heads(&self, method: &str, bucket: &str, objects: Range<usize>) -> Vec<Vec<u8>> {
        let paths = objects.map(|number| format!("/{bucket}/{}", key(number)));
        paths
            .map(|path| head(&self.cluster.signer, method, &path, KIB_4))
            .collect()
    }

    /// One request for each of these objects.
    pub(super) fn each(&self, method: &str, bucket: &str, objects: Range<usize>) -> Load {
        let block = if method == "PUT" { noise(KIB_4) } else { Vec::new() };
        self.load(Until::AllSent, self.heads(method, bucket, objects), block)
    }

    /// The requests of a complete listing.
    pub(super) fn pages(&self, bucket: &str, objects: usize) -> Vec<Vec<u8>> {
        let targets = (0..objects)
            .step_by(PAGE)
            .map(|first| self.page_target(bucket, first));
        targets
            .map(|target| format!("GET {target} HTTP/1.1\r\nHost: {HOST}\r\n\r\n").into_bytes())
            .collect()
    }

    /// Fails unless the bucket lists exactly the first `objects` keys.
    pub(super) fn check_listing(&self, bucket: &str, objects: usize) -> Result<(), SuiteError> {
        for first in (0..=objects).step_by(PAGE) {
            let response = self.request("GET", &self.page_target(bucket, first), "")?;
            let text = String::from_utf8_lossy(&response);
            if !(first..objects.min(first + PAGE)).map(key).eq(listed_keys(&text)) {
                return Err(SuiteError::Invalid(format!(
                    "{bucket} should list {objects} objects, but the page from object {first} differs"
                )));
            }
        }
        Ok(())
    }

    /// Reads every object, and compares the bytes of one per page.
    pub(super) fn check_contents(&self, bucket: &str, objects: usize) -> Result<(), SuiteError> {
        checked("read every object", self.each("GET", bucket, 0..objects).run()?)?;
        for number in (0..objects).step_by(PAGE) {
            if !self.read(bucket, number)?.ends_with(&noise(KIB_4)) {
                return Err(SuiteError::Invalid(format!(
                    "object {number} of {bucket} has the wrong bytes"
                )));
            }
        }
        Ok(())
    }

    /// The head and body of an object's response.
    pub(super) fn read(&self, bucket: &str, number: usize) -> Result<Vec<u8>, SuiteError> {
        let path = format!("/{bucket}/{}", key(number));
        self.request("GET", &self.cluster.signer.target("GET", &path, &[]), "")
    }

    /// The number of the first object, from `first` on, that one page of a listing lacks.
    pub(super) fn first_missing(&self, bucket: &str, first: usize) -> Result<usize, SuiteError> {
        let response = self.request("GET", &self.page_target(bucket, first), "")?;
        let text = String::from_utf8_lossy(&response);
        let pairs = listed_keys(&text).zip(first..);
        Ok(first
            + pairs
                .take_while(|(listed, number)| key(*number) == *listed)
                .count())
    }

    fn page_target(&self, bucket: &str, first: usize) -> String {
        let after = first.checked_sub(1).map_or_else(|| PREFIX.to_owned(), key);
        let query = [
            ("list-type", "2"),
            ("prefix", PREFIX),
            ("start-after", after.as_str()),
        ];
        self.cluster.signer.target("GET", &format!("/{bucket}"), &query)
    }

    fn request(&self, method: &str, target: &str, body: &str) -> Result<Vec<u8>, SuiteError> {
        request(self.cluster.nodes[0].address, method, target, body)
    }
}

/// The head and body of a successful response.
pub(super) fn request(
    endpoint: impl Into<Endpoint>,
    method: &str,
    target: &str,
    body: &str,
) -> Result<Vec<u8>, SuiteError> {
    let mut stream = endpoint.into().connect_blocking(READ_TIMEOUT)?;
    let length = body.len();
    let request = format!(
        "{method} {target} HTTP/1.1\r\nHost: {HOST}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
    );
    stream.write_all(request.as_bytes())?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response)?;
    if !response.starts_with(b"HTTP/1.1 200") {
        return Err(SuiteError::Invalid(format!(
            "a {method} returned {}",
            String::from_utf8_lossy(&response)
        )));
    }
    Ok(response)
}
