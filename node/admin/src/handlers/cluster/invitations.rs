//! Issues invitations, and admits the machines that show one.
//!
//! An invitation is a row in the table of join tokens, whose `name` is the node to replace. Its digest is derived
//! differently, so a join token cannot fetch the cluster's keys. Redeeming it revokes the row, which only one machine
//! can do.

use std::fs::read_to_string;
use std::time::Duration;

use api_admin::AdminCaller;
use api_admin::proto::{
    BackendAction, ChangeBackendRequest, Invitation, InviteMachineRequest, IssueTokenRequest,
};
use futures_util::{StreamExt, stream};
use node_cluster::enrollment::channel::{Acceptor, MAX_HANDSHAKES, Secret, TIMEOUT, Token, receive, send};
use node_cluster::enrollment::disks::DiskPlan;
use node_cluster::enrollment::{Admitted, Member, Vacancy, disks};
use node_cluster::settings::validator::unshared;
use node_common::{audit, chain};
use node_config::{BackendKind, BackendSettings, ClusterSettings};
use node_crypto::Purpose;
use node_server::lifecycle::AssembleError;
use raft_machine::queries;
use raft_time::{WallTime, host};
use raft_types::commands::{IssueToken, RetireNode, RevokeToken};
use raft_types::{Command, Feature, JoinToken, NodeId, NodeName};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::failed;
use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::{AdminService, name_of};
use crate::handlers::settings::refused;

/// The maximum lifetime of an invitation, and how long a machine has to start after it has redeemed one.
const WEEK_MS: u64 = 7 * 86_400_000;
/// How long the removal of the replaced node may take.
const REMOVAL_MS: u64 = 60_000;
/// How long a machine may take to inspect its disks.
const INSPECTION: Duration = Duration::from_secs(60);

impl Administrator {
    /// Serves the connections of `holdfast join`.
    pub async fn admit_machines(self, mut connections: mpsc::Receiver<TcpStream>) {
        let connections = stream::poll_fn(|context| connections.poll_recv(context));
        let serve = |connection| async {
            if let Ok(service) = self.service()
                && let Err(error) = Box::pin(service.serve_machine(connection)).await
            {
                tracing::debug!(error = chain(&*error), "a join connection has failed");
            }
        };
        connections.for_each_concurrent(MAX_HANDSHAKES, serve).await;
    }
}

impl AdminService {
    pub(super) async fn invite(
        &self,
        admin: &AdminCaller,
        request: InviteMachineRequest,
    ) -> Result<Invitation, Error> {
        if !(1000..=WEEK_MS).contains(&request.lifetime_ms) {
            return Err(Error::Invalid(
                "an invitation must last from 1s to 168h".to_owned(),
            ));
        }
        let replaces = request
            .replace
            .map(NodeName::new)
            .transpose()
            .map_err(|error| Error::Invalid(error.to_string()))?;
        self.check_can_admit().await?;
        if let Some(old) = &replaces {
            self.replaceable(old).await?;
        }
        let cluster = self.cluster_config()?;
        let authority = host::fs(read_to_string, &cluster.tls.ca_file).await;
        let token = Token::new(&authority.map_err(failed)?, false).map_err(failed)?;
        let row = self.row_of(token.secret);
        let issue = IssueToken {
            id: row.id,
            secret: row.digest(),
            name: replaces,
            uses: 1,
            lifetime_millis: request.lifetime_ms,
        };
        self.wish(admin, Command::IssueToken(issue)).await?;
        audit!(WARN, "admin.invite", %admin, invitation = %row.id, "admin invited a machine");
        let invitation = Invitation {
            command: format!("holdfast join {} {token}", cluster.advertise_addr),
            id: row.id.to_string(),
        };
        Ok(invitation)
    }

    /// Bound to the incarnation, because a restore can bring a redeemed row back.
    fn row_of(&self, secret: Secret) -> JoinToken {
        let incarnation = self.identity.incarnation.tag.to_be_bytes();
        let derive = |what: &[u8]| {
            self.agreement
                .secret
                .mac(Purpose::JoinTokens, &[what, &incarnation, &secret].concat())
        };
        let id = derive(b"invitation id");
        JoinToken::from_drawn(
            std::array::from_fn(|index| id[index]),
            derive(b"invitation secret"),
        )
    }

