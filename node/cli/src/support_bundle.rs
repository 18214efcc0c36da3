//! `holdfast admin cluster support-bundle`.

use std::path::Path;
use std::time::Duration;

use api_admin::proto::diagnosis_client::DiagnosisClient;
use api_admin::proto::{GetStatusRequest, GetSupportReportRequest};
use api_admin::{AdminConnection, CallError};
use node_common::human::{printable, printable_json};
use node_server::pki::{Existing, write_file};
use serde::Serialize;
use serde_json::{Value, json};

use crate::AdminError;

pub(crate) async fn write(node: &AdminConnection, file: &Path, limit: Duration) -> Result<(), AdminError> {
    if file.exists() {
        return Err(AdminError::other("the file already exists; choose another name"));
    }
    let mut client = DiagnosisClient::new(node.channel()).max_decoding_message_size(usize::MAX);
    let request = GetSupportReportRequest::default();
    let report = client.get_support_report(request).await?.into_inner();
    for node in &report.nodes {
        if let Some(error) = &node.error {
            warn(&format!("node {}", node.node), error);
        }
    }
    let mut bundle = serde_json::to_value(report)?;
    bundle["created"] = json!(raft_time::timestamp().to_string());
    let status = async {
        let response = node.admin().get_status(GetStatusRequest {}).await?;
        Ok::<_, CallError>(response.into_inner())
    };
    bundle["status"] = part("status", limit, Box::pin(status)).await;
    bundle["jobs"] = part("jobs", limit, Box::pin(crate::jobs::list(node))).await;
    let json = printable_json(&format!("{bundle:#}\n"));
    write_file(file, &json, 0o600, Existing::Keep).map_err(AdminError::other)?;
    let file = file.display();
    eprintln!("holdfast: wrote {file}; it has names and addresses, so read it before you share it");
    Ok(())
}

/// A failed part is replaced by its error, because a broken cluster needs the rest most.
async fn part<T: Serialize>(
    name: &str,
    limit: Duration,
    call: impl Future<Output = Result<T, CallError>>,
) -> Value {
    let error = match tokio::time::timeout(limit, call).await {
        Ok(Ok(response)) => return json!(response),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "no response within --timeout".to_owned(),
    };
    warn(name, &error);
    json!({ "error": error })
}

fn warn(part: &str, error: &str) {
    eprintln!("holdfast: warning: {}", printable(&format!("{part}: {error}")));
}
