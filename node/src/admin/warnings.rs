//! Returns warnings in the response metadata, for calls whose released messages have no field for them.

use std::cell::RefCell;

use axum::response::Response;
use http::HeaderValue;

const HEADER: &str = "holdfast-warning";

/// gRPC clients refuse large metadata.
const LIMIT: usize = 10;

tokio::task_local! {
    static WARNINGS: RefCell<Vec<String>>;
}

/// Adds warnings to the response of the current call, if there is one.
pub(super) fn add(warnings: impl IntoIterator<Item = String>) {
    let _ = WARNINGS.try_with(|all| all.borrow_mut().extend(warnings));
}

/// Runs a call, and attaches its warnings. The HTTP API calls gRPC in turn, so they also go to the enclosing call.
pub(super) async fn attach_to(call: impl Future<Output = Response>) -> Response {
    let collecting = async { (call.await, WARNINGS.with(RefCell::take)) };
    let (mut response, warnings) = WARNINGS.scope(RefCell::default(), collecting).await;
    for value in warnings.iter().take(LIMIT).flat_map(HeaderValue::try_from) {
        response.headers_mut().append(HEADER, value);
    }
    add(warnings);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn warnings_reach_the_enclosing_response() {
        let inner = attach_to(async {
            add(["weaker".to_owned()]);
            Response::default()
        });
        let outer = attach_to(async {
            assert_eq!(inner.await.headers()[HEADER], "weaker");
            Response::default()
        });
        assert_eq!(outer.await.headers()[HEADER], "weaker");
    }
}
