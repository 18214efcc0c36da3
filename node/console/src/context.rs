//! The context of an authenticated request, and the session that it is created from.

pub(crate) mod session;

use std::sync::Arc;

use api_admin::port::Admin;
use api_s3::port::{BucketName, Caller};
use http::uri::Authority;
use node_identity::grants::CONSOLE_ADMIN;
use node_server::lifecycle::ConsoleClient;
use node_storage::objects::AccessPolicy;
use raft_types::records::Action;
use session::Claims;

use crate::calls;
use crate::calls::Call;
use crate::console::Console;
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
    pub(crate) admin: Option<Admin>,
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

    /// The verified email of a person, or else the user name with the person's own name.
    pub(crate) fn label_of(&self, user: &str) -> String {
        let find = || raft_machine::queries::person(&self.tables(), &user.parse().ok()?).ok()?;
        match find() {
            Some(person) if !person.email.is_empty() => person.email,
            Some(person) => format!("{} ({user})", person.display_name),
            None => user.to_owned(),
        }
    }

    /// Whether the limits of the user's key allow an action. Used to hide controls; the gateway decides.
    pub(crate) fn can(&self, action: Action, bucket: &BucketName, prefix: &str) -> bool {
        self.policy
            .is_in_scope(self.caller.access_key(), bucket.as_str(), Some((action, prefix)))
    }

    /// Whether the user's role includes a call.
    pub(crate) fn may<C: Call>(&self) -> bool {
        calls::is_allowed::<C>(self.admin.as_ref())
    }

    /// Fails unless the user's role includes the call.
    pub(crate) fn require<C: Call>(&self) -> Result<&Admin, Problem> {
        calls::authorize::<C>(self.admin.as_ref())
    }

    pub(crate) async fn call<C: Call>(&self, request: C::Request) -> Result<C::Response, Problem> {
        self.console
            .services
            .call::<C>(self.admin.as_ref(), self.params.seen(), request)
            .await
    }
}
