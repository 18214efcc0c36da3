//! The `Replacements` service of `api/proto/secrets.proto`. Each node's own steps are in `node_cluster::replacement`.

mod exposed;
mod phases;
mod plan;

use api_admin::proto::replacements_server::Replacements;
use api_admin::proto::{DroppedMasterKey, GetKeyReplacementRequest, KeyReplacement, ReplaceKeysRequest};
use api_admin::{CredentialKind, authenticated_caller};
use node_cluster::replacement::{Held, dropped};
use node_common::audit;
use raft_machine::secrets;
use raft_types::secrets::{ChangeSecrets, Credential, Phase, Replacement, ReplacementKind, Step};
use raft_types::{Feature, Outcome};
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::{AdminService, require};
use crate::handlers::cluster::failed;

type Reply<T = KeyReplacement> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Replacements for Administrator {
    async fn replace_keys(&self, request: Request<ReplaceKeysRequest>) -> Reply {
        let service = self.service()?;
        let admin = authenticated_caller(&request)?;
        let request = request.into_inner();
        if request.shut_out && admin.credential() != CredentialKind::LocalSocket {
            return Err(failed("a shut-out ends remote logins; run it on a node, without --addr").into());
        }
        let progress = Box::pin(service.start_or_resume(&request)).await?;
        if !request.dry_run {
            audit!(WARN, "admin.keys.replace", %admin, ?request, "admin requested new keys");
        }
        Ok(Response::new(progress))
    }

    async fn get_key_replacement(&self, _: Request<GetKeyReplacementRequest>) -> Reply {
        Ok(Response::new(Box::pin(self.service()?.key_progress()).await?))
    }

    async fn cancel_key_replacement(&self, request: Request<GetKeyReplacementRequest>) -> Reply {
        let service = self.service()?;
        let admin = authenticated_caller(&request)?;
        let row = service.last_replacement().await?;
        let row = row.filter(|row| row.plan.kind == ReplacementKind::MasterKey && row.phase <= Phase::Kit);
        let row = row.ok_or_else(|| failed("only a rotation whose kit is not written can be cancelled"))?;
        let cancel = ChangeSecrets::Cancel(service.step_of(&row));
        service.change_replacement(cancel).await?;
        audit!(WARN, "admin.keys.cancel", %admin, "admin cancelled a master key rotation");
        self.get_key_replacement(request).await
    }

    async fn finish_shut_out(&self, request: Request<GetKeyReplacementRequest>) -> Reply {
        let service = self.service()?;
        let admin = authenticated_caller(&request)?;
        service.last_replacement().await?;
        service.check_unfenced()?;
        let held = service.held_keys()?;
        if !held.was_shut_out() {
            return Err(failed("there is no shut-out to finish; start one with --kit FILE").into());
        }
        if let Some(old) = held.old_authority() {
            let ids = [Credential::Secret(old).id()];
            service.keys.revoke(&ids).await.map_err(failed)?;
            audit!(WARN, "admin.keys.finish", %admin, "admin confirmed that clients trust the new CA");
        }
        let mut progress = Box::pin(service.key_progress()).await?;
        let step = "S3 clients trust the lost machine while their ca.crt has the old CA; give them the file again \
                    in a few seconds, when it has only the new one";
        progress.next_steps.push(step.to_owned());
        Ok(Response::new(progress))
    }

    async fn drop_master_key(&self, request: Request<DroppedMasterKey>) -> Reply<DroppedMasterKey> {
        let service = self.service()?;
        let admin = authenticated_caller(&request)?;
        let version = request.get_ref().version;
        service.last_replacement().await?;
        service.held_keys()?;
        let unknown = || Error::NotFound(format!("there is no master key {version}; see `keys list`"));
        let mut entries = Box::pin(service.inventory()).await?.into_iter();
        let entry = entries.find(|entry| entry.kind == "master" && entry.name == version.to_string());
        let needed_by = entry.ok_or_else(unknown)?.needed_by.join(", ");
        if !needed_by.is_empty() {
            return Err(failed(format!("master key {version} is still needed by {needed_by}")).into());
        }
        let masters = &service.keys.masters;
        let versions = masters.versions().map_err(failed)?;
        let known = versions.iter().find(|known| known.entry.version.0 == version);
        let id = known.and_then(|known| masters.id_of(known)).ok_or_else(unknown)?;
        let ids = [Credential::Secret(dropped(&service.identity, &id)).id()];
        service.keys.revoke(&ids).await.map_err(failed)?;
        audit!(WARN, "admin.keys.drop", %admin, version, "admin dropped a master key");
        Ok(Response::new(request.into_inner()))
    }
}

impl AdminService {
    pub(crate) fn check_unfenced(&self) -> Result<(), Error> {
        let row = secrets::replacement(&self.metadata.local())?;
        if row.is_some_and(|row| row.is_fenced()) {
            return Err(failed("a shut-out is unfinished; repeat `keys shut-out` first"));
        }
        Ok(())
    }

    fn held_keys(&self) -> Result<Held, Error> {
        let node = self.config.lock().node.clone();
        Held::of(&node).map_err(failed)
    }

    /// Reads the row after a barrier. Fails below its feature level.
    async fn last_replacement(&self) -> Result<Option<Replacement>, Error> {
        let row = self.query(|tables| {
            require(tables, Feature::Secrets)?;
            Ok(secrets::replacement(tables)?)
        });
        row.await
    }

    fn step_of(&self, row: &Replacement) -> Step {
        Step {
            id: row.plan.id,
            phase: row.phase,
            node: self.metadata.handle().identity().name.clone(),
        }
    }

    async fn change_replacement(&self, change: ChangeSecrets) -> Result<(), Error> {
        let executed = Box::pin(self.metadata.execute(change.command())).await;
        match executed? {
            Outcome::Done => Ok(()),
            _ => Err(Error::Changed("the replacement has moved on; retry".to_owned())),
        }
    }
}
