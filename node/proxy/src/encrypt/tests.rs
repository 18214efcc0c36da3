use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use futures_util::TryStreamExt;
use node_crypto::envelope::{CHUNK, Part};

use super::chunks::Chunks;
use super::*;

/// Serves one multipart object.
struct OneObject {
    stored: Bytes,
    tag: String,
    requests: AtomicUsize,
}

impl Provider for OneObject {
    fn send(&self, request: Forward) -> BoxFuture<'_, Result<Response, Failure>> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        let range = text(&request.headers, "range").unwrap_or_default();
        let range = api::s3::proxy::resolve_range(range, self.stored.len() as u64).unwrap();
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
    // The third adds up as if its parts were equal, so the search guesses wrong.
    for lengths in [
        vec![0],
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
async fn equal_parts_take_three_probes_once() {
    let (encrypting, provider, _) = object(&[100; 1000], |_| {}).await;
    for expected in [4, 5] {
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
