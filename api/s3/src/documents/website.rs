//! The website configuration of a bucket: its index and error documents, and its redirects.

use http::StatusCode;
use serde::{Deserialize, Serialize};

use super::{Invalid, invalid, xml};
use crate::code::ErrorCode;

const ROOT: &str = "WebsiteConfiguration";
const MAX_RULES: usize = 50;
const MAX_KEY_BYTES: usize = 1024;
const MAX_HOST_BYTES: usize = 255;

/// A valid website configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct Website {
    #[serde(skip_serializing_if = "Option::is_none")]
    redirect_all_requests_to: Option<Redirect>,
    #[serde(skip_serializing_if = "Option::is_none")]
    index_document: Option<IndexDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error_document: Option<ErrorDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    routing_rules: Option<Rules>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct IndexDocument {
    suffix: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct ErrorDocument {
    key: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Rules {
    #[serde(default)]
    routing_rule: Vec<Rule>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Rule {
    #[serde(skip_serializing_if = "Option::is_none")]
    condition: Option<Condition>,
    redirect: Redirect,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Condition {
    #[serde(skip_serializing_if = "Option::is_none")]
    http_error_code_returned_equals: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_prefix_equals: Option<String>,
}

/// The parts of a request's URL that a redirect replaces.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(crate) struct Redirect {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) host_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) http_redirect_code: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) protocol: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) replace_key_prefix_with: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) replace_key_with: Option<String>,
}

fn require(holds: bool, message: &str) -> Result<(), Invalid> {
    if holds {
        Ok(())
    } else {
        invalid(ErrorCode::InvalidArgument, message)
    }
}

impl Website {
    /// Parses a `WebsiteConfiguration`.
    ///
    /// # Errors
    /// It is malformed, contradicts itself or exceeds a limit.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        let website: Self = xml::parse(text, ROOT)?;
        website.check()?;
        Ok(website)
    }

    /// The document of GetBucketWebsite.
    pub fn to_xml(&self) -> String {
        xml::write(ROOT, self)
    }

    /// The same routing rules with other documents.
    ///
    /// # Errors
    /// A name is invalid.
    pub fn with_documents(&self, index: &str, error: Option<&str>) -> Result<Self, Invalid> {
        let website = Self {
            redirect_all_requests_to: None,
            index_document: Some(IndexDocument {
                suffix: index.to_owned(),
            }),
            error_document: error.map(|key| ErrorDocument { key: key.to_owned() }),
            routing_rules: self.routing_rules.clone(),
        };
        Self::parse(&website.to_xml())
    }

    /// The name of each directory's index document; `None` if all requests are redirected.
    pub fn index(&self) -> Option<&str> {
        self.index_document.as_ref().map(|index| index.suffix.as_str())
    }

    /// The key of the error document.
    pub fn error(&self) -> Option<&str> {
        self.error_document.as_ref().map(|error| error.key.as_str())
    }

    /// The first redirect that applies to `key` before it is read, or after its read has `failed`, and the rest of the
    /// key after the rule's prefix.
    pub(crate) fn redirect<'k>(
        &self,
        key: &'k str,
        failed: Option<StatusCode>,
    ) -> Option<(&Redirect, &'k str)> {
        if let Some(redirect) = &self.redirect_all_requests_to {
            return Some((redirect, key));
        }
        self.rules().iter().find_map(|rule| {
            let rest = key.strip_prefix(rule.prefix())?;
            (rule.status() == failed.map(u16::from)).then_some((&rule.redirect, rest))
        })
    }

    fn rules(&self) -> &[Rule] {
        self.routing_rules
            .as_ref()
            .map_or(&[], |rules| rules.routing_rule.as_slice())
    }

    fn check(&self) -> Result<(), Invalid> {
        if let Some(redirect) = &self.redirect_all_requests_to {
            require(
                self.index().is_none() && self.error().is_none() && self.rules().is_empty(),
                "RedirectAllRequestsTo cannot be combined with documents or routing rules.",
            )?;
            require(
                redirect.host_name.is_some(),
                "RedirectAllRequestsTo needs a HostName.",
            )?;
            return redirect.check();
        }
        let is_key = |key: &str| (1..=MAX_KEY_BYTES).contains(&key.len()) && !key.contains(char::is_control);
        require(
            self.index()
                .is_some_and(|suffix| is_key(suffix) && !suffix.contains('/')),
            "The IndexDocument needs a Suffix of 1 to 1024 bytes without a slash, such as index.html.",
        )?;
        require(
            self.error().is_none_or(is_key),
            "The ErrorDocument needs a Key of 1 to 1024 bytes without control characters.",
        )?;
        require(
            self.rules().len() <= MAX_RULES,
            "There may be at most 50 routing rules.",
        )?;
        for rule in self.rules() {
            require(
                rule.prefix().len() <= MAX_KEY_BYTES,
                "KeyPrefixEquals may have at most 1024 bytes.",
            )?;
            require(
                rule.status().is_none_or(|status| (400..600).contains(&status)),
                "HttpErrorCodeReturnedEquals must be between 400 and 599.",
            )?;
            rule.redirect.check()?;
        }
        Ok(())
    }
}

impl Rule {
    fn prefix(&self) -> &str {
        let condition = self.condition.as_ref();
        condition
            .and_then(|condition| condition.key_prefix_equals.as_deref())
            .unwrap_or_default()
    }

    fn status(&self) -> Option<u16> {
        self.condition.as_ref()?.http_error_code_returned_equals
    }
}

impl Redirect {
    fn check(&self) -> Result<(), Invalid> {
        require(*self != Self::default(), "A Redirect needs at least one element.")?;
        let is_host = |host: &str| {
            (1..=MAX_HOST_BYTES).contains(&host.len())
                && host
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte))
        };
        require(
            self.host_name.as_deref().is_none_or(is_host),
            "HostName must be a host with an optional port, of at most 255 bytes, without a protocol or path.",
        )?;
        require(
            matches!(self.protocol.as_deref(), None | Some("http" | "https")),
            "Protocol must be http or https.",
        )?;
        require(
            matches!(self.http_redirect_code, None | Some(301..=303 | 307 | 308)),
            "HttpRedirectCode must be 301, 302, 303, 307 or 308.",
        )?;
        match (&self.replace_key_prefix_with, &self.replace_key_with) {
            (None, None) => Ok(()),
            (Some(key), None) | (None, Some(key)) => require(
                key.len() <= MAX_KEY_BYTES,
                "A replacement may have at most 1024 bytes.",
            ),
            (Some(_), Some(_)) => invalid(
                ErrorCode::InvalidRequest,
                "Use ReplaceKeyPrefixWith or ReplaceKeyWith, not both.",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INDEX: &str = "<IndexDocument><Suffix>index.html</Suffix></IndexDocument>";

    fn parse(content: &str) -> Result<Website, Invalid> {
        Website::parse(&format!("<{ROOT}>{content}</{ROOT}>"))
    }

    fn rules(redirect: &str, count: usize) -> String {
        let rule = format!("<RoutingRule><Redirect>{redirect}</Redirect></RoutingRule>");
        format!("{INDEX}<RoutingRules>{}</RoutingRules>", rule.repeat(count))
    }

    #[test]
    fn an_empty_replacement_survives_a_round_trip() {
        let website = parse(&rules("<ReplaceKeyPrefixWith/>", MAX_RULES)).unwrap();
        assert_eq!(Website::parse(&website.to_xml()).unwrap(), website);
        let (redirect, _) = website.redirect("a", None).unwrap();
        assert_eq!(redirect.replace_key_prefix_with.as_deref(), Some(""));
    }

    #[test]
    fn errors_name_the_invalid_element() {
        let all = "<RedirectAllRequestsTo><HostName>a</HostName></RedirectAllRequestsTo>";
        for (content, cause) in [
            (String::new(), "IndexDocument"),
            (INDEX.replace("index.", "a/"), "slash"),
            (format!("{INDEX}{all}"), "combined"),
            (
                format!("{INDEX}<ErrorDocument><Key/></ErrorDocument>"),
                "ErrorDocument",
            ),
            (rules("", 1), "at least one"),
            (rules("<HostName>https://a</HostName>", 1), "HostName"),
            (rules("<Protocol>ftp</Protocol>", 1), "Protocol"),
            (
                rules("<HttpRedirectCode>200</HttpRedirectCode>", 1),
                "HttpRedirectCode",
            ),
            (rules("<ReplaceKeyPrefixWith/><ReplaceKeyWith/>", 1), "not both"),
            (rules("<HostName>a</HostName>", MAX_RULES + 1), "at most 50"),
        ] {
            let message = parse(&content).unwrap_err().message;
            assert!(message.contains(cause), "{content}: {message}");
        }
    }
}
