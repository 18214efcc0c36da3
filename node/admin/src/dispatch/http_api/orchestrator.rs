//! The admin endpoints of s3-orchestrator, with its paths and JSON fields.

use std::time::Duration;

use api_admin::proto::admin_server::Admin;
use api_admin::proto::keys_server::Keys;
use api_admin::proto::usage_server::Usage;
use api_admin::proto::{
    BackendAction, BackendState, ChangeBackendRequest, CheckVaultRequest, ControlJobRequest,
    GetBackendUsageRequest, GetConversionRequest, JobAction, ListKeysRequest, StatObjectRequest,
};
use axum::Extension;
use axum::extract::{Path, RawQuery};
use axum::routing::{MethodRouter, delete, get, post, put};
use bytes::Bytes;
use http::StatusCode;
use node_common::chain;
use node_storage::jobs::JobId;
use percent_encoding::percent_decode_str;
use raft_time::Age as _;
use serde_json::json;
use tonic::{Code, Request};

use super::rpc::Caller;
use super::{Json, Reply, ok, parse};
use crate::LOOK_EVERY;
use crate::base::error::Error;
use crate::base::roles::AdminCall;

/// How long a request waits for a job before it reports that the job goes on.
const JOB_WAIT: Duration = Duration::from_secs(30);

/// Confirms a purge. It need not be secret or expire, because a purge removes only an empty backend.
const CONFIRM_TOKEN: &str = "remove-if-empty";

pub(super) struct Endpoint {
    pub(super) method: &'static str,
    pub(super) path: &'static str,
    /// The call whose rules apply.
    pub(super) call: AdminCall,
    pub(super) description: &'static str,
    pub(super) handler: MethodRouter,
}

type Call = Extension<Caller>;

pub(super) fn endpoints() -> Vec<Endpoint> {
    macro_rules! table {
        ($($method:ident $path:literal as $call:ident => $handler:expr, $description:literal;)+) => {
            vec![$(Endpoint { method: stringify!($method), path: $path, call: AdminCall::$call, description: $description, handler: $method($handler) }),+]
        };
    }
    table! {
        get "/status" as ListBackends => status, "Each backend's stored bytes and this month's usage.";
        get "/object-locations" as StatObject => locations, "The replicas of the object given as `?key=BUCKET/KEY`.";
        get "/cleanup-queue" as GetGarbage => cleanup_queue, "The number of replicas that are waiting to be deleted.";
        get "/log-level" as GetLogLevel => |call| log_level(call, "GetLogLevel", Bytes::new()), "This node's log level.";
        put "/log-level" as SetLogLevel => |call, body| log_level(call, "SetLogLevel", body), "Sets it from the field `level`.";
        post "/usage-flush" as GetBackendUsage => flush_usage, "Reports this node's usage to the cluster now.";
        post "/replicate" as ControlJob => |call| run(call, JobId::Replicate), "Starts a check for missing replicas.";
        post "/over-replication" as ControlJob => |call| run(call, JobId::Replicate), "Starts a check for surplus replicas.";
        post "/scrub" as ControlJob => |call| run(call, JobId::Scrub), "Starts verifying the next batch of replicas.";
        post "/backends/{name}/drain" as ChangeBackend => |call, name| change(call, name, BackendAction::Drain), "Starts a drain.";
        get "/backends/{name}/drain" as ListDrains => drain, "The progress of a drain.";
        delete "/backends/{name}/drain" as ChangeBackend => |call, name| change(call, name, BackendAction::Cancel), "Cancels a drain.";
        delete "/backends/{name}" as ChangeBackend => remove, "Removes an empty backend. `?purge=true` without `confirm` only shows what it holds.";
        post "/encrypt-existing" as ControlJob => |call| convert(call, false), "Encrypts unencrypted objects; waits up to 30 s.";
        post "/decrypt-existing" as ControlJob => |call| convert(call, true), "Decrypts encrypted objects; waits up to 30 s.";
        post "/rotate-encryption-key" as CheckVault => rotate, "Waits up to 30 s until the configured master key wraps all bucket keys.";
    }
}

