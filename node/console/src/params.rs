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

    /// The value as it was sent. Empty if the field is missing.
    pub(crate) fn verbatim(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// The value without surrounding spaces, unless they are data in this field. Empty if the field is missing.
    pub(crate) fn get(&self, name: &str) -> &str {
        let value = self.verbatim(name);
        let trimmed = value.trim();
        // `html::input` sends a stored value with surrounding spaces twice, so that saving does not change it.
        let is_untouched = || value == self.verbatim(&format!("stored_{name}"));
        if trimmed == value || is_verbatim(name) || is_untouched() {
            value
        } else {
            trimmed
        }
    }

    pub(crate) fn required(&self, name: &str) -> Result<&str, Problem> {
        match self.get(name) {
            "" => Err(Problem::field(name, "enter a value.")),
            value => Ok(value),
        }
    }

    /// A prefix that a person has typed. People write `/docs/` for the keys that start with `docs/`.
    pub(crate) fn typed_prefix(&self, name: &str) -> &str {
        self.verbatim(name).trim().trim_start_matches('/')
    }

    /// The value without thousands separators.
    pub(crate) fn number(&self, name: &str) -> String {
        without_separators(self.verbatim(name).trim())
    }

    /// Like [`Self::number`], and without a dollar sign.
    pub(crate) fn price(&self, name: &str) -> String {
        let text = self.get(name);
        let amount = text.strip_prefix('$').or_else(|| text.strip_suffix('$'));
        let amount = amount.filter(|amount| !amount.is_empty()).unwrap_or(text).trim();
        // Prices are small, so `4,500` may well mean 4.5.
        let is_ambiguous = amount.matches(',').count() == 1 && !amount.contains('.');
        if is_ambiguous {
            amount.to_owned()
        } else {
            without_separators(amount)
        }
    }

    pub(crate) fn text(&self, name: &str) -> String {
        self.get(name).to_owned()
    }

    pub(crate) fn optional(&self, name: &str) -> Option<String> {
        Some(self.text(name)).filter(|text| !text.is_empty())
    }

    /// Parses a field unless it is empty. A number may have thousands separators.
    pub(crate) fn parsed<T, E: ToString>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Problem> {
        match self.number(name).as_str() {
            "" => Ok(None),
            text => parse(text).map(Some).map_err(|error| Problem::field(name, error)),
        }
    }

    /// The field `seen` works like `If-Match`: `*` matches anything, and a malformed one nothing.
    pub(crate) fn seen(&self) -> Seen {
        let parse = |text| raft_types::Digest(hex::FromHex::from_hex(text).unwrap_or_default());
        Seen(self.optional("seen").filter(|text| text != "*").map(parse))
    }

    pub(crate) fn bucket(&self) -> Result<BucketName, Problem> {
        BucketName::new(self.get("bucket")).map_err(Problem::invalid)
    }

    /// A bucket name that a person has typed. The error gives the rule that it breaks.
    pub(crate) fn typed_bucket(&self, name: &str) -> Result<BucketName, Problem> {
        let typed = self.required(name)?;
        raft_types::BucketName::new(typed)
            .map_err(|error| Problem::field(name, format!("{}.", error.rule)))?;
        BucketName::new(typed).map_err(|error| Problem::field(name, error))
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

/// A typed `BUCKET` or `BUCKET/PREFIX`, which people also write as an `s3://` URL or with a leading slash.
pub(crate) fn typed_place(text: &str) -> &str {
    text.trim().trim_start_matches("s3://").trim_start_matches('/')
}

/// Whether surrounding spaces are data in a field.
fn is_verbatim(name: &str) -> bool {
    // Object keys, parts of them, and listing cursors.
    matches!(name, "key" | "prefix" | "suffix" | "to" | "after")
        // A search text, a document whose errors give a line, and a password.
        || matches!(name, "text" | "policy" | "secret_key")
        || name.starts_with("tag-value-")
}

/// Removes the commas of a leading number such as `1,000,000`.
///
/// Any other comma stays, so that the parser refuses `1,5` or `0,020` instead of reading a much larger number.
fn without_separators(text: &str) -> String {
    let end = text.find(|c: char| !c.is_ascii_digit() && c != ',');
    let (number, rest) = text.split_at(end.unwrap_or(text.len()));
    let mut groups = number.split(',');
    let first = groups.next().unwrap_or_default();
    if (1..=3).contains(&first.len()) && !first.starts_with('0') && groups.all(|group| group.len() == 3) {
        number.replace(',', "") + rest
    } else {
        text.to_owned()
    }
}

/// The value of the field `seen` for a form that shows this content.
pub(crate) fn digest(content: impl AsRef<[u8]>) -> String {
    raft_machine::queries::revision_of(content).to_string()
}

#[cfg(test)]
mod tests {
    use super::Params;

    fn form(name: &str, value: &str) -> Params {
        Params([(name.to_owned(), value.to_owned())].into())
    }

    #[test]
    fn spaces_are_trimmed_unless_they_are_data() {
        assert_eq!(form("group", " editors\u{a0}").get("group"), "editors");
        assert_eq!(form("group", " ").optional("group"), None);
        for name in ["key", "prefix", "after", "tag-value-3"] {
            assert_eq!(form(name, " a ").get(name), " a ");
        }
    }

    #[test]
    fn stored_value_keeps_its_spaces_until_it_is_edited() {
        let field = crate::html::input("Rule name", "id", "a ", "").into_string();
        assert!(field.contains(r#"name="stored_id" value="a ""#), "{field}");
        assert_eq!(Params::parse(b"id=a+&stored_id=a+").unwrap().get("id"), "a ");
        assert_eq!(Params::parse(b"id=b+&stored_id=a+").unwrap().get("id"), "b");
    }

    #[test]
    fn only_thousands_separators_are_removed() {
        for (typed, read) in [
            (" 1,000,000 ", "1000000"),
            ("1,500.5 GB", "1500.5 GB"),
            ("12", "12"),
        ] {
            assert_eq!(form("limit", typed).number("limit"), read);
        }
        for typed in [
            "1,5",
            "0,020",
            "1,0000",
            "1000,000",
            ",100",
            "1,",
            "a,b",
            "2030-01-01",
        ] {
            assert_eq!(form("limit", typed).number("limit"), typed);
        }
        let parsed = form("days", "1,000").parsed("days", str::parse::<u32>);
        assert_eq!(parsed.unwrap(), Some(1000));
    }

    #[test]
    fn price_may_have_a_dollar_sign() {
        for (typed, read) in [
            ("$0.02", "0.02"),
            ("$ 1,200.50", "1200.50"),
            ("4,500", "4,500"),
            ("5 $", "5"),
            ("$", "$"),
        ] {
            assert_eq!(form("price", typed).price("price"), read);
        }
    }

    #[test]
    fn typed_prefix_has_no_leading_slash() {
        assert_eq!(form("prefix", " /docs/ ").typed_prefix("prefix"), "docs/");
    }

    #[test]
    fn blank_required_field_is_named() {
        let problem = form("name", " ").required("name").unwrap_err();
        assert_eq!(problem.message, "Invalid name: enter a value.");
    }
}
