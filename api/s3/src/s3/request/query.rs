//! The query of a request.

use std::borrow::Cow;

use http::Method;

use super::route::is_s3_parameter;
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;
use crate::s3::percent::{Plus, decode};

/// Decoded parameters, each name once. Borrows from the request line where nothing is escaped.
#[derive(Debug)]
pub(crate) struct Query<'r> {
    parameters: Vec<Parameter<'r>>,
}

#[derive(Debug)]
struct Parameter<'r> {
    name: Cow<'r, str>,
    value: Cow<'r, str>,
    part: Part,
}

/// The role of a query parameter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    /// Part of the signature, which is validated separately.
    Signature,
    /// The headers of a presigned request, which some clients move to the query.
    Headers,
    /// An argument of the operation.
    Request,
}

/// How the query signs a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Signed {
    No,
    VersionTwo,
    VersionFour,
}

/// More than any request of S3 has, presigned ones with all their headers hoisted included.
const MAX_PARAMETERS: usize = 100;

/// Marks a request as presigned.
const PRESIGNED: &str = "x-amz-signature";

/// The parameters that sign a request.
const SIGNATURE: [&str; 7] = [
    "x-amz-algorithm",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-expires",
    "x-amz-signedheaders",
    PRESIGNED,
    "x-amz-security-token",
];

/// The parameters of a Signature Version 2 URL.
const VERSION_TWO: [&str; 3] = [ACCESS_KEY, "Expires", "Signature"];

/// Marks a request as signed with Signature Version 2.
const ACCESS_KEY: &str = "AWSAccessKeyId";

/// Selects the payload verification of a presigned request. It has no such meaning in other requests.
const PAYLOAD: &str = "x-amz-content-sha256";

impl<'r> Query<'r> {
    /// Reads a query. A name without `=` has an empty value.
    pub(crate) fn parse(query: Option<&'r str>) -> Result<Self, S3Error> {
        Self::read(query, |_| false)
    }

    /// Reads the query of a request to a managed bucket. Web pages add parameters such as cache busters to public URLs,
    /// so on a read, one that means nothing to S3 may be repeated or have a value that is not UTF-8.
    pub(crate) fn of_request(method: &Method, query: Option<&'r str>) -> Result<Self, S3Error> {
        Self::read(query, |name| {
            method.is_safe() && Part::of(name, Signed::VersionTwo) == Part::Request && !is_s3_parameter(name)
        })
    }

    fn read(query: Option<&'r str>, may_skip: impl Fn(&str) -> bool) -> Result<Self, S3Error> {
        // Enough for a presigned request.
        let capacity = query.map_or(0, |_| SIGNATURE.len() + 1);
        let mut parameters: Vec<Parameter<'r>> = Vec::with_capacity(capacity);
        let raw = query.unwrap_or_default();
        for (index, parameter) in raw
            .split('&')
            .filter(|parameter| !parameter.is_empty())
            .enumerate()
        {
            if index == MAX_PARAMETERS {
                return Err(S3Error::with_message(
                    ErrorCode::InvalidRequest,
                    "There are too many query parameters.",
                ));
            }
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            let name = decode(name, Plus::Space).map_err(|_| ErrorCode::InvalidUri)?;
            let value = decode(value, Plus::Space);
            let is_repeated = parameters.iter().any(|known| known.name == name);
            if (is_repeated || value.is_err()) && may_skip(&name) {
                continue;
            }
            let value = value.map_err(|_| ErrorCode::InvalidUri)?;
            // MinIO's clients repeat this parameter for each pattern.
            if name == "events"
                && let Some(known) = parameters.iter_mut().find(|known| known.name == name)
            {
                known.value = format!("{},{value}", known.value).into();
                continue;
            }
            if is_repeated && super::route::is_unimplemented(&name) {
                return Err(S3Error::query_not_implemented(&name));
            }
            if is_repeated {
                let message = "A query parameter was given more than once.";
                return Err(S3Error::invalid_argument(&name, &value, message));
            }
            parameters.push(Parameter {
                part: Part::Request,
                name,
                value,
            });
        }
        let has = |known: &str| {
            parameters
                .iter()
                .any(|given| given.name.eq_ignore_ascii_case(known))
        };
        let signed = if has(PRESIGNED) {
            Signed::VersionFour
        } else if has(ACCESS_KEY) {
            Signed::VersionTwo
        } else {
            Signed::No
        };
        for parameter in &mut parameters {
            parameter.part = Part::of(&parameter.name, signed);
        }
        Ok(Self { parameters })
    }

