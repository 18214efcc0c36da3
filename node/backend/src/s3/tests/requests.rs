//! Tests of the requests that the backend sends.

use super::*;
use crate::timeout::Timeout;

#[tokio::test]
async fn each_call_is_one_request_and_connections_are_used_again() {
    let rig = Rig::new().await;
    rig.probe().await;
    assert_eq!(rig.put("a", whole()).await.unwrap().evidence, proved());
    assert_eq!(rig.put("b", streamed()).await.unwrap().evidence, proved());
    assert_eq!(rig.operations(), ["PutObject"; 2]);

    let before = rig.provider.connections();
    for _ in 0..50 {
        assert_eq!(rig.read("b", GetOptions::default()).await.unwrap(), BODY);
    }
    assert_eq!(rig.operations(), ["GetObject"; 50]);
    // One may still be on its way back to the pool when the next is wanted.
    assert!(rig.provider.connections() - before <= 2);

    rig.list(Listing::Versions).await.unwrap();
    rig.list(Listing::Incomplete).await.unwrap();
    assert_eq!(rig.delete(&["a", "b"]).await, ["ok"; 2]);
    assert_eq!(rig.delete(&["a"]).await, ["ok"]);
    assert_eq!(
        rig.operations(),
        ["ListObjectsV2", "DeleteObjects", "DeleteObject"]
    );
}

#[tokio::test]
async fn the_connection_of_a_refused_put_is_not_used_again() {
    let rig = Rig::new().await;
    rig.probe().await;
    rig.on("PutObject", Treatment::error(403, "AccessDenied"));
    for _ in 0..30 {
        assert_eq!(label(rig.put("a", whole()).await), "denied");
    }
    assert!(rig.provider.connections() >= 30);
}

