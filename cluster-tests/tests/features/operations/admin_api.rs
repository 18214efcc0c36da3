//! The HTTP admin API, called with curl.

use std::net::SocketAddr;
use std::process::Command;

use cluster_tests::port::Port;
use cluster_tests::{Cluster, Store, tools};
use serde_json::Value;

pub(crate) const TOKEN: &str = "canary-admin-token-0123456789";

/// Returns the status and the body, which is null unless it is JSON.
pub(crate) fn curl(address: SocketAddr, token: &str, request: &str, body: &str) -> (u16, Value) {
    let (method, path) = request.split_once(' ').unwrap();
    let mut command = Command::new("curl");
    command.args([
        "--silent",
        "--noproxy",
        "*",
        "--write-out",
        "%{http_code}",
        "-X",
        method,
        "-d",
        body,
    ]);
    command
        .arg("-H")
        .arg(format!("Authorization: Bearer {token}"))
        .args(["-H", "Content-Type: application/json"]);
    let output = tools::succeed(command.arg(format!("http://{address}/admin/api{path}"))).stdout;
    let (body, status) = output.split_at(output.len() - 3);
    (
        str::from_utf8(status).unwrap().parse().unwrap(),
        serde_json::from_slice(body).unwrap_or_default(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn admin_api_serves_its_endpoints_only_with_the_token() {
    let (first, second) = (Store::fs("first"), Store::fs("second"));
    let mut cluster = Cluster::start_over(1, &[&first, &second], "logging: {level: info}\n").await;
    let (address, client) = (cluster.node(0).address(), cluster.client(0));
    client.put("/bucket", "").await.expect(200);
    client.put("/bucket/key", "body").await.expect(200);
    let call = |request: &str, body: &str| curl(address, TOKEN, request, body);
    let (code, refusal) = call("GET /status", "");
    assert_eq!(code, 404);
    assert!(refusal["error"].as_str().unwrap().contains("admin_api.token"));

    cluster
        .node(0)
        .configure("logging:", &format!("admin_api: {{token: {TOKEN}}}\nlogging:"));
    cluster.reload().await;
    assert_eq!(curl(address, "wrong", "GET /status", "").0, 401);
    assert_eq!(call("POST /usage-flush", "").1["status"], "flushed");
    let status = call("GET /status", "").1;
    assert!(
        status["backends"][0]["object_count"] == 1 && status["backends"][0]["api_requests"] != 0,
        "{status}"
    );
    assert_eq!(
        call("GET /object-locations?key=bucket%2Fkey", "").1["locations"][0]["BackendName"],
        "first"
    );
    assert_eq!(
        call("POST /v1/Admin/StatObject", r#"{"bucket":"bucket","key":"key"}"#).1["size"],
        4
    );
    assert!(call("GET /openapi.json", "").1["paths"]["/admin/api/v1/Admin/GetStatus"].is_object());
    let preview = call("DELETE /backends/first?purge=true", "").1;
    assert_eq!(preview["object_count"], 1);
    let token = preview["confirm_token"].as_str().unwrap();
    let confirmed = format!("DELETE /backends/first?purge=true&confirm={token}");
    for (request, body, status) in [
        (
            "POST /v1/Admin/StatObject",
            r#"{"bucket":"bucket","key":"none"}"#,
            404,
        ),
        ("POST /v1/Admin/StatObject", r#"{"buckit":"bucket"}"#, 400),
        ("POST /v1/Admin/StatObject", "{", 400),
        ("POST /v1/Admin/IssueToken", "", 404),
        (
            "POST /v1/Admin/ControlJob",
            r#"{"job":"scrub","action":"JOB_ACTION_RUN"}"#,
            200,
        ),
        ("POST /rotate-encryption-key", r#"{"old_key_id":"nonsense"}"#, 400),
        ("PUT /status", "", 405),
        ("DELETE /backends/first", "", 409),
        (confirmed.as_str(), "", 409),
        ("DELETE /backends/second?purge=true", "", 200),
        ("DELETE /backends/second?purge=true&confirm=wrong", "", 400),
        ("DELETE /backends/none?purge=true", "", 404),
        ("POST /backends/first/drain", "", 202),
        ("GET /backends/first/drain", "", 200),
        ("DELETE /backends/first/drain", "", 200),
    ] {
        let (code, response) = call(request, body);
        assert!(
            code == status && response["error"].is_string() == (status >= 400),
            "{request}: {code} {response}"
        );
    }

    let port = Port::reserve();
    cluster.node_mut(0).stop().await;
    cluster.node(0).configure(
        "admin_api: {",
        &format!("admin_api: {{listen_addr: \"{}\", ", port.address()),
    );
    cluster.run_all().await;
    assert_eq!(call("GET /status", "").1, Value::Null);
    assert_eq!(curl(port.address(), TOKEN, "GET /status", "").0, 200);
    cluster.assert_no_orphans().await;
}
