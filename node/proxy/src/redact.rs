//! Keeps the provider's address and the gateway's credentials out of responses.

use api_s3::s3::ErrorCode;
use api_s3::s3::proxy::Failure;
use api_s3::s3::proxy::document::{document, root};
use http::StatusCode;

pub(crate) const BAD_CREDENTIALS: Failure = Failure::new(
    ErrorCode::InternalError,
    "The provider rejects the gateway's signature. Check master_credentials and the gateway's clock.",
);
const WRONG_REGION: Failure = Failure::new(
    ErrorCode::InternalError,
    "The provider serves this bucket elsewhere. Check the endpoint and region in master_credentials.",
);

/// Prefixes of the error fields that repeat the gateway's request, possibly encoded.
const PRIVATE_FIELDS: &[&str] = &[
    "AWSAccessKeyId",
    "CanonicalRequest",
    "Endpoint",
    "HostId",
    "Signature",
    "StringToSign",
    "Token",
];

/// The code of an S3 error document.
pub(crate) fn error_code(text: &str) -> Option<String> {
    Some(root(text).ok()?.field("Code")?.into_owned())
}

/// Replaces an error about the gateway's settings, which a client would take for one about its own.
pub(crate) fn own_failure(status: StatusCode, code: &str) -> Option<Failure> {
    match code {
        "ExpiredToken"
        | "InvalidAccessKeyId"
        | "InvalidSecurity"
        | "InvalidToken"
        | "InvalidTokenId"
        | "RequestTimeTooSkewed"
        | "SignatureDoesNotMatch"
        | "TokenRefreshRequired" => Some(BAD_CREDENTIALS),
        "AuthorizationHeaderMalformed" => Some(WRONG_REGION),
        _ => status.is_redirection().then_some(WRONG_REGION),
    }
}

fn reveals(text: &str, private: &[String]) -> bool {
    let mut strings = private.iter().map(String::as_str).chain([":iam::", ":sts::"]);
    strings.any(|string| text.contains(string))
}

/// An error document without `private` strings. `None` for anything else, such as a load balancer's error page.
pub(crate) fn error(text: &str, private: &[String]) -> Option<String> {
    let error = root(text).ok().filter(|root| root.name() == "Error")?;
    Some(document(&error.edit(|field| {
        let is_private = reveals(field.content, private)
            || PRIVATE_FIELDS
                .iter()
                .any(|prefix| field.name().starts_with(prefix));
        match field.name() {
            "Code" => None,
            "Message" if is_private => Some(field.with("The provider refused the request.")),
            _ => is_private.then(String::new),
        }
    })))
}

/// Some providers name the access key as the owner in ListBuckets.
pub(crate) fn bucket_list(text: &str, private: &[String]) -> Result<String, Failure> {
    Ok(document(&root(text)?.edit(|child| {
        let is_private = child.name() == "Owner" && reveals(child.content, private);
        is_private.then(|| child.with("<ID>holdfast</ID><DisplayName>holdfast</DisplayName>"))
    })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gateway_errors_are_not_the_clients() {
        assert_eq!(
            own_failure(StatusCode::BAD_REQUEST, "ExpiredToken"),
            Some(BAD_CREDENTIALS)
        );
        assert_eq!(own_failure(StatusCode::MOVED_PERMANENTLY, ""), Some(WRONG_REGION));
        assert_eq!(own_failure(StatusCode::FORBIDDEN, "AccessDenied"), None);
    }

    #[test]
    fn host_and_key_are_removed() {
        let private = ["provider.test".to_owned(), "AKIA1".to_owned()];
        let text = "<Error><Code>C</Code><Message>No AKIA1</Message><Key>k</Key><Token-0>t</Token-0><Url>b.provider.test</Url></Error>";
        let expected =
            "<Error><Code>C</Code><Message>The provider refused the request.</Message><Key>k</Key></Error>";
        assert_eq!(error(text, &private), Some(document(expected)));
        assert_eq!(error("<html>provider.test</html>", &private), None);
        let list = bucket_list("<L><Owner><ID>AKIA1</ID></Owner></L>", &private).unwrap();
        assert!(!list.contains("AKIA1"));
    }
}