#[tokio::test]
async fn signatures_cover_bodies_unless_told_otherwise() {
    let sha256 = "84d89877f0d4041efb6bf91a16f0248f2fd573e6af05c19f96bedb9f882f7882";
    for (payload, expected) in [
        (
            Payload::Signed,
            [sha256, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER"],
        ),
        (
            Payload::Unsigned,
            ["UNSIGNED-PAYLOAD", "STREAMING-UNSIGNED-PAYLOAD-TRAILER"],
        ),
    ] {
        let rig = Rig::with(|options| options.payload = payload).await;
        rig.probe().await;
        for (body, expected) in [whole(), streamed()].into_iter().zip(expected) {
            rig.put(expected, body).await.unwrap();
            let headers = rig.seen().remove(0).headers;
            assert_eq!(headers["x-amz-content-sha256"], expected);
            assert!(headers.contains_key("content-length"), "{headers:?}");
        }
    }
}

#[tokio::test]
async fn chunks_are_independent_of_pieces() {
    for payload in [Payload::Signed, Payload::Unsigned] {
        let rig = Rig::with(|options| options.payload = payload).await;
        assert_eq!(rig.probe().await.checksums, ChecksumSupport::Trailer);
        for (length, piece) in [(1, 1), (65_536, 1000), (65_537, 65_537), (200_000, 65_552)] {
            let bytes: Vec<u8> = (0..251).cycle().take(length).collect();
            let pieces: Vec<_> = bytes.chunks(piece).map(Bytes::copy_from_slice).map(Ok).collect();
            let body = Body::from_stream(length as u64, stream::iter(pieces));
            let name = length.to_string();
            let stored = rig.put(&name, body).await.unwrap();
            assert_eq!(
                stored.evidence,
                Evidence::Crc64(Crc64(crc_fast::crc64_nvme(&bytes)))
            );
            assert!(rig.read(&name, GetOptions::default()).await.unwrap() == bytes);
        }
    }
}

/// The heads of the requests of a probe and of one call of each kind, as text.
async fn all_requests(rig: Rig) -> String {
    assert_eq!(rig.put("a", whole()).await.unwrap().evidence, proved());
    assert_eq!(rig.put("b", streamed()).await.unwrap().evidence, proved());
    assert_eq!(rig.read("b", GetOptions::default()).await.unwrap(), BODY);
    assert_eq!(rig.delete(&["a", "b"]).await, ["ok"; 2]);
    format!("{:#?}", rig.seen())
}

#[tokio::test]
async fn checksums_and_headers_of_the_sdk_can_be_left_out() {
    let usual = all_requests(Rig::new().await).await;
    let unchecked = all_requests(Rig::with(|options| options.checksums = Checksums::Disabled).await).await;
    for word in ["checksum", "aws-chunked"] {
        assert!(
            usual.contains(word) && !unchecked.contains(word),
            "{word}: {unchecked}"
        );
    }
    let stripped = all_requests(Rig::with(|options| options.sdk_headers = SdkHeaders::Stripped).await).await;
    for word in ["amz-sdk", "x-amz-user-agent", "x-id="] {
        assert!(
            usual.contains(word) && !stripped.contains(word),
            "{word}: {stripped}"
        );
    }
}

/// Holds the address of a put by the SDK against that of a direct one, and both against the URL of the bucket.
async fn assert_addressed(options: S3Options, bucket: &str) {
    let key = key("a b/+%~*ü");
    let expected = format!("{bucket}/a%20b/%2B%25~%2A%C3%BC");
    let backend = S3Backend::open(backend_name(), options, keys(), PATIENCE)
        .await
        .unwrap();
    assert!(!format!("{backend:?}").contains(SECRET_KEY));
    // Stopped before it is sent: nobody has these names.
    let request = backend.put_request(&key).customize();
    let request = request.map_request(|request| Err(std::io::Error::other(request.uri().to_owned())));
    let stopped = format!("{:?}", backend.answer(Operation::Put, request.send()).await);
    // Its scheme is set by the connector.
    let (_, place) = expected.split_once("://").unwrap();
    assert!(stopped.contains(&format!("://{place}?")), "{stopped}");
    let call = direct::Call {
        method: http::Method::PUT,
        key: &key,
        headers: &[],
        body: Bytes::new(),
    };
    let request = backend.signer.request(call).await.unwrap();
    assert_eq!(request.uri().to_string(), expected);
    assert_eq!(request.headers()["content-length"], "0");
}

#[tokio::test]
async fn path_and_virtual_host_addressing_build_bucket_urls() {
    for (endpoint, addressing, bucket) in [
        (
            "http://s3.example.com",
            Addressing::Path,
            "http://s3.example.com/store",
        ),
        (
            "http://s3.example.com/under",
            Addressing::VirtualHost,
            "http://store.s3.example.com/under",
        ),
        (
            "http://s3.example.com:80/",
            Addressing::VirtualHost,
            "http://store.s3.example.com",
        ),
        (
            "http://s3.example.com:81/under",
            Addressing::Path,
            "http://s3.example.com:81/under/store",
        ),
        (
            "http://[::1]:81",
            Addressing::VirtualHost,
            "http://[::1]:81/store",
        ),
    ] {
        let options = S3Options {
            addressing,
            ..options(endpoint)
        };
        assert_addressed(options, bucket).await;
    }
}

#[tokio::test]
async fn a_bucket_with_a_dot_is_named_in_the_path_whatever_is_signed() {
    for endpoint in ["https://s3.example.com", "http://s3.example.com"] {
        for payload in [Payload::Signed, Payload::Unsigned] {
            let options = S3Options {
                // With a label of under three letters the SDK would choose the path by itself.
                bucket: "our.backups".to_owned(),
                addressing: Addressing::VirtualHost,
                payload,
                ..options(endpoint)
            };
            assert_addressed(options, &format!("{endpoint}/our.backups")).await;
        }
    }
}

#[tokio::test]
async fn a_provider_that_hangs_is_given_up_and_lets_go_of_the_body() {
    let rig = Rig::new().await;
    rig.probe().await;
    rig.when(|_| true, Treatment::Delay(PATIENCE * 10));
    let backend = Timeout::new(rig.backend, Duration::from_millis(200));
    let key = key("a");
    assert_eq!(
        label(backend.get(&key, GetOptions::default()).await),
        "unavailable"
    );

    let (mut writer, body) = Body::channel(1 << 30);
    let feeding = async {
        let (piece, mut fed) = (Bytes::from(vec![0; 1 << 20]), 0);
        while writer.write(piece.clone()).await.is_ok() {
            fed += 1;
        }
        fed
    };
    let both = async { tokio::join!(backend.put(&key, body, PutOptions::default()), feeding) };
    let (stored, fed) = tokio::time::timeout(PATIENCE / 2, both).await.unwrap();
    assert_eq!(label(stored), "unavailable");
    assert!(fed < 64, "{fed} MiB were taken for a provider that takes nothing");
}