async fn status(Extension(caller): Call) -> Reply {
    let node = &caller.administrator;
    let usage = node
        .get_backend_usage(Request::new(GetBackendUsageRequest::default()))
        .await?
        .into_inner()
        .backends;
    let backends = node
        .service()?
        .backends()
        .await?
        .into_iter()
        .filter(|backend| backend.state() != BackendState::Removed);
    let backends = backends.map(|backend| {
        let budgets = || {
            usage
                .iter()
                .filter(|usage| usage.name == backend.name)
                .flat_map(|usage| &usage.budgets)
        };
        let used = |name: &str| {
            budgets()
                .rfind(|budget| budget.name == name)
                .map_or(0, |budget| budget.used)
        };
        json!({
            "name": backend.name,
            "bytes_used": backend.stored_bytes,
            "bytes_limit": backend.quota_bytes,
            "object_count": backend.replicas,
            "api_requests": used("requests"),
            "egress_bytes": used("egress"),
            "ingress_bytes": used("ingress"),
        })
    });
    // Without a quorum, the queries above have failed.
    let period = usage.first().map(|usage| &usage.month);
    Ok(ok(
        json!({"db_healthy": true, "backends": Vec::from_iter(backends), "usage_period": period}),
    ))
}

/// The value of a query parameter, still percent-encoded.
fn parameter<'a>(query: &'a str, name: &str) -> Option<&'a str> {
    query
        .split('&')
        .find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

async fn locations(Extension(caller): Call, RawQuery(query): RawQuery) -> Reply {
    let query = query.unwrap_or_default().replace('+', " ");
    let path = parameter(&query, "key").unwrap_or_default();
    let path = percent_decode_str(path).decode_utf8_lossy();
    let (bucket, key) = path
        .split_once('/')
        .ok_or_else(|| Error::Invalid("expected ?key=BUCKET/KEY".to_owned()))?;
    let mut request = StatObjectRequest {
        bucket: bucket.to_owned(),
        key: key.to_owned(),
        version: None,
        from: 0,
    };
    let mut locations = Vec::new();
    loop {
        let call = caller.request(request.clone());
        let page = caller.administrator.stat_object(call).await?.into_inner();
        let blobs: Vec<_> = page.blobs.iter().map(|blob| blob.id.clone()).collect();
        let service = caller.administrator.service()?;
        let shards = service.shards(blobs).await?;
        for blob in &page.blobs {
            locations.extend(blob.replicas.iter().map(|replica| {
                let shard = crate::handlers::objects::shard_of(&shards, replica);
                json!({
                    "ObjectKey": path,
                    "BackendName": replica.backend,
                    "SizeBytes": shard.map_or(blob.stored, |shard| shard.stored_bytes),
                    "PlaintextSize": blob.length,
                    "Encrypted": blob.key_version.is_some(),
                })
            }));
        }
        let Some(next) = page.next else { break };
        (request.from, request.version) = (next, Some(page.version));
    }
    Ok(ok(json!({"key": path, "locations": locations})))
}

async fn cleanup_queue(Extension(caller): Call) -> Reply {
    let backends = caller.administrator.service()?.backends().await?;
    Ok(ok(
        json!({"depth": backends.iter().map(|backend| backend.garbage).sum::<u64>()}),
    ))
}

async fn log_level(Extension(caller): Call, method: &str, body: Bytes) -> Reply {
    Ok(ok(caller.call("Logging", method, parse(&body)?).await?))
}

async fn flush_usage(Extension(caller): Call) -> Reply {
    let flushed = caller.administrator.service()?.backends.usage().flush().await;
    flushed.map_err(|error| Error::Unavailable(chain(&error)))?;
    Ok(ok(json!({"status": "flushed"})))
}

async fn run(Extension(caller): Call, job: JobId) -> Reply {
    let request = ControlJobRequest {
        job: job.name().to_owned(),
        action: JobAction::Run.into(),
    };
    caller.administrator.control_job(caller.request(request)).await?;
    Ok(Json(StatusCode::ACCEPTED, json!({"status": "started"})))
}

async fn change(Extension(caller): Call, Path(backend): Path<String>, action: BackendAction) -> Reply {
    let request = ChangeBackendRequest {
        backend: backend.clone(),
        action: action.into(),
    };
    caller
        .administrator
        .change_backend(caller.request(request))
        .await?;
    let (code, status) = match action {
        BackendAction::Drain => (StatusCode::ACCEPTED, "drain started"),
        BackendAction::Cancel => (StatusCode::OK, "drain cancelled"),
        _ => (StatusCode::ACCEPTED, "removal started"),
    };
    Ok(Json(code, json!({"status": status, "backend": backend})))
}

