//! One user's share of a listener's connections.

use std::sync::Arc;
use std::time::Duration;

use raft_trace::requester::Requester;
use raft_trace::shares::Shares;

use super::support::House;
use super::support::ask::{ALICE, Ask, BOB, User, send};

#[tokio::test]
async fn long_transfers_leave_connections_to_other_requests() {
    let house = House::with_books();
    house.gateway.add_bucket("films", "bob");
    let long = vec![7_u8; 300_000];
    house.gateway.store("books", "long", long.clone());
    house.gateway.store("books", "short", "v");
    let connections = Arc::new(Shares::of_connections(4));
    let request = |ask: Ask, user: User| {
        let mut request = ask.sign(user).request;
        let requester = Requester::new(Some(Arc::clone(&connections)), Duration::ZERO);
        request.extensions_mut().insert(requester);
        request
    };
    let respond = |ask: Ask, user: User| Box::pin(send(&house.service, request(ask, user)));
    let mut paused = Vec::new();
    for _ in 0..3 {
        let response = Box::pin(house.service.handle(request(Ask::get("/books/long"), ALICE))).await;
        assert_eq!(response.status(), 200);
        paused.push(response);
    }
    for ask in [Ask::get("/books/long"), Ask::put("/books/new", long.clone())] {
        let refused = respond(ask, ALICE).await;
        refused.expect_error(503, "SlowDown");
        assert_eq!(refused.header("connection"), Some("close"));
        assert!(refused.text().contains("server.max_connections"));
    }
    respond(Ask::get("/books/short"), ALICE).await.expect(200);
    respond(Ask::put("/films/new", long), BOB).await.expect(200);
    drop(paused);
    respond(Ask::get("/books/long"), ALICE).await.expect(200);
}
