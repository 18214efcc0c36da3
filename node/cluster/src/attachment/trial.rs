//! Tests whether a location and its credentials allow every request that a backend needs.

use std::error::Error as _;

use bytes::Bytes;
use node_backend::s3::{Addressing, ProviderResponse, S3Options};
use node_backend::{
    Backend, BackendKey, Body, Error, ErrorKind, GetOptions, KeyPrefix, ListRequest, Listing, Operation,
    PutOptions, Target,
};
use node_config::BackendKind;

const TEXT: &[u8] = b"Holdfast tests this location. This object may be deleted.\n";

/// How the endpoints begin and end at providers that give every bucket a host name, so that path style cures nothing.
/// The domain alone would also match an S3 server on one of their virtual machines.
const VIRTUAL_HOST_ENDPOINTS: [(&str, &str); 7] = [
    ("s3.", ".amazonaws.com"),
    ("s3.", ".backblazeb2.com"),
    ("s3.", ".scw.cloud"),
    ("s3.", ".wasabisys.com"),
    ("storage.", ".googleapis.com"),
    ("", ".r2.cloudflarestorage.com"),
    ("", ".your-objectstorage.com"),
];

/// The result of a trial in which only the delete may have failed.
#[derive(Debug)]
pub enum TrialOutcome {
    /// Every request succeeded.
    Passed,
    /// The test object remains, as it does in a bucket with default retention.
    NotDeleted(Error),
}

/// The part of a trial that changes nothing. A missing key proves little, because a wrong endpoint reports that too.
///
/// # Errors
/// The backend cannot be listed.
pub async fn try_listing(backend: &dyn Backend, prefix: &KeyPrefix) -> Result<(), Error> {
    let request = ListRequest {
        limit: 1,
        ..ListRequest::first(Listing::Objects, prefix.home())
    };
    backend.list(&request).await.map(drop)
}

/// Writes, reads, lists and deletes one small object. The caller has checked that no other cluster owns the prefix.
///
/// # Errors
/// The write, the read or the listing failed.
pub async fn try_writing(backend: &dyn Backend, prefix: &KeyPrefix) -> Result<TrialOutcome, Error> {
    let failed = |why: String| Error::new(ErrorKind::invalid(why), Operation::Put, backend.name());
    let nonce = getrandom::u64().map_err(|error| failed(error.to_string()))?;
    let now = raft_time::wall().duration_since(std::time::UNIX_EPOCH);
    // Named like an object of the capability probe, so that a later probe deletes a leftover.
    let name = format!("probe/{}-{nonce:016x}-trial", now.unwrap_or_default().as_secs());
    let key = BackendKey::system(prefix, &name).map_err(|error| failed(error.to_string()))?;
    let folder = KeyPrefix::parse(key.folder()).map_err(|error| failed(error.to_string()))?;

    let body = Body::from_bytes(Bytes::from_static(TEXT));
    let stored = backend.put(&key, body, PutOptions::default()).await?;
    let found = find(backend, &folder, &key).await;
    let targets = [Target::stored(key, stored.version)];
    let deleted = backend.delete(&targets).await;
    // An empty folder that remains does no harm.
    let _ = backend.tidy(&folder).await;
    found?;
    let deleted: Result<(), Error> = deleted.and_then(|results| results.into_iter().collect());
    Ok(deleted.map_or_else(TrialOutcome::NotDeleted, |()| TrialOutcome::Passed))
}

/// Checks that a read and a listing both show the test object.
async fn find(backend: &dyn Backend, folder: &KeyPrefix, key: &BackendKey) -> Result<(), Error> {
    let corrupt = |operation, what: &'static str| {
        Error::new(ErrorKind::corrupt(what), operation, backend.name()).with_key(key)
    };
    let download = backend.get(key, GetOptions::default()).await?;
    if download.head.size != TEXT.len() as u64 || download.body.collect().await? != TEXT {
        return Err(corrupt(Operation::Get, "it differs from what was just written"));
    }
    let request = ListRequest::first(Listing::Objects, folder.clone());
    let page = backend.list(&request).await?;
    if page.next.is_none() && page.entries.iter().all(|entry| entry.key != key.as_str()) {
        return Err(corrupt(
            Operation::List,
            "the listing omits the object that was just written",
        ));
    }
    Ok(())
}

