use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use futures_util::TryStreamExt;
use node_crypto::envelope::{CHUNK, OVERHEAD, Part};
use proptest::{prop_assert, proptest};

use super::chunks::Chunks;
use super::*;

/// Serves one multipart object.
struct OneObject {
    stored: Bytes,
    tag: String,
    requests: AtomicUsize,
    is_archived: AtomicBool,
}

impl Provider for OneObject {
    fn send(&self, request: Forward) -> BoxFuture<'_, Result<Response, Failure>> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        if request.method == Method::GET && self.is_archived.load(Ordering::Relaxed) {
            return Box::pin(async { Ok(read::archived()) });
        }
        let range = text(&request.headers, "range").unwrap_or_default();
        let range = api_s3::s3::proxy::resolve_range(range, self.stored.len() as u64).unwrap();
        let body = range.map_or(self.stored.clone(), |range| {
            self.stored
                .slice(range.offset as usize..)
                .split_to(range.length as usize)
        });
        let response = http::Response::builder()
            .header(KEY_TAG, &self.tag)
            .header("etag", "e")
            .header("content-length", body.len());
        Box::pin(async { Ok(response.body(body.into()).unwrap()) })
    }
}

/// An object in parts of these lengths, stored after `tamper`, and its plaintext.
async fn object(lengths: &[u64], tamper: fn(&mut Vec<Vec<u8>>)) -> (Encrypting, Arc<OneObject>, Vec<u8>) {
    let keys = EnvelopeKeys::new("seed", std::iter::empty(), false);
    let (wrapped, mut plaintext, mut parts) = (keys.generate().unwrap(), Vec::new(), Vec::new());
    for (number, length) in (1..).zip(lengths) {
        let bytes: Vec<_> = (0..*length)
            .map(|offset| (offset % 251) as u8 ^ number as u8)
            .collect();
        plaintext.extend_from_slice(&bytes);
        let part = Chunks::encrypt(bytes.into(), keys.data_key(&wrapped).unwrap(), number).unwrap();
        parts.push(part.collect(usize::MAX).await.unwrap().to_vec());
        assert_eq!(
            parts.last().unwrap().len() as u64,
            Part {
                number,
                length: *length
            }
            .stored_length()
        );
    }
    tamper(&mut parts);
    let tag = format!("1m:{}", hex::encode(wrapped.0));
    let provider = Arc::new(OneObject {
        stored: parts.concat().into(),
        tag,
        requests: AtomicUsize::new(0),
        is_archived: AtomicBool::new(false),
    });
    let options = EncryptionOptions {
        keys,
        legacy_tags: Vec::new(),
        legacy_memory: 0,
        refuses_plaintext: false,
    };
    (
        Encrypting::new(Arc::<OneObject>::clone(&provider), options),
        provider,
        plaintext,
    )
}

async fn get(encrypting: &Encrypting, range: Option<(usize, usize)>) -> Result<Vec<u8>, Failure> {
    let mut request = Forward::new(Method::GET, "bucket", "key");
    request.headers.extend(
        range.map(|(first, last)| (header::RANGE, format!("bytes={first}-{last}").try_into().unwrap())),
    );
    let body = encrypting.send(request).await?.into_body();
    let bytes = body.stream.try_collect::<Vec<_>>().await?.concat();
    assert_eq!(Some(bytes.len() as u64), body.length);
    Ok(bytes)
}

#[tokio::test]
async fn every_range_of_any_part_sizes_reads_back() {
    let chunks = |counts: &[u64]| counts.iter().map(|count| count * CHUNK).collect::<Vec<_>>();
    for lengths in [
        vec![0],
        // Stored in as many bytes as five equal parts, but with one chunk less.
        vec![CHUNK + 1, CHUNK + 1, CHUNK, CHUNK + 40, CHUNK + 1, 100],
        vec![0, 99_999, 0, 1],
        vec![70_000, 1, 140_001, 0],
        chunks(&[2, 2, 3, 1, 2, 1]),
        vec![70_000; 6],
        chunks(&[2, 2, 2, 2, 3]),
    ] {
        let (_, _, plaintext) = object(&lengths, |_| {}).await;
        let ranges = (0..plaintext.len())
            .step_by(50_000)
            .map(|first| Some((first, (first + 99_999).min(plaintext.len() - 1))));
        for range in ranges.chain([None]) {
            let expected = range.map_or(&plaintext[..], |(first, last)| &plaintext[first..=last]);
            assert!(
                get(&object(&lengths, |_| {}).await.0, range).await.unwrap() == expected,
                "{lengths:?} {range:?}"
            );
        }
    }
}

