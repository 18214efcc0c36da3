//! The `SignOn` service of `api/proto/sign_on.proto`.

mod edit;
mod list;

use api_admin::authenticated_caller;
use api_admin::proto::sign_on_server::SignOn;
use api_admin::proto::{GetSignOnRequest, SignOnChange, SignOnName, SignOnSettings};
use edit::{Edit, Kind, parse_keys};
use node_cluster::settings::agreement::SettingsError;
use node_cluster::settings::role_stamps;
use node_common::audit;
use node_config::OidcSettings;
use raft_types::commands::RevokeRoleSessions;
use raft_types::{Command, Outcome};
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::AdminService;
use crate::handlers::reach::Changed;
use crate::handlers::settings::refused;

type Reply = Result<Response<SignOnName>, Status>;

#[tonic::async_trait]
impl SignOn for Administrator {
    async fn get_sign_on(
        &self,
        request: Request<GetSignOnRequest>,
    ) -> Result<Response<SignOnSettings>, Status> {
        authenticated_caller(&request)?;
        let oidc = self.service()?.current_oidc().await?;
        Ok(Response::new(list::settings(&oidc)))
    }

    async fn add_issuer(&self, request: Request<SignOnChange>) -> Reply {
        let edit = Edit::Add(parse_keys(&request.get_ref().keys)?);
        self.edit_sign_on(request.map(|change| change.name), Kind::Issuer, edit)
            .await
    }

    async fn update_issuer(&self, request: Request<SignOnChange>) -> Reply {
        let edit = Edit::Update(parse_keys(&request.get_ref().keys)?);
        self.edit_sign_on(request.map(|change| change.name), Kind::Issuer, edit)
            .await
    }

    async fn remove_issuer(&self, request: Request<SignOnName>) -> Reply {
        self.edit_sign_on(request.map(|item| item.name), Kind::Issuer, Edit::Remove)
            .await
    }

    async fn add_role(&self, request: Request<SignOnChange>) -> Reply {
        let edit = Edit::Add(parse_keys(&request.get_ref().keys)?);
        self.edit_sign_on(request.map(|change| change.name), Kind::Role, edit)
            .await
    }

    async fn update_role(&self, request: Request<SignOnChange>) -> Reply {
        let edit = Edit::Update(parse_keys(&request.get_ref().keys)?);
        self.edit_sign_on(request.map(|change| change.name), Kind::Role, edit)
            .await
    }

    async fn remove_role(&self, request: Request<SignOnName>) -> Reply {
        self.edit_sign_on(request.map(|item| item.name), Kind::Role, Edit::Remove)
            .await
    }

    async fn revoke_role_sessions(&self, request: Request<SignOnName>) -> Reply {
        let admin = authenticated_caller(&request)?;
        let role = request.into_inner();
        self.service()?.revoke_role(&role.name).await?;
        audit!(WARN, "admin.role_revoke", %admin, role = %role.name, "admin revoked the sessions of a role");
        Ok(Response::new(role))
    }
}

impl Administrator {
    async fn edit_sign_on(&self, request: Request<String>, kind: Kind, edit: Edit) -> Reply {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let item = SignOnName {
            name: request.into_inner(),
        };
        let before = service.query(|tables| Ok(tables.clone())).await?;
        Box::pin(service.edit_oidc(kind, &item.name, &edit)).await?;
        audit!(INFO, "admin.sign_on_change", %admin, kind = kind.name(), item = %item.name, change = %edit.summary(), "admin changed an issuer or role");
        if matches!(kind, Kind::Role) {
            service
                .warn_of_remaining_access(before, Changed::Role(item.name.clone()))
                .await;
        }
        Ok(Response::new(item))
    }
}

impl AdminService {
    async fn current_oidc(&self) -> Result<OidcSettings, Error> {
        let (row, _) = self.present().await?;
        Ok(self.agreement.open(&row).map_err(refused)?.oidc)
    }

    async fn edit_oidc(&self, kind: Kind, name: &str, edit: &Edit) -> Result<(), Error> {
        let (row, _) = self.present().await?;
        let old = self.agreement.open(&row).map_err(refused)?;
        let new = edit.apply(&old, kind, name)?;
        self.agreement.validate(&new).map_err(refused)?;
        Box::pin(self.agreement.prepare(&new)).await.map_err(refused)?;
        self.agreement.replace(&row, &new).await.map_err(refused)
    }

    async fn revoke_role(&self, name: &str) -> Result<(), Error> {
        let oidc = self.current_oidc().await?;
        let role = oidc.roles.iter().find(|role| role.name == name);
        let role = role.ok_or_else(|| Kind::Role.not_found(name))?;
        let Some(digest) = role_stamps::digest(&oidc, role, &self.agreement.secret) else {
            // A disabled role has no sessions.
            return Ok(());
        };
        let command = Command::RevokeRoleSessions(RevokeRoleSessions::new(digest));
        match self.metadata.execute(command).await? {
            Outcome::Done => Ok(()),
            _ => Err(refused(SettingsError::Changed)),
        }
    }
}
