//! Decides whether a caller has a permission. Calls and the console's controls follow the same decision.

use std::time::Duration;

use api_admin::{AdminCaller, AdminRole, CredentialKind};
use node_common::audit;
use node_storage::rows;
use raft::View;
use raft_machine::{queries, secrets};
use raft_types::Feature;
use raft_types::secrets::Credential;

use crate::base::administrator::Administrator;
use crate::base::error::Error;

const REVOKED: &str = "your certificate's name is revoked; ask for a certificate with another name";
const UNCONFIRMED: &str = "the cluster currently has no leader that this node can reach, so it cannot check whether your \
    certificate is revoked; retry, or run the command on the node";
/// How long a diagnostic call waits for this node to catch up with revocations.
const CATCH_UP_WAIT: Duration = Duration::from_millis(500);
/// The calls beyond a viewer's that a certificate can make without a quorum.
const DIAGNOSTIC: &[&str] = &["GetSupportReport", "ListLogLines", "SetLogLevel", "WatchRequests"];

/// When access keys and sign-on sessions have a permission of their role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyAccess {
    Always,
    /// Not while a bucket has a protected window or a snapshot, because the call may yield the cluster's secrets, reach a
    /// node's files, or remove or redirect storage.
    UnlessProtected,
    /// The call destroys history. A key that can delete objects must not also be able to make that final.
    Never,
}

/// What a call, or one use of it, requires of its caller.
#[derive(Clone, Copy, Debug)]
pub struct Permission {
    /// For errors and the audit log.
    pub(super) name: &'static str,
    role: AdminRole,
    keys: KeyAccess,
}

/// Why a caller lacks a permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The caller's role is too low.
    Role {
        /// The least role that has the permission.
        needed: AdminRole,
        /// The caller's role, if it has one.
        granted: Option<AdminRole>,
    },
    /// No access key has the permission.
    Key,
    /// No access key has the permission while a bucket has protected history.
    KeyWhileProtected,
}

impl Refusal {
    /// The cause and remedy, for the action named `what`.
    pub fn explain(self, what: &str) -> String {
        match self {
            Self::Role { needed, granted } => {
                let needs = needed.name();
                let has = granted.map_or("none", AdminRole::name);
                format!("{what} requires the role {needs}, and you have the role {has}")
            }
            Self::Key | Self::KeyWhileProtected => format!(
                "{} can destroy history, so access keys and sign-on sessions cannot use it; use `holdfast admin`",
                self.with_condition(what)
            ),
        }
    }

    fn with_condition(self, what: &str) -> String {
        match self {
            Self::Role { .. } | Self::Key => what.to_owned(),
            Self::KeyWhileProtected => format!("a bucket has a protected window or a snapshot, and {what}"),
        }
    }
}

impl Permission {
    pub(super) const fn new(name: &'static str, role: AdminRole, keys: KeyAccess) -> Self {
        Self { name, role, keys }
    }

    /// Calls `is_protected`, which scans a table, only if the decision depends on it.
    pub(super) fn decide(self, caller: &AdminCaller, is_protected: impl FnOnce() -> bool) -> Option<Refusal> {
        if caller.role().is_none_or(|granted| granted < self.role) {
            return Some(Refusal::Role {
                needed: self.role,
                granted: caller.role(),
            });
        }
        if !caller.credential().works_for_s3() {
            return None;
        }
        match self.keys {
            KeyAccess::Always => None,
            KeyAccess::UnlessProtected => is_protected().then_some(Refusal::KeyWhileProtected),
            KeyAccess::Never => Some(Refusal::Key),
        }
    }

    /// The decision in the state `tables`, without an audit line. Unreadable history counts as protected.
    pub fn refusal(self, caller: &AdminCaller, tables: &View) -> Option<Refusal> {
        self.decide(caller, || has_protected_history(tables).unwrap_or(true))
    }

    /// Fails unless the caller has the permission in the state `tables`.
    pub fn require_in(self, caller: &AdminCaller, tables: &View) -> Result<(), Error> {
        self.check_credential(caller, tables)?;
        self.enforce(caller, self.refusal(caller, tables))
    }

