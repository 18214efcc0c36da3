//! Quick tests against the provider double. The conformance suite runs against it in `servers`.

use cluster_tests_provider::{Dialect, Double, Fault};

use super::*;

/// A double in front of `s3s-fs`.
pub(super) struct RunningDouble {
    double: Arc<Double>,
    _provider: Provider,
    _root: TempDir,
}

pub(super) async fn open_double(dialect: Dialect, payload: Payload) -> (S3Backend, RunningDouble) {
    let (root, double) = (TempDir::new().unwrap(), Arc::new(Double::new(dialect)));
    let anywhere = "127.0.0.1:0".parse().unwrap();
    let provider = Provider::start_at(root.path(), anywhere, Arc::<Double>::clone(&double)).unwrap();
    let options = S3Options {
        payload,
        ..options(&format!("http://{}", provider.address()))
    };
    let backend = S3Backend::open(backend_name(), options, keys(), PATIENCE)
        .await
        .unwrap();
    let running = RunningDouble {
        double,
        _provider: provider,
        _root: root,
    };
    (backend, running)
}

#[tokio::test]
async fn every_dialect_is_probed_and_stores_and_frees_objects() {
    use ChecksumSupport::{Header, Trailer};
    use CreateSupport::{Refused, Unchecked};
    use Payload::{Signed, Unsigned};

    for (dialect, payload, create, checksums) in [
        (Dialect::Aws, Unsigned, Refused, Trailer),
        (Dialect::AwsRetention, Unsigned, Refused, Trailer),
        (Dialect::R2, Unsigned, Refused, Trailer),
        (Dialect::R2, Signed, Refused, Header),
        (Dialect::B2, Unsigned, Unchecked, Trailer),
        (Dialect::B2Retention, Unsigned, Unchecked, Trailer),
        (Dialect::Oci, Unsigned, Refused, Header),
        (Dialect::Gcs, Unsigned, Refused, ChecksumSupport::None),
        (Dialect::Hetzner, Unsigned, Refused, ChecksumSupport::None),
        (Dialect::Wasabi, Unsigned, Refused, ChecksumSupport::None),
    ] {
        println!("{dialect:?}, {payload:?}");
        let (backend, _running) = open_double(dialect, payload).await;
        let found = backend.probe().await.unwrap().unwrap();
        assert_eq!((found.create, found.checksums), (create, checksums));

        let mut targets = Vec::new();
        for (key, body) in [(key("whole"), whole()), (key("streamed"), streamed())] {
            let stored = backend.put(&key, body, PutOptions::default()).await.unwrap();
            assert_eq!(stored.evidence, proved());
            let download = backend.get(&key, GetOptions::default()).await.unwrap();
            assert_eq!(download.body.collect().await.unwrap(), BODY);
            targets.push(Target::stored(key, stored.version));
        }
        for outcome in backend.delete(&targets).await.unwrap() {
            outcome.unwrap();
        }
        let everything = ListRequest::first(Listing::Versions, KeyPrefix::root());
        let left = backend.list(&everything).await.unwrap().entries;
        assert!(left.is_empty(), "{left:?}");
    }
}

#[tokio::test]
async fn throttling_is_reported_with_its_delay_after_one_request() {
    let (backend, running) = open_double(Dialect::Aws, Payload::Unsigned).await;
    running.double.set_fault(Fault::SlowDown { seconds: 60 });
    let error = backend.get(&key("a"), GetOptions::default()).await.unwrap_err();
    assert!(
        matches!(error.kind(), ErrorKind::Throttled { retry_after: Some(delay) } if delay.as_secs() == 60),
        "{error:?}"
    );
    assert_eq!(running.double.usage().requests["GET"], 1);
}