/// Separates the cause in [`explain_failure`] from the error that shows it.
pub const DETAILS: &str = " (details: ";

/// Describes a failed trial. The cause and the setting to correct come first, if they are known.
pub fn explain_failure(kind: &BackendKind, error: &Error) -> String {
    let details = node_common::chain(error);
    let Some(cause) = likely_cause(kind, error).or_else(|| reported_cause(kind, error)) else {
        return details;
    };
    format!("{cause}{DETAILS}{details})")
}

/// The cause that the provider or the connection has reported.
fn reported_cause(kind: &BackendKind, error: &Error) -> Option<String> {
    if let Some(response) = ProviderResponse::of(error) {
        let advice = match response.advice() {
            None => "check `access_key_id`, `secret_access_key` and the key's permissions",
            // The advice for an unknown code refers to the log, which does not record a trial.
            Some(advice) if !node_common::chain(error).contains(advice) => return None,
            Some(advice) => advice,
        };
        return Some(format!("{advice}; the provider returned {response}"));
    }
    if !kind.is_provider() || !error.is_unsent() || error.budget_refusal().is_some() {
        return None;
    }
    let innermost = std::iter::successors(error.source(), |&cause| cause.source()).last()?;
    Some(format!("cannot connect to `endpoint`: {innermost}"))
}

/// The setting that probably causes `error`, where the provider's response does not show it.
fn likely_cause(kind: &BackendKind, error: &Error) -> Option<String> {
    let BackendKind::S3(options) = kind else {
        return None;
    };
    if error.budget_refusal().is_some() {
        return None;
    }
    if let Some(cause) = bucket_in_endpoint(options) {
        return Some(cause);
    }
    // rustls reports this if the first byte of the response starts no TLS record.
    if error.is_unsent() && node_common::chain(error).contains("InvalidContentType") {
        return Some("this port does not use TLS; correct the port in `endpoint`, or use http://".to_owned());
    }
    let host = options.endpoint.host();
    // The SDK uses path style for an IP address in any case.
    let is_address = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>().is_ok();
    let is_virtual = options.addressing == Addressing::VirtualHost && !is_address;
    let has_virtual_hosts = VIRTUAL_HOST_ENDPOINTS
        .iter()
        .any(|&(start, end)| host.starts_with(start) && host.ends_with(end));
    let may_need_path_style = is_virtual && !has_virtual_hosts;
    // Any response but a plain denial gives its own reason.
    let has_reason = ProviderResponse::of(error).is_some_and(|response| response.advice().is_some());
    match (error.operation(), error.kind()) {
        (Operation::Put, ErrorKind::Denied) if !has_reason => Some(
            "reads work but writes do not, so the access key may be read-only, or the account has reached a usage cap"
                .to_owned(),
        ),
        (Operation::Get | Operation::List, _) if may_need_path_style && is_misaddressed(error) => Some(format!(
            "requests go to {}.{host}; check `bucket` and `endpoint`, and if the provider has no host name per \
             bucket, set `force_path_style: true` (--path-style true)",
            options.bucket
        )),
        _ => None,
    }
}

/// A provider without virtual hosts is unreachable under that name, or takes the key's first segment for the bucket.
fn is_misaddressed(error: &Error) -> bool {
    let text = node_common::chain(error);
    error.is_unsent()
        || ["NoSuchBucket", "InvalidBucketName"]
            .iter()
            .any(|code| text.contains(code))
}