    async fn check_can_admit(&self) -> Result<(), Error> {
        let identity = self.query(|tables| Ok(queries::identity(tables)?)).await?;
        let level = Feature::ManagedSettings.since();
        if identity.is_none_or(|identity| identity.feature_level < level) {
            return Err(failed(format!(
                "invitations need feature level {level}; see `holdfast admin cluster upgrade`"
            )));
        }
        self.check_unfenced()?;
        self.authority()?;
        let reports = self.latest_reports().await?;
        let unmanaged = reports.iter().find(|(_, received)| {
            crate::base::service::is_recent(received.age) && !received.report.about.is_managed
        });
        let own = (!self.config.lock().cluster.file.is_managed()).then_some(&self.agreement.node);
        if let Some(node) = own.or(unmanaged.map(|(node, _)| node)) {
            return Err(failed(format!(
                "{} keeps the cluster settings in its config file, which a new machine would outdate; set \
                 cluster.settings_file on every node first, and restart them one by one",
                name_of(&self.metadata.local(), *node)?
            )));
        }
        match unshared(self.current_settings()?.as_ref()) {
            Some(backend) => Err(failed(format!(
                "other nodes cannot reach backend {}; move its data to a backend of type node first",
                backend.name
            ))),
            None => Ok(()),
        }
    }

    /// Checks that a node can be replaced. Returns its id, unless only its disks are left, as after a restore.
    async fn replaceable(&self, old: &NodeName) -> Result<Option<NodeId>, Error> {
        let (node, _) = self.machine(old)?;
        if let Some(node) = node {
            if self.is_running(node).await? {
                return Err(failed(format!(
                    "{old} is running, or was a few seconds ago; stop it first, or invite a machine and then run \
                     `holdfast admin cluster nodes retire {old}`"
                )));
            }
            self.keeps_majority(node, None).await?;
        }
        Ok(node)
    }

    async fn serve_machine(&self, connection: TcpStream) -> Result<(), AssembleError> {
        let from = connection.peer_addr()?;
        let files = self.cluster_config()?.tls;
        let key = zeroize::Zeroizing::new(host::fs(read_to_string, files.key_file).await?);
        let acceptor = Acceptor::new(
            &host::fs(read_to_string, files.ca_file).await?,
            &host::fs(read_to_string, files.cert_file).await?,
            &key,
        )?;
        let (mut stream, secret) = timeout(TIMEOUT, acceptor.accept(connection)).await??;
        let row = self.row_of(secret);
        let vacancy = self.vacancy(&row).await.map_err(|error| error.to_string());
        timeout(TIMEOUT, send(&mut stream, &vacancy)).await??;
        let replaces = vacancy?.replaces.map(NodeName::new).transpose()?;

        let member: Member = timeout(INSPECTION, receive(&mut stream)).await??;
        let admin = AdminCaller::without_role(format!("invitation {} from {from}", row.id));
        let admitted = Box::pin(self.admit(&admin, &row, replaces.as_ref(), &member)).await;
        timeout(
            TIMEOUT,
            send(&mut stream, &admitted.map_err(|error| error.to_string())),
        )
        .await?
    }

    async fn vacancy(&self, row: &JoinToken) -> Result<Vacancy, Error> {
        let tokens = self.query(|tables| Ok(queries::tokens(tables)?)).await?;
        let found = tokens
            .into_iter()
            .find(|(id, record)| *id == row.id && record.secret == row.digest());
        let Some((_, record)) = found.filter(|(_, record)| !WallTime::now().has_reached(record.expires))
        else {
            return Err(failed(
                "the invitation has been used, has expired or was revoked; run `holdfast admin cluster nodes invite` again",
            ));
        };
        let old = record.name.as_ref().map(|old| self.machine(old)).transpose()?;
        let paths = old
            .into_iter()
            .flat_map(|(_, disks)| disks)
            .filter_map(|disk| match disk.kind {
                BackendKind::Node { path, .. } => Some(path),
                _ => None,
            });
        Ok(Vacancy {
            replaces: record.name.map(|name| name.to_string()),
            disks: paths.collect(),
            knows_zones: true,
        })
    }