    /// The value of a parameter.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.parameters
            .iter()
            .find(|known| known.name == name)
            .map(|known| known.value.as_ref())
    }

    /// The value of a parameter, `None` when it is empty too.
    pub(crate) fn non_empty(&self, name: &str) -> Option<&str> {
        self.get(name).filter(|value| !value.is_empty())
    }

    /// Whether a parameter is there.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// The names and values of the operation's own parameters.
    pub(crate) fn asked(&self) -> impl Iterator<Item = (&str, &str)> {
        self.of(Part::Request)
    }

    /// The headers that a request carries in its query: every `x-amz-` name that is not part of the signature.
    pub(crate) fn hoisted(&self) -> impl Iterator<Item = (&str, &str)> {
        self.of(Part::Headers)
    }

    /// The session token parameter, in every spelling in which it was sent.
    pub(crate) fn session_tokens(&self) -> impl Iterator<Item = (&str, &str)> {
        self.of(Part::Signature)
            .filter(|(name, _)| name.eq_ignore_ascii_case("x-amz-security-token"))
    }

    fn of(&self, part: Part) -> impl Iterator<Item = (&str, &str)> {
        self.parameters
            .iter()
            .filter(move |parameter| parameter.part == part)
            .map(|parameter| (parameter.name.as_ref(), parameter.value.as_ref()))
    }
}

impl Part {
    fn of(name: &str, signed: Signed) -> Self {
        let is = |known: &&str| known.eq_ignore_ascii_case(name);
        let presigned = signed == Signed::VersionFour;
        if signed == Signed::VersionTwo && VERSION_TWO.iter().any(is) {
            Self::Signature
        } else if !is_amz(name) {
            Self::Request
        } else if SIGNATURE.iter().any(is) || (presigned && is(&PAYLOAD)) {
            Self::Signature
        } else {
            Self::Headers
        }
    }
}

/// Whether a name begins with `x-amz-`, whatever its case.
pub(super) fn is_amz(name: &str) -> bool {
    name.as_bytes()
        .get(..6)
        .is_some_and(|head| head.eq_ignore_ascii_case(b"x-amz-"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::Query;
    use crate::s3::code::ErrorCode;

    #[test]
    fn parameters_are_decoded_once() {
        let query = Query::parse(Some("prefix=a%2Fb+c%2B%252F&delete&empty=&=x&&k=v=w")).unwrap();
        assert_eq!(query.get("prefix"), Some("a/b c+%2F"));
        assert_eq!(query.get("delete"), Some(""));
        assert_eq!(query.get("empty"), Some(""));
        assert_eq!(query.non_empty("empty"), None);
        assert_eq!(query.get(""), Some("x"));
        assert_eq!(query.get("k"), Some("v=w"));
        assert_eq!(query.get("Prefix"), None);
        assert!(!query.has("absent"));
    }

    #[test]
    fn a_parameter_given_twice_is_refused_however_it_is_escaped() {
        for query in ["a=1&a=1", "uploadId=1&upload%49d=2", "delete&delete="] {
            assert_eq!(
                Query::parse(Some(query)).unwrap_err().code(),
                ErrorCode::InvalidArgument,
                "{query}"
            );
        }
    }

    #[test]
    fn a_query_that_cannot_be_read_is_refused() {
        for query in ["a=%", "%zz", "a=%ff"] {
            assert_eq!(
                Query::parse(Some(query)).unwrap_err().code(),
                ErrorCode::InvalidUri,
                "{query}"
            );
        }
        let many: Vec<String> = (0..101).map(|n| format!("p{n}")).collect();
        assert_eq!(
            Query::parse(Some(&many.join("&"))).unwrap_err().code(),
            ErrorCode::InvalidRequest
        );
    }

    #[test]
    fn amz_parameters_outside_the_signature_are_headers() {
        let query = "X-Amz-Signature=s&X-Amz-Date=d&x-amz-meta-a=1&X-Amz-Storage-Class=STANDARD&prefix=p";
        let hoisted: Vec<_> = Query::parse(Some(query))
            .unwrap()
            .hoisted()
            .map(|(n, v)| (n.to_owned(), v.to_owned()))
            .collect();
        let expected = [("x-amz-meta-a", "1"), ("X-Amz-Storage-Class", "STANDARD")];
        assert_eq!(hoisted, expected.map(|(n, v)| (n.to_owned(), v.to_owned())));
        assert_eq!(Query::parse(Some("x-amz-meta-a=1")).unwrap().hoisted().count(), 1);
    }

    proptest! {
        #[test]
        fn no_query_makes_it_panic(query in "[ -~]{0,200}") {
            if let Ok(query) = Query::parse(Some(&query)) {
                let _ = query.hoisted().count();
            }
        }
    }
}
