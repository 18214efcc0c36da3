//! The context of an authenticated request, and the session that it is created from.

pub(crate) mod session;

use std::sync::Arc;

use api_admin::AdminCaller;
use api_admin::proto::User;
use api_s3::port::{BucketName, Caller};
use http::StatusCode;
use http::uri::Authority;
use maud::{Html, html};
use node_admin::base::roles::{self, Permission, Refusal};
use node_identity::grants::CONSOLE_ADMIN;
use node_server::lifecycle::ConsoleClient;
use node_storage::objects::AccessPolicy;
use raft_types::records::Action;
use session::Claims;

use crate::calls::Call;
use crate::console::Console;
use crate::html::prose;
use crate::params::Params;
use crate::problem::Problem;
use crate::store::Store;

/// The context of an authenticated request.
pub(crate) struct ConsoleContext<'a> {
    pub(crate) console: &'a Console,
    pub(crate) client: ConsoleClient,
    /// The host and port that the browser has addressed.
    pub(crate) host: Option<Authority>,
    pub(crate) claims: Claims,
    pub(crate) caller: Caller,
    pub(crate) store: Store,
    /// `None` without a role.
    pub(crate) admin: Option<AdminCaller>,
    /// Also knows the temporary access key of a person who signed on.
    pub(crate) policy: Arc<dyn AccessPolicy>,
    pub(crate) params: Params,
}

impl ConsoleContext<'_> {
    /// The name that pages show for the login. It need not be unique.
    pub(crate) fn display_name(&self) -> &str {
        match self.caller.session() {
            Some(session) => session.name.as_str(),
            None if &**self.caller.access_key() == CONSOLE_ADMIN => "Administrator",
            None => self.caller.user().as_ref(),
        }
    }

    /// This node's state, which is at least as new as the request's read barrier.
    pub(crate) fn tables(&self) -> raft::View {
        self.console.stores.parts().metadata.local()
    }

    pub(crate) fn expiry_now(&self) -> raft_types::MillisUtc {
        self.console.stores.parts().metadata.expiry_now().timestamp()
    }

    /// The verified email of a person, or else the user name with the person's own name.
    pub(crate) fn label_of(&self, user: &str) -> String {
        let find = || raft_machine::queries::person(&self.tables(), &user.parse().ok()?).ok()?;
        match find() {
            Some(person) if !person.email.is_empty() => person.email,
            Some(person) => format!("{} ({user})", person.display_name),
            None => user.to_owned(),
        }
    }

    /// The text with [`Self::label_of`] in place of each word that is the user name of a person.
    pub(crate) fn with_emails(&self, text: &str) -> String {
        let replace = |word: &str| {
            let user = word.trim_end_matches([' ', ',']);
            if user.starts_with("oidc:") {
                self.label_of(user) + &word[user.len()..]
            } else {
                word.to_owned()
            }
        };
        text.split_inclusive(' ').map(replace).collect()
    }

    /// Whether the session depends on this access key.
    pub(crate) fn is_logged_in_with(&self, access_key: &str) -> bool {
        access_key == &**self.caller.access_key()
    }

    /// Whether the session depends on a key of this user. The admin login and a person have no such key.
    pub(crate) fn is_logged_in_as(&self, user: &User) -> bool {
        user.keys.iter().any(|key| self.is_logged_in_with(&key.id))
    }

    /// Whether the limits of the user's key allow an action. Used to hide controls; the gateway decides.
    pub(crate) fn can(&self, action: Action, bucket: &BucketName, prefix: &str) -> bool {
        self.policy
            .is_in_scope(self.caller.access_key(), bucket.as_str(), Some((action, prefix)))
    }

    /// Whether the login may make a call now.
    pub(crate) fn may<C: Call>(&self) -> bool {
        self.has(C::ROW.permission())
    }

    /// Like [`Self::may`], for a permission that depends on a call's arguments.
    pub(crate) fn has(&self, permission: Permission) -> bool {
        self.admin
            .as_ref()
            .is_some_and(|admin| permission.refusal(admin, &self.tables()).is_none())
    }

    /// What replaces the control `label` if its call would be refused: the reason, or nothing if the role lacks the call.
    pub(crate) fn unavailable<C: Call>(&self, label: &str) -> Option<Html> {
        let Some(admin) = &self.admin else {
            return Some(html! {});
        };
        let refusal = C::ROW.permission().refusal(admin, &self.tables())?;
        if matches!(refusal, Refusal::Role { .. }) {
            return Some(html! {});
        }
        let reason = refusal.explain("this action");
        Some(html! { small { "“" (label) "” is unavailable: " (prose(&reason)) "." } })
    }

    /// Fails unless the login may make the call now.
    pub(crate) fn require<C: Call>(&self) -> Result<(), Problem> {
        let decision = C::ROW
            .permission()
            .require_in(self.admin_caller()?, &self.tables());
        decision.map_err(|error| roles::denied(error).into())
    }

    fn admin_caller(&self) -> Result<&AdminCaller, Problem> {
        let why = "This needs an admin role, which your login does not have.";
        self.admin
            .as_ref()
            .ok_or_else(|| Problem::new(StatusCode::FORBIDDEN, why))
    }

    pub(crate) async fn call<C: Call>(&self, request: C::Request) -> Result<C::Response, Problem> {
        let admin = self.admin_caller()?;
        self.console
            .services
            .call::<C>(admin, self.params.seen(), request)
            .await
    }
}
