//! Links the roles in the sealed settings to their stamps, which the state machine keeps by digest.

use node_config::{OidcSettings, RoleSettings};
use node_crypto::{ClusterSecret, Purpose};
use raft_types::Digest;
use raft_types::records::RoleStamp;

/// The digest that identifies `role` in Raft commands; `None` if it or its issuer is disabled.
pub fn digest(oidc: &OidcSettings, role: &RoleSettings, secret: &ClusterSecret) -> Option<Digest> {
    let statement = format!("role {}", oidc.trust_statement(role)?);
    Some(Digest(secret.mac(Purpose::Fingerprints, statement.as_bytes())))
}

/// The digests of the enabled roles.
pub(super) fn digests(oidc: &OidcSettings, secret: &ClusterSecret) -> Vec<Digest> {
    oidc.roles
        .iter()
        .filter_map(|role| digest(oidc, role, secret))
        .collect()
}

/// Gives each enabled role its stamp.
pub(super) fn assign(oidc: &mut OidcSettings, stamps: &[RoleStamp], secret: &ClusterSecret) {
    let digests: Vec<_> = oidc.roles.iter().map(|role| digest(oidc, role, secret)).collect();
    for (role, digest) in oidc.roles.iter_mut().zip(digests) {
        let stamp = stamps.iter().find(|stamp| Some(stamp.role) == digest);
        role.stamp = stamp.and_then(|stamp| shorten(stamp, secret));
    }
}

/// Session tokens have a size limit, so they carry a hash of the stamp.
fn shorten(stamp: &RoleStamp, secret: &ClusterSecret) -> Option<u64> {
    let statement = format!("stamp {} {} {}", stamp.role, stamp.index, stamp.time.0);
    let mac = secret.mac(Purpose::Fingerprints, statement.as_bytes());
    mac.first_chunk().copied().map(u64::from_be_bytes)
}
