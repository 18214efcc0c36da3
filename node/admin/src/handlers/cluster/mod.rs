//! The `Cluster` service of `api/proto/cluster.proto`.

mod departures;
mod disks;
mod gateways;
mod invitations;
pub(crate) mod kit;

use api_admin::proto::cluster_server::Cluster;
use api_admin::proto::{
    AdminCertificate, GetHealthRequest, GetRecoveryKitRequest, Health, Invitation, InviteMachineRequest,
    RecoveryKit, RecoveryKitReceipt, RetireMachineRequest, Retirement, VersionLocks,
};
use api_admin::{AdminCaller, CredentialKind, authenticated_caller};
use node_common::{audit, chain};
use node_config::ClusterConfig;
use node_config::tls::identity::Identity;
use node_server::lifecycle::AssembleError;
use node_server::pki::Authority;
use raft_machine::secrets::is_revoked;
use raft_types::secrets::Credential;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::AdminService;

const LONGEST_CERTIFICATE: usize = 16 << 10;

#[tonic::async_trait]
impl Cluster for Administrator {
    async fn get_health(&self, _: Request<GetHealthRequest>) -> Result<Response<Health>, Status> {
        if let Some((_, health)) = self.halted_status() {
            return Ok(Response::new(health));
        }
        let (_, health) = self.service()?.assess().await;
        Ok(Response::new(health))
    }

    async fn find_locks(&self, request: Request<VersionLocks>) -> Result<Response<VersionLocks>, Status> {
        let service = self.service()?;
        Ok(Response::new(
            service
                .query(|tables| crate::handlers::losses::locks(tables, request.into_inner()))
                .await?,
        ))
    }

    async fn invite_machine(
        &self,
        request: Request<InviteMachineRequest>,
    ) -> Result<Response<Invitation>, Status> {
        let admin = authenticated_caller(&request)?;
        Ok(Response::new(
            self.service()?.invite(&admin, request.into_inner()).await?,
        ))
    }

    async fn retire_machine(
        &self,
        request: Request<RetireMachineRequest>,
    ) -> Result<Response<Retirement>, Status> {
        let admin = authenticated_caller(&request)?;
        Ok(Response::new(
            self.service()?.retire(&admin, request.get_ref()).await?,
        ))
    }

    async fn get_recovery_kit(
        &self,
        request: Request<GetRecoveryKitRequest>,
    ) -> Result<Response<RecoveryKit>, Status> {
        let admin = authenticated_caller(&request)?;
        Ok(Response::new(self.service()?.recovery_kit(&admin).await?))
    }

    async fn confirm_recovery_kit(
        &self,
        request: Request<RecoveryKitReceipt>,
    ) -> Result<Response<RecoveryKitReceipt>, Status> {
        self.service()?.confirm_kit(request.get_ref()).await?;
        Ok(Response::new(request.into_inner()))
    }

    async fn renew_admin_certificate(
        &self,
        request: Request<AdminCertificate>,
    ) -> Result<Response<AdminCertificate>, Status> {
        let admin = authenticated_caller(&request)?;
        let mut certificate = request.into_inner();
        certificate.pem = self.service()?.renew_admin(&admin, &certificate.pem)?;
        Ok(Response::new(certificate))
    }
}

impl AdminService {
    fn cluster_config(&self) -> Result<ClusterConfig, Error> {
        let section = self.config.lock().node.cluster.clone();
        section.ok_or_else(|| {
            Error::Refused("this node has no certificates; add a `cluster` section with `tls` and `settings_file` to its config file".to_owned())
        })
    }

    fn authority(&self) -> Result<Authority, Error> {
        let cluster = self.cluster_config()?;
        let why =
            "this node lacks the CA key; run the command against a node that has `cluster.tls.ca_key_file`";
        let key = cluster
            .ca_key_file
            .filter(|key| key.exists())
            .ok_or_else(|| Error::Refused(why.to_owned()))?;
        Authority::read(&cluster.tls.ca_file, &key).map_err(failed)
    }

    /// The old certificate may have expired: the caller's role is the authorization.
    fn renew_admin(&self, admin: &AdminCaller, pem: &str) -> Result<String, Error> {
        if admin.expires().is_some() {
            return Err(Error::Refused("your access key expires, and a certificate can renew itself without end; renew it with the certificate, or on a node".to_owned()));
        }
        let invalid = || Error::Invalid("expected an admin certificate in PEM, of at most 16 KiB".to_owned());
        if pem.len() > LONGEST_CERTIFICATE {
            return Err(invalid());
        }
        let old = CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_| invalid())?;
        let name = Identity::of_admin(Some(std::slice::from_ref(&old))).map_err(|_| invalid())?;
        if is_revoked(&self.metadata.local(), Credential::Admin(name.as_str()))? {
            return Err(failed(format!(
                "the name {name} is revoked; issue a certificate with another name"
            )));
        }
        let authority = self.authority()?;
        // Otherwise a caller could choose any name and duration.
        if admin.credential() != CredentialKind::LocalSocket && !authority.has_issued(&old) {
            return Err(failed(
                "the current CA has not issued this certificate; renew it on a node",
            ));
        }
        let renewed = authority.reissue_admin(name.clone(), &old).map_err(failed)?;
        audit!(WARN, "admin.certificate.renew", %admin, holder = %name, "admin renewed an admin certificate");
        Ok(renewed)
    }
}

pub(crate) fn failed(error: impl Into<AssembleError>) -> Error {
    Error::Refused(chain(&*error.into()))
}
