//! Maps a request to its operation, by method, path depth and sub-resource.
//!
//! A query parameter that names an S3 feature which the operation lacks is refused, so a request is never carried out
//! as something less than it asks for. Other parameters are ignored, as on AWS.

use http::Method;

use super::query::Query;
use super::target::Target;
use crate::port::Operation;
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;

/// The requests that mean one operation.
struct Row {
    method: Method,
    level: Level,
    /// Any of these parameters selects the row. A row without selectors is the default of its method and level.
    selectors: &'static [&'static str],
    operation: Operation,
    /// The other parameters that the operation reads.
    parameters: &'static [&'static str],
}

/// What the path names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Level {
    Service,
    Bucket,
    Object,
}

/// The parameters of GetObject and HeadObject.
const READ: &[&str] = &[
    "partNumber",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "versionId",
];

macro_rules! rows {
    ($($method:ident $level:ident $selectors:tt $operation:ident $parameters:expr;)+) => {
        &[$(Row {
            method: Method::$method,
            level: Level::$level,
            selectors: &$selectors,
            operation: Operation::$operation,
            parameters: $parameters,
        }),+]
    };
}

/// The first matching row wins, so a default row comes last.
const TABLE: &[Row] = rows! {
    GET Service [] ListBuckets &["prefix", "continuation-token", "max-buckets"];
    GET Bucket ["location"] GetBucketLocation &[];
    GET Bucket ["versioning"] GetBucketVersioning &[];
    GET Bucket ["acl"] GetBucketAcl &[];
    GET Bucket ["accelerate"] GetBucketAccelerateConfiguration &[];
    GET Bucket ["cors"] GetBucketCors &[];
    GET Bucket ["encryption"] GetBucketEncryption &[];
    GET Bucket ["lifecycle"] GetBucketLifecycleConfiguration &[];
    GET Bucket ["logging"] GetBucketLogging &[];
    GET Bucket ["notification"] GetBucketNotificationConfiguration &[];
    GET Bucket ["object-lock"] GetObjectLockConfiguration &[];
    GET Bucket ["ownershipControls"] GetBucketOwnershipControls &[];
    GET Bucket ["policy"] GetBucketPolicy &[];
    GET Bucket ["policyStatus"] GetBucketPolicyStatus &[];
    GET Bucket ["publicAccessBlock"] GetPublicAccessBlock &[];
    GET Bucket ["replication"] GetBucketReplication &[];
    GET Bucket ["requestPayment"] GetBucketRequestPayment &[];
    GET Bucket ["tagging"] GetBucketTagging &[];
    GET Bucket ["website"] GetBucketWebsite &[];
    GET Bucket ["changes"] GetBucketChanges &["after", "max-keys", "prefix", "wait"];
    GET Bucket ["events"] ListenBucketNotification &["ping", "prefix", "suffix"];
    GET Bucket ["versions"] ListObjectVersions
        &["delimiter", "encoding-type", "key-marker", "max-keys", "prefix", "version-id-marker"];
    GET Bucket ["uploads"] ListMultipartUploads
        &["delimiter", "encoding-type", "key-marker", "max-uploads", "prefix", "upload-id-marker"];
    GET Bucket ["list-type"] ListObjectsV2
        &["continuation-token", "delimiter", "encoding-type", "fetch-owner", "max-keys", "prefix", "start-after"];
    GET Bucket [] ListObjects &["delimiter", "encoding-type", "marker", "max-keys", "prefix"];
    HEAD Bucket [] HeadBucket &[];
    PUT Bucket ["versioning"] PutBucketVersioning &[];
    PUT Bucket ["acl"] PutBucketAcl &[];
    PUT Bucket ["cors"] PutBucketCors &[];
    PUT Bucket ["encryption"] PutBucketEncryption &[];
    PUT Bucket ["lifecycle"] PutBucketLifecycleConfiguration &[];
    PUT Bucket ["object-lock"] PutObjectLockConfiguration &[];
    PUT Bucket ["ownershipControls"] PutBucketOwnershipControls &[];
    PUT Bucket ["policy"] PutBucketPolicy &[];
    PUT Bucket ["publicAccessBlock"] PutPublicAccessBlock &[];
    PUT Bucket ["tagging"] PutBucketTagging &[];
    PUT    Bucket  ["notification"] PutBucketNotificationConfiguration &[];
    PUT Bucket ["replication"] PutBucketReplication &[];
    PUT Bucket ["website"] PutBucketWebsite &[];
    PUT Bucket [] CreateBucket &[];
    DELETE Bucket ["encryption"] DeleteBucketEncryption &[];
    DELETE Bucket ["ownershipControls"] DeleteBucketOwnershipControls &[];
    DELETE Bucket ["publicAccessBlock"] DeletePublicAccessBlock &[];
    DELETE Bucket ["cors"] DeleteBucketCors &[];
    DELETE Bucket ["lifecycle"] DeleteBucketLifecycle &[];
    DELETE Bucket ["policy"] DeleteBucketPolicy &[];
    DELETE Bucket ["tagging"] DeleteBucketTagging &[];
    DELETE Bucket ["replication"] DeleteBucketReplication &[];
    DELETE Bucket ["website"] DeleteBucketWebsite &[];
    DELETE Bucket [] DeleteBucket &[];
    POST Bucket ["delete"] DeleteObjects &[];
    POST Bucket ["holdfast-replication"] Replicate &[];
    POST Bucket [] PostObject &[];
    GET Object ["uploadId"] ListParts &["encoding-type", "max-parts", "part-number-marker"];
    GET Object ["acl"] GetObjectAcl &["versionId"];
    GET Object ["attributes"] GetObjectAttributes &["versionId"];
    GET Object ["legal-hold"] GetObjectLegalHold &["versionId"];
    GET Object ["retention"] GetObjectRetention &["versionId"];
    GET Object ["tagging"] GetObjectTagging &["versionId"];
    GET Object [] GetObject READ;
    HEAD Object [] HeadObject READ;
    PUT Object ["partNumber", "uploadId"] UploadPart &[];
    PUT Object ["acl"] PutObjectAcl &["versionId"];
    PUT Object ["legal-hold"] PutObjectLegalHold &["versionId"];
    PUT Object ["retention"] PutObjectRetention &["versionId"];
    PUT Object ["tagging"] PutObjectTagging &["versionId"];
    PUT Object [] PutObject &[];
    POST Object ["uploads"] CreateMultipartUpload &[];
    POST Object ["uploadId"] CompleteMultipartUpload &[];
    POST   Object  ["restore"] RestoreObject &["versionId"];
    DELETE Object ["uploadId"] AbortMultipartUpload &[];
    DELETE Object ["tagging"] DeleteObjectTagging &["versionId"];
    DELETE Object [] DeleteObject &["versionId"];
};

