//! Returns warnings in the response metadata, for calls whose messages have no field for them.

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
pub fn add(warnings: impl IntoIterator<Item = String>) {
    let _ = WARNINGS.try_with(|all| {
        let mut all = all.borrow_mut();
        for warning in warnings {
            if !all.contains(&warning) {
                all.push(warning);
            }
        }
    });
}

/// Runs a call, and attaches its warnings. The HTTP API calls gRPC in turn, so they also go to the enclosing call.
pub async fn attach_to(call: impl Future<Output = Response>) -> Response {
    let (mut response, warnings) = collect(call).await;
    for value in warnings
        .iter()
        .take(LIMIT)
        .flat_map(|warning| HeaderValue::try_from(format!("{warning:.600}").into_bytes()))
    {
        response.headers_mut().append(HEADER, value);
    }
    add(warnings);
    response
}

/// Runs a call, and returns its warnings with its result.
pub async fn collect<T>(call: impl Future<Output = T>) -> (T, Vec<String>) {
    WARNINGS
        .scope(RefCell::default(), async {
            (call.await, WARNINGS.with(RefCell::take))
        })
        .await
}

/// Prints the warnings of a response for the user of a command, and returns its message.
pub fn print<T>(response: tonic::Response<T>) -> T {
    print_new(response.metadata(), &[]);
    response.into_inner()
}

/// Leaves out those that are `printed` already.
pub fn print_new(metadata: &tonic::metadata::MetadataMap, printed: &[String]) {
    for value in metadata.get_all(HEADER) {
        let warning = String::from_utf8_lossy(value.as_encoded_bytes());
        if !printed.iter().any(|known| known.starts_with(&*warning)) {
            eprintln!("holdfast: warning: {}", node_common::human::printable(&warning));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn non_ascii_warning_is_attached() {
        let call = attach_to(async {
            add(["prefix café".to_owned()]);
            Response::default()
        });
        assert_eq!(call.await.headers()[HEADER].as_bytes(), "prefix café".as_bytes());
    }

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