#[tokio::test]
async fn each_part_is_probed_once() {
    let (encrypting, provider, _) = object(&[100; 1000], |_| {}).await;
    for expected in [1001, 1002] {
        get(&encrypting, None).await.unwrap();
        assert_eq!(provider.requests.load(Ordering::Relaxed), expected);
    }
}

#[tokio::test]
async fn changed_swapped_and_cut_parts_are_noticed() {
    let tampers: [fn(&mut Vec<Vec<u8>>); 3] = [
        |parts| parts[2][69_000] ^= 1,
        |parts| parts.swap(2, 3),
        |parts| parts[4].truncate(66_000),
    ];
    for tamper in tampers {
        assert_eq!(
            get(&object(&[70_000; 5], tamper).await.0, None).await,
            Err(DAMAGED)
        );
    }
}

proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(48))]

    /// Moves stored bytes between neighbours of equal size, so that the later parts stay at regular offsets.
    #[test]
    fn any_part_sizes_read_back(
        usual in CHUNK - 2..CHUNK + 3,
        shifts in proptest::collection::vec(proptest::sample::select(vec![0, 0, 1, OVERHEAD + 1, OVERHEAD + 2, 60_000]), 1..5),
        last_part in 0..2 * CHUNK,
        from in 0..1_usize << 20,
        length in 0..200_000_usize,
    ) {
        let stride = Part { number: 1, length: usual }.stored_length();
        let lengths: Vec<_> = shifts
            .iter()
            .flat_map(|shift| [stride - shift, stride + shift])
            .map(|stored| Part::stored_in(1, stored).map_or(usual, |part| part.length))
            .chain([last_part])
            .collect();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (encrypting, _, plaintext) = runtime.block_on(object(&lengths, |_| {}));
        let first = from % plaintext.len();
        let last = (first + length).min(plaintext.len() - 1);
        let range = runtime.block_on(get(&encrypting, Some((first, last)))).unwrap();
        prop_assert!(range == plaintext[first..=last]);
        let whole = runtime.block_on(get(&encrypting, None)).unwrap();
        prop_assert!(whole == plaintext);
    }
}

#[tokio::test]
async fn part_numbers_may_have_gaps() {
    let (encrypting, _, mut plaintext) = object(&[100; 6], |parts| parts[3].clear()).await;
    plaintext.drain(300..400);
    assert_eq!(get(&encrypting, None).await, Ok(plaintext));
}

#[tokio::test]
async fn archived_object_answers_head() {
    let (encrypting, provider, plaintext) = object(&[CHUNK, 3], |_| {}).await;
    provider.is_archived.store(true, Ordering::Relaxed);
    let head = encrypting
        .send(Forward::new(Method::HEAD, "bucket", "key"))
        .await
        .unwrap();
    assert_eq!(head.headers()["content-length"], plaintext.len().to_string());
    let error = get(&encrypting, Some((0, 1))).await.unwrap();
    assert!(String::from_utf8(error).unwrap().contains("InvalidObjectState"));
}

#[tokio::test]
async fn outdated_if_range_returns_everything() {
    let (encrypting, _, _) = object(&[100], |_| {}).await;
    for (etag, length) in [("e-0", 2), ("other-0", 100)] {
        let mut request = Forward::new(Method::GET, "bucket", "key");
        request
            .headers
            .insert(header::RANGE, HeaderValue::from_static("bytes=0-1"));
        request
            .headers
            .insert(header::IF_RANGE, HeaderValue::from_static(etag));
        let response = encrypting.send(request).await.unwrap();
        assert_eq!(response.body().length, Some(length));
    }
}