/// Parameters that change what a request does, besides the selectors of [`TABLE`].
const FEATURES: &[&str] = &[
    "abac",
    "analytics",
    "bucket-region",
    "intelligent-tiering",
    "inventory",
    "lambdaArn",
    "metadataConfiguration",
    "metadataInventoryTable",
    "metadataJournalTable",
    "metadataTable",
    "metrics",
    "renameObject",
    "replication-metrics",
    "select",
    "select-type",
    "session",
    "torrent",
    "versionId",
];

/// Whether a parameter names an S3 feature. Case is ignored, so a misspelled `versionid` deletes no current object.
pub(crate) fn names_feature(name: &str) -> bool {
    let selectors = TABLE.iter().flat_map(|row| row.selectors);
    selectors
        .chain(FEATURES)
        .any(|known| known.eq_ignore_ascii_case(name))
}

/// Whether only a missing feature reads a parameter.
pub(super) fn is_unimplemented(name: &str) -> bool {
    FEATURES.contains(&name) && TABLE.iter().all(|row| !row.parameters.contains(&name))
}

/// Whether any operation reads or refuses a parameter.
pub(super) fn is_s3_parameter(name: &str) -> bool {
    names_feature(name) || TABLE.iter().any(|row| row.parameters.contains(&name))
}

/// The operation of a request. `copies` says that it has an `x-amz-copy-source` header.
pub(crate) fn route(
    method: &Method,
    target: &Target,
    query: &Query<'_>,
    copies: bool,
) -> Result<Operation, S3Error> {
    let level = match target {
        Target::Service => Level::Service,
        Target::Bucket(_) => Level::Bucket,
        Target::Object(..) => Level::Object,
    };
    if *method == Method::OPTIONS {
        return Ok(Operation::Preflight);
    }
    let mut rows = TABLE
        .iter()
        .filter(|row| row.method == *method && row.level == level);
    let selected = |row: &&Row| row.selectors.is_empty() || row.selectors.iter().any(|name| query.has(name));
    let Some(row) = rows.find(selected) else {
        return Err(no_operation(method, level, query));
    };
    if let Some((name, _)) = query.asked().find(|(name, value)| row.refuses(name, value)) {
        return Err(S3Error::query_not_implemented(name));
    }
    Ok(match row.operation {
        Operation::PutObject if copies => Operation::CopyObject,
        Operation::UploadPart if copies => Operation::UploadPartCopy,
        operation => operation,
    })
}