/// s3-orchestrator's clients send a purge twice: as a preview, then with the preview's token.
async fn remove(call: Call, Path(name): Path<String>, RawQuery(query): RawQuery) -> Reply {
    let query = query.unwrap_or_default();
    let is_purge = parameter(&query, "purge").is_some_and(|value| value != "false");
    let token = parameter(&query, "confirm").unwrap_or_default();
    if !is_purge || token == CONFIRM_TOKEN {
        return change(call, Path(name), BackendAction::Remove).await;
    }
    if !token.is_empty() {
        return Err(Error::Invalid("wrong `confirm`; omit it to get the confirm_token".to_owned()).into());
    }
    let backends = call.administrator.service()?.backends().await?;
    let backend = backends
        .iter()
        .find(|backend| backend.name == name && backend.state() != BackendState::Removed)
        .ok_or_else(|| Error::NotFound("there is no such backend".to_owned()))?;
    Ok(ok(json!({
        "status": "confirmation required",
        "backend": name,
        "object_count": backend.replicas,
        "total_bytes": backend.stored_bytes,
        "confirm_token": CONFIRM_TOKEN,
    })))
}

async fn drain(Extension(caller): Call, Path(name): Path<String>) -> Reply {
    if caller
        .administrator
        .service()?
        .backends()
        .await?
        .iter()
        .all(|backend| backend.name != name)
    {
        return Err(Error::NotFound("there is no such backend".to_owned()).into());
    }
    let drain = caller
        .administrator
        .service()?
        .drains()
        .await?
        .into_iter()
        .find(|drain| drain.backend == name)
        .unwrap_or_default();
    Ok(ok(json!({
        "active": drain.replicas_left > 0,
        "objects_remaining": drain.replicas_left,
        "bytes_remaining": drain.bytes_left,
        "objects_moved": drain.replicas.saturating_sub(drain.replicas_left),
    })))
}

async fn convert(call: Call, decrypt: bool) -> Reply {
    let node = call.administrator.clone();
    let began = raft_time::monotonic();
    let (job, done) = if decrypt {
        (JobId::DecryptExisting, "decrypted")
    } else {
        (JobId::EncryptExisting, "encrypted")
    };
    let get = async || {
        node.get_conversion(Request::new(GetConversionRequest { decrypt }))
            .await
    };
    // A repeated request only waits, so that it reports the figures of the run that it finds.
    if !get().await?.get_ref().running {
        run(call, job).await?;
    }
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let now = get().await?.into_inner();
        if !now.running || began.age() >= JOB_WAIT {
            let status = if now.running { "running" } else { "complete" };
            return Ok(ok(
                json!({"status": status, done: now.objects, "failed": now.failed, "total": now.objects + now.failed}),
            ));
        }
    }
}

/// The leader rotates by itself, away from every earlier key, so `old_key_id` is only checked.
async fn rotate(Extension(caller): Call, body: Bytes) -> Reply {
    let node = &caller.administrator;
    let request = parse(&body)?;
    let began = raft_time::monotonic();
    let old = request["old_key_id"].as_str().unwrap_or_default();
    let is_alias = ["config-", "file-"]
        .iter()
        .any(|prefix| old.strip_prefix(prefix).is_some_and(|n| n.parse::<u8>().is_ok()));
    node.check_vault(Request::new(CheckVaultRequest {})).await?;
    loop {
        let is_late = began.age() >= JOB_WAIT;
        let list = match node.list_keys(Request::new(ListKeysRequest::default())).await {
            Err(status) if status.code() == Code::Unavailable && !is_late => None,
            list => Some(list?.into_inner()),
        };
        if let Some(list) = list {
            let keys = &list.master_keys;
            let is_known = keys
                .iter()
                .any(|key| key.id == old || key.source == old || key.source.ends_with(&format!("/{old}")));
            if !(old.is_empty() || is_alias || is_known) {
                return Err(
                    Error::Invalid("unknown old_key_id; see `holdfast admin keys list`".to_owned()).into(),
                );
            }
            let has_old = keys.len() > 1 || list.rotation.is_some();
            let total: u64 = keys.iter().filter(|_| has_old).map(|key| key.bucket_keys).sum();
            let rotated = keys
                .last()
                .filter(|_| keys.len() > 1)
                .map_or(0, |key| key.bucket_keys);
            let mut body = json!({"status": "complete", "rotated": rotated, "failed": 0, "total": total});
            match list.rotation {
                None => return Ok(ok(body)),
                Some(detail) if is_late => {
                    (body["status"], body["detail"]) = ("running".into(), detail.into());
                    return Ok(ok(body));
                }
                Some(_) => {}
            }
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