/// The remedy for an endpoint that includes the bucket, as the URLs in some providers' consoles do.
pub fn bucket_in_endpoint(options: &S3Options) -> Option<String> {
    let S3Options { endpoint, bucket, .. } = options;
    if endpoint
        .canonical()
        .trim_end_matches('/')
        .ends_with(&format!("/{bucket}"))
    {
        return Some(format!(
            "`endpoint` ends in the bucket's name; remove /{bucket} from it"
        ));
    }
    let is_in_host = endpoint.host().starts_with(&format!("{bucket}."));
    is_in_host
        .then(|| format!("`endpoint` may start with the bucket's name; if so, remove `{bucket}.` from it"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use node_backend::fault::{Fault, Faulty, Script, When};
    use node_backend::memory::MemoryBackend;
    use node_config::ClusterSettings;
    use raft_types::BackendName;

    use super::*;

    fn name() -> BackendName {
        BackendName::new("cloud").unwrap()
    }

    /// The result of a trial with one fault, and the number of objects that it leaves.
    async fn trial(operation: Operation, fault: Fault) -> (Result<TrialOutcome, Error>, usize) {
        let script = Script::seeded(1);
        script.on(operation, When::Always, fault);
        let backend = Faulty::new(MemoryBackend::new(name()), script);
        let outcome = try_writing(&backend, &KeyPrefix::root()).await;
        (outcome, backend.inner().keys().len())
    }

    #[tokio::test]
    async fn trial_leaves_no_version_behind() {
        let backend = MemoryBackend::versioned(name());
        let outcome = try_writing(&backend, &KeyPrefix::root()).await;
        assert!(matches!(outcome, Ok(TrialOutcome::Passed)), "{outcome:?}");
        assert_eq!(backend.stored_bytes(), 0);
    }

    #[tokio::test]
    async fn only_the_delete_may_fail() {
        let denied = || Fault::FailBefore(|| ErrorKind::Denied);
        for (operation, fault) in [
            (Operation::Put, denied()),
            (Operation::Get, denied()),
            (Operation::Get, Fault::FlipBit { at: 0 }),
            (Operation::List, denied()),
            (
                Operation::List,
                Fault::Omit {
                    every: std::num::NonZeroUsize::MIN,
                },
            ),
        ] {
            let (outcome, left) = trial(operation, fault).await;
            assert_eq!((outcome.unwrap_err().operation(), left), (operation, 0));
        }
        let (outcome, left) = trial(Operation::Delete, denied()).await;
        assert!(matches!(outcome, Ok(TrialOutcome::NotDeleted(_))), "{outcome:?}");
        assert_eq!(left, 1);
    }

    #[test]
    fn failed_connection_starts_with_its_cause() {
        let settings = "backends: [{name: cloud, endpoint: 'https://127.0.0.1:9000', bucket: store}]";
        let settings = ClusterSettings::read(settings).unwrap();
        for (source, expected) in [
            (
                "received corrupt message of type InvalidContentType",
                "this port does not use TLS;",
            ),
            (
                "connection refused",
                "cannot connect to `endpoint`: connection refused (details: ",
            ),
        ] {
            let error = Error::new(ErrorKind::Unavailable, Operation::Get, &Arc::new(name()));
            let text = explain_failure(&settings.backends[0].kind, &error.with_source(source).unsent());
            assert!(text.starts_with(expected), "{text}");
        }
    }

    #[test]
    fn failure_names_the_likely_setting() {
        let error = |kind, operation| Error::new(kind, operation, &Arc::new(name()));
        let unreachable = || error(ErrorKind::Unavailable, Operation::Get).unsent();
        let no_bucket = || error(ErrorKind::Denied, Operation::Get).with_source("404, NoSuchBucket");
        for (endpoint, error, expected) in [
            ("https://s3.eu-central-1.amazonaws.com", no_bucket(), None),
            ("https://s3.eu-centrall-1.amazonaws.com", unreachable(), None),
            (
                "https://minio.elb.amazonaws.com",
                unreachable(),
                Some("force_path_style"),
            ),
            ("https://s3.test", no_bucket(), Some("check `bucket`")),
            (
                "https://s3.test/store/",
                error(ErrorKind::Denied, Operation::List),
                Some("remove /store"),
            ),
            ("https://store.s3.test", unreachable(), Some("remove `store.`")),
            ("https://s3.test", unreachable(), Some("force_path_style")),
            (
                "https://s3.test",
                error(ErrorKind::Denied, Operation::Put),
                Some("read-only"),
            ),
            ("https://s3.test", error(ErrorKind::Denied, Operation::Get), None),
            ("http://127.0.0.1:1", unreachable(), None),
        ] {
            let yaml = format!("backends: [{{name: cloud, endpoint: '{endpoint}', bucket: store}}]");
            let settings = ClusterSettings::read(&yaml).unwrap();
            let cause = likely_cause(&settings.backends[0].kind, &error);
            assert_eq!(cause.is_some(), expected.is_some(), "{endpoint}: {cause:?}");
            assert!(
                cause.unwrap_or_default().contains(expected.unwrap_or_default()),
                "{endpoint}"
            );
        }
    }
}
