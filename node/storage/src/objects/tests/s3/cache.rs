//! A warm chunk store gives no access that a cold one would refuse.

use raft_types::named_key::KeyName;

use super::attributes::{over_tls, with_key};
use super::kms::{under, with_keys};
use super::support::House;
use super::support::ask::Ask;

#[tokio::test]
async fn a_disabled_key_stops_cached_reads() {
    let house = with_keys().await;
    let world = house.gateway.world();
    under("red", Ask::put("/books/k", "hello"))
        .ask(&house)
        .await
        .expect(200);
    world.cache_chunks();
    for _ in 0..2 {
        assert_eq!(Ask::get("/books/k").ask(&house).await.body, "hello");
    }
    assert_eq!(world.client_downloads().0, 1);

    let lookups = world.chunks.lookups();
    let key = KeyName::new("red").unwrap();
    world.keys.enable_named(&key, false).await.unwrap();
    let refused = Ask::get("/books/k").ask(&house).await;
    refused.expect_error(400, "InvalidRequest");
    assert_eq!(world.chunks.lookups(), lookups);
}

#[tokio::test]
async fn cached_sse_c_content_needs_its_key() {
    // Only an encrypted bucket uses the store.
    for (house, gets) in [(with_keys().await, 1), (House::with_books(), 3)] {
        let world = house.gateway.world();
        let put = with_key(Ask::put("/books/k", "hello"), "", 1);
        over_tls(&house, put).await.expect(200);
        world.cache_chunks();
        let get = |key| with_key(Ask::get("/books/k"), "", key);
        assert_eq!(over_tls(&house, get(1)).await.body, "hello");

        over_tls(&house, get(2)).await.expect(403);
        over_tls(&house, Ask::get("/books/k")).await.expect(400);
        assert_eq!(over_tls(&house, get(1)).await.body, "hello");
        let copy = Ask::put("/books/copy", "").header("x-amz-copy-source", "books/k");
        over_tls(&house, with_key(copy, "copy-source-", 1))
            .await
            .expect(200);
        assert_eq!(world.client_downloads().0, gets);
    }
}