impl Row {
    fn refuses(&self, name: &str, value: &str) -> bool {
        if self.selectors.contains(&name) || self.parameters.contains(&name) {
            return false;
        }
        // AWS adds sub-resources every year, and they have no value. Ignoring a new one on a write would overwrite or
        // delete the object. Names that begin with `x-` are reserved for clients.
        let may_be_new = !self.method.is_safe() && value.is_empty() && !name.starts_with("x-");
        may_be_new || names_feature(name)
    }
}

/// The error for a request without a row: a missing feature, or a method that does not apply.
fn no_operation(method: &Method, level: Level, query: &Query<'_>) -> S3Error {
    if let Some((name, _)) = query.asked().find(|(name, _)| !name.starts_with("x-")) {
        return S3Error::query_not_implemented(name);
    }
    let allowed = match level {
        Level::Service => "GET",
        Level::Bucket | Level::Object => "GET, HEAD, PUT, POST, DELETE",
    };
    S3Error::new(ErrorCode::MethodNotAllowed)
        .detail("Method", method.as_str())
        .header(http::header::ALLOW, http::HeaderValue::from_static(allowed))
}

#[cfg(test)]
mod tests {
    use http::Method;
    use proptest::prelude::*;

    use super::{FEATURES, Level, TABLE, names_feature, route};
    use crate::port::Operation;
    use crate::s3::code::ErrorCode;
    use crate::s3::request::{Query, Target};

    const METHODS: [Method; 7] = [
        Method::GET,
        Method::HEAD,
        Method::PUT,
        Method::POST,
        Method::DELETE,
        Method::PATCH,
        Method::OPTIONS,
    ];

    fn ask(method: &Method, path: &str, query: &str) -> Result<Operation, ErrorCode> {
        let target = Target::parse(path, "h", None).unwrap();
        let query = Query::parse(Some(query)).unwrap();
        route(method, &target, &query, false).map_err(|error| error.code())
    }

    #[test]
    fn every_operation_has_a_row() {
        let target = Target::parse("/b-b/k", "h", None).unwrap();
        let copy = |query| route(&Method::PUT, &target, &Query::parse(Some(query)).unwrap(), true).unwrap();
        let copies = [copy(""), copy("partNumber=1&uploadId=u"), Operation::Preflight];
        for operation in Operation::ALL {
            let has_row = TABLE.iter().any(|row| row.operation == *operation);
            assert!(has_row != copies.contains(operation), "{}", operation.name());
        }
    }

    /// The rows of the table in the reference: request, operation, parameters.
    #[test]
    fn the_reference_shows_the_table() {
        let page = include_str!("../../../../../docs/reference/s3-api.md");
        let section = page
            .split("## Operations")
            .nth(1)
            .unwrap()
            .split("## ")
            .next()
            .unwrap();
        let mut shown = Vec::new();
        for row in section.lines().filter(|line| line.starts_with("| `")) {
            let code = |cell: &str| -> Vec<String> {
                cell.split('`').skip(1).step_by(2).map(str::to_owned).collect()
            };
            let cells: Vec<&str> = row.split('|').collect();
            let mut parameters = code(cells[3]);
            parameters.sort();
            shown.push((code(cells[1]).remove(0), cells[2].trim().to_owned(), parameters));
        }
        let known: Vec<_> = TABLE
            .iter()
            .map(|row| {
                let path = match row.level {
                    Level::Service => "/",
                    Level::Bucket => "/bucket",
                    Level::Object => "/bucket/key",
                };
                let selectors = row.selectors.join("&");
                let mark = if selectors.is_empty() { "" } else { "?" };
                let mut parameters: Vec<String> =
                    row.parameters.iter().map(|name| (*name).to_owned()).collect();
                parameters.sort();
                (
                    format!("{} {path}{mark}{selectors}", row.method),
                    row.operation.name().to_owned(),
                    parameters,
                )
            })
            .collect();
        assert_eq!(shown, known);
    }

