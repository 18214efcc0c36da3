//! Finds the stored secrets that a replaced cluster secret opens.

use std::collections::BTreeSet;

use node_crypto::{ClusterSecret, Purpose};
use raft_machine::{Fault, ReadTables, queries};
use raft_types::Digest;
use raft_types::secrets::Credential;

use crate::settings::agreement;

/// Their marks. A recovered state can have secrets that the shut-out did not mark, because they were deleted by then.
pub fn exposed_in(tables: &impl ReadTables, secret: &ClusterSecret) -> Result<BTreeSet<String>, Fault> {
    let mut ids = BTreeSet::new();
    let current = secret.signer(Purpose::Settings, b"", &secret.mac(Purpose::Settings, b""));
    let Some(current) = current.filter(|_| secret.generation() > 0) else {
        return Ok(ids);
    };
    let mark = |text: &[u8]| Credential::Secret(Digest(secret.mac(Purpose::Fingerprints, text))).id();
    if let Some(row) = queries::settings(tables)?
        && agreement::open(&row, &current).is_err()
        && let Ok(settings) = agreement::open(&row, secret)
    {
        for (_, text) in settings.credentials() {
            ids.insert(mark(text.expose().as_bytes()));
        }
    }
    for key in queries::users(tables)?
        .into_iter()
        .flat_map(|(_, user)| user.keys)
    {
        let open = |with: &ClusterSecret| with.open(Purpose::UserSecrets, key.id.as_bytes(), &key.secret);
        if let (Err(_), Ok(text)) = (open(&current), open(secret)) {
            ids.insert(mark(&text));
        }
    }
    Ok(ids)
}