    /// Everything is checked before the invitation is used up.
    async fn admit(
        &self,
        admin: &AdminCaller,
        row: &JoinToken,
        replaces: Option<&NodeName>,
        member: &Member,
    ) -> Result<Admitted, Error> {
        let name = member.check().map_err(failed)?;
        self.check_can_admit().await?;
        self.check_unique(&name, member, replaces)?;
        let old_node = match replaces {
            Some(old) => self.replaceable(old).await?,
            None => None,
        };
        let settings = self.current_settings()?;
        let plan = self.plan_disks(&settings, replaces, member)?;
        let planned = settings.edited(|json| plan.apply(json)).map_err(failed)?;
        self.agreement.validate(&planned).map_err(refused)?;
        self.bundle().await?;

        self.wish(admin, Command::RevokeToken(RevokeToken { id: row.id }))
            .await?;
        // This also ends the old node's session, which would keep the new disk from becoming active.
        if let Some((node, old)) = old_node.zip(replaces) {
            self.wish(admin, Command::RetireNode(RetireNode { node })).await?;
            self.until_gone(node, old.as_str(), REMOVAL_MS).await?;
        }
        self.agreement
            .edit(|json| plan.apply(json))
            .await
            .map_err(refused)?;
        for (disk, _) in &plan.kept {
            if settings.replaced.keys().any(|replaced| replaced.as_str() == disk) {
                let cancel = ChangeBackendRequest {
                    backend: disk.clone(),
                    action: BackendAction::Cancel.into(),
                };
                // Its drain may not have begun. If it goes on, the data only moves to the other disks.
                let _ = self.change_backend(admin, cancel).await;
            }
        }
        let mut notes = plan.notes();
        if !plan.lost.is_empty() && self.has_unreachable_blobs().await {
            notes.push("warning: some objects have no reachable replica. If the old disk has survived, mount it and join again with --replace".to_owned());
        }
        let token = IssueTokenRequest {
            name: Some(member.name.clone()),
            uses: 1,
            lifetime_ms: WEEK_MS,
        };
        let variables = Vec::from_iter(self.config.lock().cluster.file.variables.clone());
        if !variables.is_empty() {
            notes.push(format!(
                "the inviting node reads {} from its environment. Where this machine's config.yaml had no variable, \
                 it has received the value; put the variable there if the service has it",
                variables.join(", ")
            ));
        }
        let mut bundle = self.bundle().await?;
        bundle.cluster.members.remove(&member.name);
        bundle.cluster.join_token = Some(self.issue_token(admin, token).await?.token);
        audit!(WARN, "admin.join", %admin, node = %name, "a machine has received the cluster's keys");
        Ok(Admitted { bundle, notes })
    }

    fn check_unique(
        &self,
        name: &NodeName,
        member: &Member,
        replaces: Option<&NodeName>,
    ) -> Result<(), Error> {
        if replaces != Some(name) && self.machine(name).is_ok() {
            return Err(failed(format!(
                "the cluster already has a machine named {name}; pass --name, or use an invitation from `holdfast \
                 admin cluster nodes invite --replace {name}`"
            )));
        }
        let nodes = queries::nodes(&self.metadata.local())?;
        match nodes
            .iter()
            .find(|(_, node)| node.address == member.address && Some(&node.name) != replaces)
        {
            Some((_, node)) => Err(failed(format!(
                "{} has the address {}; pass --address",
                node.name, node.address
            ))),
            None => Ok(()),
        }
    }

    fn plan_disks(
        &self,
        settings: &ClusterSettings,
        replaces: Option<&NodeName>,
        member: &Member,
    ) -> Result<DiskPlan, Error> {
        let node_disks = || {
            settings
                .backends
                .iter()
                .filter(|backend| backend.node().is_some())
        };
        let mut plan = DiskPlan::of(member);
        for BackendSettings { name, .. } in
            node_disks().filter(|disk| disk.node() == replaces || settings.replaced.contains_key(&disk.name))
        {
            let row = queries::backend_by_name(&self.metadata.local(), name)?;
            let label = row
                .filter(|(_, row)| !row.is_past_return())
                .map(|(_, row)| disks::label(self.identity.cluster, row.nonce));
            match member
                .found
                .iter()
                .find(|(_, found)| Some(found) == label.as_ref())
            {
                Some((path, _)) => plan.kept.push((name.to_string(), path.clone())),
                None if settings.replaced.contains_key(name) => {}
                None => plan.lost.push(name.to_string()),
            }
        }
        if node_disks().next().is_none() {
            return Ok(plan);
        }
        let mut taken = self.backend_names(settings)?;
        for disk in member.disks() {
            if plan.kept.iter().any(|(_, path)| path == disk) {
                continue;
            }
            if member.found.iter().any(|(path, _)| path == disk) {
                return Err(failed(format!(
                    "{} holds a backend that was removed, or that belongs to another node or cluster; name that node \
                 in `nodes invite --replace`, or pass an empty --disk",
                    disk.display()
                )));
            }
            plan.add(disk, &mut taken);
        }
        plan.raises_factor = !plan.added.is_empty()
            && replaces.is_none()
            && settings.replication.factor == 1
            && node_disks().all(|disk| disk.node() == Some(&self.metadata.handle().identity().name));
        Ok(plan)
    }
}
