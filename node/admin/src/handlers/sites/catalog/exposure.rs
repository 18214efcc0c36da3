//! Tells the other site which shared access keys a lost machine knows.
//!
//! A mark is keyed with its cluster's secret, so each site computes its own from a notice. A notice is derived from the
//! key's secret: it cannot match a new secret under the same id, and the link key alone cannot forge one.

use std::collections::BTreeSet;

use raft_machine::queries;
use raft_types::records::AccessKeyRecord;

use super::export::{Item, keys};
use crate::base::error::Error;
use crate::base::service::AdminService;

/// Sent among the revoked key ids. No shared id starts with a slash, so it revokes none.
fn notice(key: &AccessKeyRecord) -> String {
    let bytes = [key.id.as_bytes(), &[0][..], &key.secret[..]].concat();
    format!("/exposed/{}", queries::revision_of(bytes))
}

fn shared_keys(items: &[Item]) -> Vec<&AccessKeyRecord> {
    let shared = items.iter().filter(|item| !item.is_local);
    shared.flat_map(|item| keys(item.entry.as_ref())).collect()
}

/// The notices of the shared keys that this site has marked.
pub(super) fn notices(service: &AdminService, items: &[Item]) -> Result<Vec<String>, Error> {
    let mut found = Vec::new();
    for key in shared_keys(items) {
        if service.has_mark(service.mark_of(&key.secret))? {
            found.push(notice(key));
        }
    }
    Ok(found)
}

/// Marks the shared keys whose notices the other site has sent.
pub(super) async fn adopt(service: &AdminService, items: &[Item], received: &[String]) -> Result<(), Error> {
    let received = BTreeSet::from_iter(received);
    let mut known = Vec::new();
    for key in shared_keys(items) {
        if received.contains(&notice(key)) {
            known.push((key.id.clone(), service.mark_of(&key.secret)));
        }
    }
    service.mark_secrets(known).await
}