    /// Fails unless the caller has the permission now. May need a leader, to read history or revocations.
    pub(crate) async fn require(self, caller: &AdminCaller, node: &Administrator) -> Result<(), Error> {
        if let Ok(service) = node.service() {
            self.check_credential(caller, &service.metadata.local())?;
        } else if let Some(name) = caller.certificate_name() {
            self.check_while_starting(caller, name, node)?;
        }
        let depends_on_history = self.decide(caller, || true) == Some(Refusal::KeyWhileProtected);
        let mut is_protected = false;
        if depends_on_history {
            is_protected = Box::pin(node.service()?.query(has_protected_history)).await?;
        }
        self.enforce(caller, self.decide(caller, || is_protected))?;
        if caller.certificate_name().is_some() {
            Box::pin(self.check_after_barrier(caller, node)).await?;
        }
        Ok(())
    }

    /// This node may have missed a revocation. Without a quorum, it admits only calls that change nothing stored and
    /// return no secret.
    async fn check_after_barrier(self, admin: &AdminCaller, node: &Administrator) -> Result<(), Error> {
        let is_diagnostic = self.role == AdminRole::Viewer || DIAGNOSTIC.contains(&self.name);
        if is_diagnostic && node.service().is_err() {
            return Ok(());
        }
        let metadata = &node.service()?.metadata;
        let caught_up = metadata.view(metadata.barrier());
        if is_diagnostic {
            let _ = tokio::time::timeout(CATCH_UP_WAIT, caught_up).await;
        } else if caught_up.await.is_err() {
            return Err(Error::Unavailable(UNCONFIRMED.to_owned()));
        }
        self.check_credential(admin, &metadata.local())
    }

    fn check_while_starting(
        self,
        admin: &AdminCaller,
        name: &str,
        node: &Administrator,
    ) -> Result<(), Error> {
        let known = node.startup_revocations.lock().clone();
        if known.marks.contains(&Credential::Admin(name).id()) {
            return self.refuse(admin, REVOKED);
        }
        let mut is_unknown = known.awaits_replay;
        if let Some(view) = known.state.map(|state| state.local_view()) {
            self.check_credential(admin, &view)?;
            let identity = queries::identity(&view)?;
            is_unknown &= identity.is_none_or(|identity| identity.feature_level.has(Feature::Secrets));
        }
        if is_unknown {
            // Fails with the startup problems, unless the node has just started.
            self.check_credential(admin, &node.service()?.metadata.local())?;
        }
        Ok(())
    }

    /// Refuses a revoked certificate, and every remote caller while a machine is being shut out.
    pub(super) fn check_credential(self, admin: &AdminCaller, tables: &View) -> Result<(), Error> {
        let why = if admin.credential() == CredentialKind::LocalSocket {
            return Ok(());
        } else if let Some(name) = admin.certificate_name()
            && secrets::is_revoked(tables, Credential::Admin(name))?
        {
            REVOKED
        } else if secrets::replacement(tables)?.is_some_and(|job| job.is_fenced()) {
            "remote administration is suspended during `keys shut-out`; run the command on a node"
        } else {
            return Ok(());
        };
        self.refuse(admin, why)
    }

    fn refuse(self, admin: &AdminCaller, why: &str) -> Result<(), Error> {
        audit!(WARN, "admin.denied", %admin, call = self.name, "admin call refused: {why}");
        Err(Error::Refused(why.to_owned()))
    }

    fn enforce(self, admin: &AdminCaller, refusal: Option<Refusal>) -> Result<(), Error> {
        let Some(refusal) = refusal else {
            return Ok(());
        };
        let cause = match refusal {
            Refusal::Role { .. } => "its role",
            Refusal::Key | Refusal::KeyWhileProtected => "an access key",
        };
        let what = refusal.with_condition(self.name);
        audit!(WARN, "admin.denied", %admin, call = what.as_str(), "admin call refused for {cause}");
        Err(Error::Refused(refusal.explain(self.name)))
    }
}

fn has_protected_history(tables: &View) -> Result<bool, Error> {
    for row in rows::histories(tables) {
        let (_, history) = row?;
        if history.is_protected || history.newest_snapshot.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}
