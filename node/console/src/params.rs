//! Parses query strings and forms.

use std::collections::HashMap;
use std::time::Duration;

use api_s3::port::{BucketName, ObjectKey, VersionId};
use http::Request;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use node_admin::base::service::Seen;
use tokio::time::timeout;

use crate::problem::Problem;
use crate::store::ObjectRef;

pub(crate) const MAX_FORM: usize = 64 << 10;
const FORM_TIMEOUT: Duration = Duration::from_secs(30);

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

    /// The field `seen` works like `If-Match`: `*` matches anything, and a malformed one nothing.
    pub(crate) fn seen(&self) -> Seen {
        let parse = |text| raft_types::Digest(hex::FromHex::from_hex(text).unwrap_or_default());
        Seen(self.optional("seen").filter(|text| text != "*").map(parse))
    }

    pub(crate) fn bucket(&self) -> Result<BucketName, Problem> {
        BucketName::new(self.get("bucket")).map_err(Problem::invalid)
    }

    /// Also accepts the alias of a bucket's past, which the gateway keeps read-only.
    pub(crate) fn bucket_or_alias(&self) -> Result<BucketName, Problem> {
        BucketName::or_alias(self.get("bucket")).map_err(Problem::invalid)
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
