//! Passes new keys between nodes over the peer port.

use node_common::chain;
use node_config::tls::KEYS_PROTOCOL;
use node_config::tls::shut_out::{digest, is_pinned, participant};
use node_server::lifecycle::AssembleError as Error;
use node_server::peers::PeerCall;
use node_storage::metadata::Metadata;
use raft_machine::secrets;
use raft_types::NodeName;
use raft_types::secrets::{Participant, Phase, Plan, Replacement};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::held::Held;
use crate::attachment::access::BackendAccess;
use crate::enrollment::bundle::CA_KEY;
use crate::enrollment::channel::{TIMEOUT, receive, send};

#[derive(Serialize, Deserialize)]
enum Request {
    Certificate,
    /// Those of the running or last replacement.
    Keys,
}

async fn request(access: &BackendAccess, node: &NodeName, request: Request) -> Result<String, Error> {
    let exchange = async {
        let mut stream = access.dial(KEYS_PROTOCOL, node).await?;
        send(&mut stream.io, &request).await?;
        receive::<Result<String, String>>(&mut stream.io).await
    };
    let response = timeout(TIMEOUT, Box::pin(exchange)).await??;
    Ok(response?)
}

/// Fails if the node is down, or its keys are supplied or unwritable.
pub async fn probe(access: &BackendAccess, node: &NodeName) -> Result<Participant, Error> {
    let pem = request(access, node, Request::Certificate).await?;
    let certificate = CertificateDer::from_pem_slice(pem.as_bytes())
        .map_err(|error| format!("its node.crt is not a PEM certificate ({error}); restore that file"))?;
    Ok(participant(&certificate)
        .filter(|found| found.name == *node)
        .ok_or("its node.crt belongs to another node")?)
}

/// Fetches the text of a plan's keys from any member.
pub(super) async fn pull(access: &BackendAccess, plan: &Plan) -> Result<String, Error> {
    let mut failures = Vec::new();
    for member in plan.members.iter().filter(|member| member.name != access.own) {
        match request(access, &member.name, Request::Keys).await {
            Ok(set) if digest(set.as_bytes()) == plan.id => return Ok(set),
            Ok(_) => failures.push(format!("{} has other keys", member.name)),
            Err(error) => failures.push(format!("{}: {error}", member.name)),
        }
    }
    Err(format!(
        "no node sends the new keys; start the one that began the replacement ({})",
        failures.join("; ")
    )
    .into())
}

/// Answers one request of a current node.
pub async fn serve(held: Result<Held, Error>, metadata: Metadata, call: PeerCall) {
    let caller = participant(&CertificateDer::from(call.certificate));
    let mut io = call.stream.io;
    let exchange = async move {
        let request: Request = receive(&mut io).await?;
        let respond = move || match request {
            Request::Certificate => held?.volunteer(),
            Request::Keys => {
                let row = secrets::replacement(&metadata.local())?.ok_or("it knows of no replacement")?;
                keys_for(&held?, &row, &caller.ok_or("the caller is not a node")?)
            }
        };
        let response = raft_time::host::spawn_blocking(respond).await?;
        let response = response.map_err(|error| chain(&*error));
        send(&mut io, &response).await
    };
    // The caller asks again.
    let _ = timeout(TIMEOUT, exchange).await;
}

/// Checks the row against the set, because an intruder can write the log until all nodes have fenced it.
pub(super) fn keys_for(held: &Held, row: &Replacement, caller: &Participant) -> Result<String, Error> {
    let set = held.set(row.plan.id)?;
    if !row.plan.members.iter().all(|member| is_pinned(&set.pins, member)) {
        return Err(
            "the replacement lists an unconfirmed node; run `holdfast admin keys shut-out --restart`".into(),
        );
    }
    if row.phase == Phase::Fence || (set.files.contains_key(CA_KEY) && !row.plan.members.contains(caller)) {
        return Err("only the listed nodes get the keys, once all have fenced".into());
    }
    held.set_text(row.plan.id)
}
