//! The context of a console request: its user, its parameters and its error type.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use api_admin::port as admin;
use api_admin::port::Admin;
use api_s3::port::{BucketName, Caller, Error, ObjectKey, VersionId};
use http::uri::Authority;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use node_admin::http_api::http_status;
use node_admin::service::Seen;
use node_identity::grants::CONSOLE_ADMIN;
use node_server::lifecycle::ConsoleClient;
use node_storage::objects::AccessPolicy;
use raft_types::records::Action;
use tokio::time::timeout;
use tonic::Status;

use crate::session::Claims;
use crate::store::{ObjectRef, Store};
use crate::{Console, wording};

const MAX_FORM: usize = 64 << 10;
const FORM_TIMEOUT: Duration = Duration::from_secs(30);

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
}

/// The fields of a query and a form.
#[derive(Default)]
pub(crate) struct Params(HashMap<String, String>);

impl Params {
    pub(crate) fn parse(encoded: &[u8]) -> Result<Self, Problem> {
        serde_urlencoded::from_bytes(encoded)
            .map(Self)
            .map_err(Problem::invalid)
    }

    pub(crate) async fn of_form(request: Request<Incoming>) -> Result<Self, Problem> {
        match timeout(
            FORM_TIMEOUT,
            Limited::new(request.into_body(), MAX_FORM).collect(),
        )
        .await
        {
            Ok(Ok(body)) => Self::parse(&body.to_bytes()),
            _ => Err(Problem::invalid(
                "A form must have at most 64 KiB and arrive within 30 s.",
            )),
        }
    }

    pub(crate) fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Empty if the field is missing.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub(crate) fn text(&self, name: &str) -> String {
        self.get(name).to_owned()
    }

    pub(crate) fn optional(&self, name: &str) -> Option<String> {
        Some(self.text(name)).filter(|text| !text.is_empty())
    }

    /// Parses a field unless it is empty.
    pub(crate) fn parsed<T, E: ToString>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Problem> {
        let parsed = Some(self.get(name).trim())
            .filter(|text| !text.is_empty())
            .map(parse)
            .transpose();
        parsed.map_err(|error| Problem::invalid(format!("Invalid {name}: {}", error.to_string())))
    }

    /// The field `seen` works like `If-Match`. A malformed one matches nothing.
    pub(crate) fn seen(&self) -> Seen {
        let parse = |text| raft_types::Digest(hex::FromHex::from_hex(text).unwrap_or_default());
        Seen(self.optional("seen").map(parse))
    }

    pub(crate) fn bucket(&self) -> Result<BucketName, Problem> {
        BucketName::new(self.get("bucket")).map_err(Problem::invalid)
    }

    pub(crate) fn key(&self) -> Result<ObjectKey, Problem> {
        ObjectKey::new(self.get("key")).map_err(Problem::invalid)
    }

    pub(crate) fn object(&self) -> Result<ObjectRef, Problem> {
        Ok(ObjectRef {
            bucket: self.bucket()?,
            key: self.key()?,
            version: self.version(),
        })
    }

    pub(crate) fn version(&self) -> Option<VersionId> {
        self.optional("version").as_deref().map(VersionId::new)
    }
}

/// The value of the field `seen` for a form that shows this content.
pub(crate) fn digest(content: impl AsRef<[u8]>) -> String {
    raft_machine::queries::revision_of(content).to_string()
}

/// A failure, worded for the user.
#[derive(Debug)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, message: impl ToString) -> Self {
        let mut message = message.to_string();
        if let Some(first) = message.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        Self { status, message }
    }

    pub(crate) fn invalid(message: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn internal(message: impl ToString) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }
}

impl From<Status> for Problem {
    fn from(status: Status) -> Self {
        Self::new(http_status(&status), status.message())
    }
}

impl From<admin::Error> for Problem {
    fn from(error: admin::Error) -> Self {
        Status::from(error).into()
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        match error {
            Error::AccessDenied => Self::new(StatusCode::FORBIDDEN, wording::DENIED),
            Error::OperationAborted => Self::new(StatusCode::CONFLICT, Seen::STALE),
            Error::NoSuchBucket => Self::new(StatusCode::NOT_FOUND, "This bucket does not exist."),
            Error::NoSuchKey { .. } | Error::NoSuchVersion => {
                Self::new(StatusCode::NOT_FOUND, "This object does not exist.")
            }
            Error::SlowDown { .. } => Self::new(
                StatusCode::TOO_MANY_REQUESTS,
                "Your request rate is used up. Try again in a moment.",
            ),
            Error::Unavailable { .. } => Self::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "The cluster has no leader or no usable backend right now. Try again in a moment.",
            ),
            Error::Internal => Self::internal("Something went wrong. This node's log has the cause."),
            other => Self::new(StatusCode::CONFLICT, wording::conflict(&other)),
        }
    }
}
