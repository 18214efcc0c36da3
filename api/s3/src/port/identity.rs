//! Credentials, the authenticated caller and request ids.

use std::fmt;
use std::sync::{Arc, LazyLock};

use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use super::Operation;
use super::session::{Session, SessionParent};
use crate::context::RequestContext;
use crate::documents::SessionPolicy;

/// An access key with its user and secret.
#[derive(Debug)]
pub struct Credential {
    /// The access key, public.
    pub access_key: Arc<str>,
    /// The name of its user; stable, used in logs and as owner.
    pub user: Arc<str>,
    /// The secret that signs.
    pub secret: SecretKey,
}

/// A secret access key. Never shown, wiped when dropped.
pub struct SecretKey(Zeroizing<String>);

/// A caller whose signature was verified against the credential of the view after the barrier.
#[derive(Debug, Clone)]
pub struct Caller {
    credential: Arc<Credential>,
    context: Arc<RequestContext>,
    session: Option<Arc<Session>>,
    is_at_iam_node: bool,
}

/// No access key is empty, so this credential matches no grant.
static ANONYMOUS: LazyLock<Arc<Credential>> = LazyLock::new(|| {
    Arc::new(Credential {
        access_key: "".into(),
        user: "(anonymous)".into(),
        secret: SecretKey::new(String::new()),
    })
});
static NO_CONTEXT: LazyLock<Arc<RequestContext>> = LazyLock::new(Arc::default);

/// An owner as S3 shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    /// The canonical id.
    pub id: Arc<str>,
    /// The name shown.
    pub display_name: Arc<str>,
}

/// The id of one request: on its response, in its log lines, in its error. 16 upper-case hex digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct RequestId(u64);

/// What is known of a request before the barrier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequestInfo {
    /// Its id.
    pub id: RequestId,
    /// The requested operation.
    pub operation: Operation,
}

impl SecretKey {
    /// Takes ownership of a secret.
    #[must_use]
    pub fn new(secret: String) -> Self {
        Self(Zeroizing::new(secret))
    }

    /// Whether both are the same secret, in time that depends on their lengths only.
    #[must_use]
    pub fn is(&self, other: &Self) -> bool {
        self.0.as_bytes().ct_eq(other.0.as_bytes()).into()
    }

    /// The secret itself, for signing and nothing else.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretKey(..)")
    }
}

impl Caller {
    /// A caller whose signature was verified with `credential`, taken from the view after the barrier. Only front ends
    /// should call this, after verification.
    #[must_use]
    pub fn verified(credential: Arc<Credential>) -> Self {
        Self {
            credential,
            context: Arc::clone(&NO_CONTEXT),
            session: None,
            is_at_iam_node: false,
        }
    }

    /// A caller proved by a signature made with the secret of `session`.
    #[must_use]
    pub fn of_session(session: Arc<Session>) -> Self {
        Self {
            credential: Arc::clone(&session.credential),
            context: Arc::clone(&NO_CONTEXT),
            session: Some(session),
            is_at_iam_node: false,
        }
    }

    /// Its session, if it has temporary credentials.
    #[must_use]
    pub fn session(&self) -> Option<&Arc<Session>> {
        self.session.as_ref()
    }

    /// The names of the roles that its session has assumed.
    #[must_use]
    pub fn roles(&self) -> &[String] {
        match self.session.as_ref().map(|session| &session.parent) {
            Some(SessionParent::Roles { roles, .. }) => roles.as_slice(),
            _ => &[],
        }
    }

    pub(crate) fn set_at_iam_node(&mut self) {
        self.is_at_iam_node = true;
    }

    /// Whether its request has reached a node that serves the IAM API.
    #[must_use]
    pub fn is_at_iam_node(&self) -> bool {
        self.is_at_iam_node
    }

    /// IAM tools hold an admin's key, and expect the role in AssumeRole to narrow it. Holdfast ignores that role, so
    /// such a session gets an admin's rights only through a session policy.
    #[must_use]
    pub fn lacks_admin_rights(&self) -> bool {
        self.session.as_ref().is_some_and(|session| {
            (self.is_at_iam_node || session.is_from_iam_node)
                && session.policy.is_none()
                && matches!(session.parent, SessionParent::Key(_))
        })
    }

    /// The policy that narrows its session.
    #[must_use]
    pub fn session_policy(&self) -> Option<&SessionPolicy> {
        self.session.as_ref()?.policy.as_ref()
    }

    /// The same request with the rights of its session's parent. `None` if no session policy narrows those.
    #[must_use]
    pub fn without_session_policy(&self) -> Option<Self> {
        let session = self.session.as_ref().filter(|session| session.policy.is_some())?;
        let parent = Self::of_session(Arc::new(Session {
            credential: Arc::clone(&session.credential),
            token: SecretKey::new(String::new()),
            parent: session.parent.clone(),
            name: session.name.clone(),
            expires: session.expires,
            policy: None,
            is_from_iam_node: false,
            grant_ids: session.grant_ids.clone(),
        }));
        Some(parent.with_context(self.context().clone()))
    }

    /// The ids under which its rights are looked up: its access key, or the parent key or roles of its session. One of
    /// them alone must allow a request. A temporary access key has no rights of its own.
    pub fn grant_ids(&self) -> impl Iterator<Item = &str> {
        let ids = match &self.session {
            Some(session) => session.grant_ids.as_slice(),
            None => std::slice::from_ref(&self.credential.access_key),
        };
        ids.iter().map(|id| &**id)
    }

    /// The credential that it was verified with.
    #[must_use]
    pub fn credential(&self) -> &Arc<Credential> {
        &self.credential
    }

    /// The sender of a request without a signature.
    #[must_use]
    pub fn anonymous() -> Self {
        Self::verified(Arc::clone(&ANONYMOUS))
    }

    /// Whether the request has no signature.
    #[must_use]
    pub fn is_anonymous(&self) -> bool {
        Arc::ptr_eq(&self.credential, &ANONYMOUS)
    }

    /// The same caller in the context of a request.
    #[must_use]
    pub fn with_context(self, context: RequestContext) -> Self {
        Self {
            context: Arc::new(context),
            ..self
        }
    }

    /// The same caller in one call of the gateway.
    #[must_use]
    pub fn intending(mut self, intent: super::Intent<'_>) -> Self {
        Arc::make_mut(&mut self.context).set_intent(intent);
        self
    }

    /// The context of its request.
    #[must_use]
    pub fn context(&self) -> &RequestContext {
        &self.context
    }

    /// The access key that signed.
    #[must_use]
    pub fn access_key(&self) -> &Arc<str> {
        &self.credential.access_key
    }

    /// Its user.
    #[must_use]
    pub fn user(&self) -> &Arc<str> {
        &self.credential.user
    }
}

impl RequestId {
    /// The id with this number.
    #[must_use]
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// The id as clients see it, in 16 upper-case hexadecimal digits.
    #[must_use]
    pub(crate) fn digits(self) -> [u8; 16] {
        const DIGITS: &[u8; 16] = b"0123456789ABCDEF";
        let mut digits = [b'0'; 16];
        let nibbles = (0..16).rev().map(|place| (self.0 >> (4 * place) & 0xF) as usize);
        for (digit, nibble) in digits.iter_mut().zip(nibbles) {
            *digit = DIGITS.get(nibble).copied().unwrap_or(b'0');
        }
        digits
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(std::str::from_utf8(&self.digits()).unwrap_or_default())
    }
}
