//! A request for an unimplemented feature never runs as a simpler operation.

use http::Method;

use super::{house, untouched};
use crate::objects::tests::s3::support::ask::{ALICE, Ask, send};

#[tokio::test]
async fn unsupported_subresource_returns_501() {
    let house = house();
    let everywhere = ["torrent", "restore", "select", "uploadid", "Uploads", "versionid"];
    let on_writes = ["attributes", "versions", "logging"];
    for method in [Method::GET, Method::PUT, Method::DELETE, Method::POST] {
        let mut queries: Vec<_> = everywhere.to_vec();
        if method != Method::GET {
            queries.extend(on_writes);
        }
        let mut queries: Vec<_> = queries
            .iter()
            .flat_map(|name| ["", "=", "=x"].map(|value| format!("{name}{value}")))
            .collect();
        match method {
            Method::GET => {}
            Method::DELETE => queries.extend(["acl", "lifecycle-typo"].map(String::from)),
            _ => queries.extend(["notification", "versionId=1", "lifecycle-typo"].map(String::from)),
        }
        for query in queries {
            for level in ["/books", "/books/k"] {
                let is_built = match level {
                    "/books" => method == Method::PUT && query == "notification",
                    _ => method == Method::POST && query.starts_with("restore"),
                };
                if is_built {
                    continue;
                }
                let body = if method == Method::PUT { "new" } else { "" };
                let answer = Ask::new(method.clone(), &format!("{level}?{query}"))
                    .body(body)
                    .ask(&house)
                    .await;
                answer.expect_error(501, "NotImplemented");
            }
        }
    }
    assert!(house.gateway.state().calls.is_empty());
    untouched(&house);
}

#[tokio::test]
async fn force_delete_header_deletes_nothing() {
    let house = house();
    let answer = Ask::new(Method::DELETE, "/books/k")
        .header("x-minio-force-delete", "true")
        .ask(&house)
        .await;
    answer.expect_error(501, "NotImplemented");
    assert!(house.gateway.state().calls.is_empty());
    untouched(&house);
}

#[tokio::test]
async fn other_services_and_methods_never_reach_the_gateway() {
    let house = house();
    for (method, target, status) in [
        (Method::POST, "/?Action=AssumeRole&Version=2011-06-15", 501),
        (Method::POST, "/", 405),
        (Method::PATCH, "/books/k", 405),
        (Method::POST, "/books", 411),
        (Method::OPTIONS, "/books/k", 400),
        (Method::CONNECT, "/books/k", 405),
        (Method::TRACE, "/books/k", 405),
        (Method::from_bytes(b"PROPFIND").unwrap(), "/books", 405),
        (Method::from_bytes(b"get").unwrap(), "/books/k", 405),
    ] {
        for request in [
            Ask::new(method.clone(), target).unsigned(),
            Ask::new(method.clone(), target).sign(ALICE).request,
        ] {
            let answer = send(&house.service, request).await;
            assert_eq!(answer.status, status, "{method} {target}");
            assert_eq!(
                answer.header("allow").is_some(),
                status == 405,
                "{method} {target}"
            );
        }
    }
    assert!(house.gateway.state().calls.is_empty());
    untouched(&house);
}
