//! Sealed calls between paired sites. A request is bound to its receiver's cluster, and a response to its request.

use std::sync::Arc;

use api_s3::port::Caller;
use bytes::Bytes;
use node_backend::ErrorKind;
use node_backend::plain::PlainStore;
use node_common::chain;
use node_crypto::{ClusterSecret, Purpose};
use raft_machine::queries;
use raft_types::pair::SiteAddress;
use raft_types::pair::peer::{SITE_BUCKET, SiteRequest, SiteResponse};
use raft_types::records::AccessKeyRecord;
use raft_types::replication::{PeerRequest, PeerResponse};
use raft_types::{ClusterId, Record};
use zeroize::Zeroizing;

use crate::base::error::Error;
use crate::base::service::AdminService;

pub(super) struct Channel {
    store: Arc<dyn PlainStore>,
    cipher: ClusterSecret,
    peer: ClusterId,
}

impl Channel {
    pub(super) async fn open(
        service: &AdminService,
        peer: &SiteAddress,
        key: &AccessKeyRecord,
    ) -> Result<Self, Error> {
        let secret = secret_of(&service.agreement.secret, key)?;
        let text = String::from_utf8_lossy(&secret);
        let store = Box::pin(
            service
                .gateway
                .targets
                .site_store(peer, &key.id, &text, SITE_BUCKET),
        )
        .await;
        Ok(Self {
            store: store.map_err(Error::Unavailable)?,
            cipher: cipher(&secret)?,
            peer: peer.cluster,
        })
    }

    pub(super) async fn call<R: Record>(&self, request: SiteRequest) -> Result<R, Error> {
        let failed = |why: &str| Error::Unavailable(format!("the call to the other site failed: {why}"));
        let sealed = seal(&self.cipher, &self.peer.0, &request)?;
        let store = self
            .store
            .versioned()
            .ok_or_else(|| failed("it is not a Holdfast"))?;
        let response = store
            .call_peer(PeerRequest::Sealed(sealed.clone()).encode())
            .await;
        let response = response.map_err(|error| failed(&explain(&error)))?;
        let Ok(PeerResponse::Sealed(response)) = PeerResponse::decode(response) else {
            return Err(failed("its response is not sealed"));
        };
        let opened = unseal::<SiteResponse>(&self.cipher, &sealed, &response);
        match opened.map_err(|error| failed(&error.to_string()))? {
            SiteResponse::Done(result) => decode(result),
            SiteResponse::Refused(why) => Err(Error::Refused(why.replace(char::is_control, " "))),
        }
    }
}

/// The advice in a backend's error is for providers, so a refused link key needs its own.
fn explain(error: &node_backend::Error) -> String {
    let cause = chain(error);
    if matches!(error.kind(), ErrorKind::Denied) {
        return format!(
            "it refuses the link; if it has left the pair or its invitation has ended, repeat `site invite` and `site pair` ({cause})"
        );
    }
    cause
}

pub(super) fn open_request(
    service: &AdminService,
    caller: &Caller,
    sealed: &[u8],
) -> Result<SiteRequest, Error> {
    let cipher = cipher(caller.credential().secret.expose().as_bytes())?;
    unseal(&cipher, &service.identity.cluster.0, sealed)
}

pub(super) fn seal_response(
    caller: &Caller,
    sealed_request: &[u8],
    response: &SiteResponse,
) -> Result<Bytes, Error> {
    let cipher = cipher(caller.credential().secret.expose().as_bytes())?;
    seal(&cipher, sealed_request, response)
}

pub(super) fn secret_of(cluster: &ClusterSecret, key: &AccessKeyRecord) -> Result<Zeroizing<Vec<u8>>, Error> {
    cluster
        .open(Purpose::UserSecrets, key.id.as_bytes(), &key.secret)
        .map_err(internal)
}

/// SigV4 never sends a secret, so a proxy cannot derive this.
pub(super) fn cipher(secret: &[u8]) -> Result<ClusterSecret, Error> {
    ClusterSecret::new(&queries::revision_of(secret).0).map_err(internal)
}

fn seal(cipher: &ClusterSecret, aad: &[u8], message: &impl Record) -> Result<Bytes, Error> {
    let sealed = cipher.seal(Purpose::Settings, aad, &message.encode());
    sealed.map(Bytes::from).map_err(internal)
}

fn unseal<R: Record>(cipher: &ClusterSecret, aad: &[u8], sealed: &[u8]) -> Result<R, Error> {
    let why = "the message was altered, or sealed for another cluster; check the endpoint";
    let opened = cipher
        .open(Purpose::Settings, aad, sealed)
        .map_err(|_| Error::Invalid(why.to_owned()))?;
    decode(Bytes::copy_from_slice(&opened))
}

pub(super) fn decode<R: Record>(message: Bytes) -> Result<R, Error> {
    R::decode(message).map_err(|error| Error::Invalid(format!("{error}; run the same release at both sites")))
}

pub(super) fn internal(error: impl std::fmt::Display) -> Error {
    Error::Internal(error.to_string())
}

#[cfg(test)]
mod tests {
    use node_backend::Operation;
    use raft_types::BackendName;

    use super::*;

    #[test]
    fn only_a_refusal_advises_pairing_again() {
        let name = Arc::new(BackendName::new("other-site").unwrap());
        let explained = |kind| explain(&node_backend::Error::new(kind, Operation::Get, &name));
        assert!(explained(ErrorKind::Denied).contains("`site pair`"));
        assert!(!explained(ErrorKind::Unavailable).contains("`site pair`"));
    }
}
