//! Serves a provider's listings from memory, because `s3s-fs` walks the whole bucket for every page.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::sync::{Mutex, OnceLock, PoisonError};

use cluster_tests_provider::{Front, RequestHead, Treatment, operation};

/// The most keys in a page, as on Amazon S3.
pub(super) const PAGE: usize = 1_000;

/// Passes every request until it is [loaded](Self::load). From then on it counts requests and answers ListObjectsV2.
#[derive(Default)]
pub(super) struct Listing {
    /// Keys and sizes, in key order.
    entries: OnceLock<Vec<(String, u64)>>,
    requests: Mutex<BTreeMap<&'static str, u64>>,
}

impl Listing {
    /// Lists the files that are in `bucket` now, and the `KEY SIZE` lines of the file `replicas`.
    pub(super) fn load(&self, bucket: &Path, replicas: &Path) -> io::Result<()> {
        let mut entries = Vec::new();
        add_files(bucket, "", &mut entries)?;
        for line in BufReader::new(File::open(replicas)?).lines() {
            let line = line?;
            let (key, size) = line
                .split_once(' ')
                .ok_or_else(|| io::Error::other("a replica has no size"))?;
            entries.push((key.to_owned(), size.parse::<u64>().map_err(io::Error::other)?));
        }
        entries.sort_unstable();
        self.entries
            .set(entries)
            .map_err(|_| io::Error::other("the listing is already loaded"))
    }

    /// Request counts by S3 operation.
    pub(super) fn requests(&self) -> BTreeMap<&'static str, u64> {
        self.requests
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

impl Front for Listing {
    fn before(&self, request: &RequestHead) -> Treatment {
        let Some(entries) = self.entries.get() else {
            return Treatment::Pass;
        };
        let operation = operation(request);
        let mut requests = self.requests.lock().unwrap_or_else(PoisonError::into_inner);
        *requests.entry(operation).or_default() += 1;
        drop(requests);
        match operation {
            "ListObjectsV2" => Treatment::Answer(200, page(entries, request.uri.query().unwrap_or_default())),
            _ => Treatment::Pass,
        }
    }
}

fn add_files(folder: &Path, prefix: &str, entries: &mut Vec<(String, u64)>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let key = format!("{prefix}{}", entry.file_name().to_string_lossy());
        let metadata = entry.metadata()?;
        if metadata.is_dir() {
            add_files(&entry.path(), &format!("{key}/"), entries)?;
        } else {
            entries.push((key, metadata.len()));
        }
    }
    Ok(())
}

/// The response to a ListObjectsV2 without a delimiter. The continuation token is the page's last key.
fn page(entries: &[(String, u64)], query: &str) -> String {
    let prefix = parameter(query, "prefix").unwrap_or_default();
    let token = parameter(query, "continuation-token");
    let after = token
        .or_else(|| parameter(query, "start-after"))
        .unwrap_or_default();
    let limit = parameter(query, "max-keys").and_then(|text| text.parse::<usize>().ok());
    let first = entries.partition_point(|(key, _)| *key < prefix || *key <= after);
    let mut matching = entries[first..]
        .iter()
        .take_while(|(key, _)| key.starts_with(&prefix));
    let mut xml = String::new();
    let mut last = "";
    for (key, size) in matching.by_ref().take(limit.unwrap_or(PAGE).min(PAGE)) {
        xml += &format!("<Contents><Key>{key}</Key><Size>{size}</Size></Contents>");
        last = key.as_str();
    }
    let is_truncated = matching.next().is_some();
    if is_truncated {
        xml += &format!("<NextContinuationToken>{last}</NextContinuationToken>");
    }
    format!("<ListBucketResult><IsTruncated>{is_truncated}</IsTruncated>{xml}</ListBucketResult>")
}

/// The slash is the only character of Holdfast's keys that a query escapes.
fn parameter(query: &str, name: &str) -> Option<String> {
    let value = query
        .split('&')
        .find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))?;
    Some(value.replace("%2F", "/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_continue_within_the_prefix() {
        let entries = ["a/1", "b/1", "b/2", "c/1"].map(|key| (key.to_owned(), 7));
        assert_eq!(
            page(&entries, "prefix=b%2F&max-keys=1"),
            "<ListBucketResult><IsTruncated>true</IsTruncated><Contents><Key>b/1</Key><Size>7</Size></Contents>\
             <NextContinuationToken>b/1</NextContinuationToken></ListBucketResult>"
        );
        assert_eq!(
            page(&entries, "prefix=b%2F&continuation-token=b%2F1"),
            "<ListBucketResult><IsTruncated>false</IsTruncated><Contents><Key>b/2</Key><Size>7</Size></Contents>\
             </ListBucketResult>"
        );
    }
}