    #[test]
    fn method_level_and_sub_resource_say_what_is_meant() {
        let cases = [
            (Method::GET, "/", "", Operation::ListBuckets),
            (Method::GET, "/", "x-id=ListBuckets", Operation::ListBuckets),
            (Method::GET, "/b-b", "", Operation::ListObjects),
            (
                Method::GET,
                "/b-b/",
                "prefix=&delimiter=/&marker=m&max-keys=1&encoding-type=url",
                Operation::ListObjects,
            ),
            (
                Method::GET,
                "/b-b",
                "list-type=2&start-after=a&fetch-owner=true",
                Operation::ListObjectsV2,
            ),
            (Method::GET, "/b-b", "location", Operation::GetBucketLocation),
            (Method::GET, "/b-b", "location=", Operation::GetBucketLocation),
            (
                Method::GET,
                "/b-b",
                "uploads&prefix=p",
                Operation::ListMultipartUploads,
            ),
            (Method::HEAD, "/b-b", "", Operation::HeadBucket),
            (Method::PUT, "/b-b", "", Operation::CreateBucket),
            (Method::DELETE, "/b-b", "", Operation::DeleteBucket),
            (Method::POST, "/b-b", "delete", Operation::DeleteObjects),
            (Method::GET, "/b-b/k", "", Operation::GetObject),
            (
                Method::GET,
                "/b-b/k",
                "x-id=GetObject&partNumber=1&response-expires=x",
                Operation::GetObject,
            ),
            (Method::HEAD, "/b-b/k", "partNumber=1", Operation::HeadObject),
            (Method::PUT, "/b-b/k", "x-id=PutObject", Operation::PutObject),
            (
                Method::PUT,
                "/b-b/k",
                "partNumber=1&uploadId=u",
                Operation::UploadPart,
            ),
            (Method::PUT, "/b-b/k", "uploadId=u", Operation::UploadPart),
            (Method::PUT, "/b-b/k", "partNumber=1", Operation::UploadPart),
            (
                Method::GET,
                "/b-b/k",
                "uploadId=u&max-parts=1",
                Operation::ListParts,
            ),
            (
                Method::POST,
                "/b-b/k",
                "uploads",
                Operation::CreateMultipartUpload,
            ),
            (
                Method::POST,
                "/b-b/k",
                "uploadId=u",
                Operation::CompleteMultipartUpload,
            ),
            (
                Method::DELETE,
                "/b-b/k",
                "uploadId=u",
                Operation::AbortMultipartUpload,
            ),
            (Method::DELETE, "/b-b/k", "", Operation::DeleteObject),
        ];
        for (method, path, query, operation) in cases {
            assert_eq!(
                ask(&method, path, query),
                Ok(operation),
                "{method} {path}?{query}"
            );
        }
    }

    #[test]
    fn a_feature_never_falls_back_to_the_plain_operation() {
        let selectors = TABLE.iter().flat_map(|row| row.selectors);
        for &name in selectors.chain(FEATURES).chain(&["uploadid", "VersionID"]) {
            for method in &METHODS[..5] {
                for (path, level) in [("/b-b", Level::Bucket), ("/b-b/k", Level::Object)] {
                    let row = TABLE.iter().find(|row| {
                        let reads = row.selectors.contains(&name)
                            || row.selectors.is_empty() && row.parameters.contains(&name);
                        row.method == method && row.level == level && reads
                    });
                    let expected = row.map(|row| row.operation).ok_or(ErrorCode::NotImplemented);
                    for query in [name.to_owned(), format!("{name}=x")] {
                        assert_eq!(ask(method, path, &query), expected, "{method} {path}?{query}");
                    }
                }
            }
        }
    }

    #[test]
    fn a_method_that_fits_nothing_is_not_allowed() {
        for (method, path) in [
            (Method::PUT, "/"),
            (Method::POST, "/"),
            (Method::DELETE, "/"),
            (Method::HEAD, "/"),
            (Method::PATCH, "/b-b"),
            (Method::PATCH, "/b-b/k"),
            (Method::POST, "/b-b/k"),
            (Method::TRACE, "/b-b/k"),
        ] {
            assert_eq!(
                ask(&method, path, ""),
                Err(ErrorCode::MethodNotAllowed),
                "{method} {path}"
            );
        }
    }

    proptest! {
        #[test]
        fn an_unknown_parameter_is_ignored_unless_it_could_be_a_new_sub_resource(
            method in 0..5_usize, name in "[a-wA-Z][a-zA-Z-]{0,15}", path in "/b-b(/k)?",
        ) {
            let method = &METHODS[method];
            prop_assume!(!names_feature(&name) && method != Method::POST);
            let plain = ask(method, &path, "");
            prop_assert_eq!(ask(method, &path, &format!("{name}=value")), plain);
            prop_assert_eq!(ask(method, &path, &format!("x-y{name}")), plain);
            let expected = if method.is_safe() { plain } else { Err(ErrorCode::NotImplemented) };
            prop_assert_eq!(ask(method, &path, &name), expected);
        }
    }
}
