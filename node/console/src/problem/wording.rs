//! Error messages in the terms of the console instead of those of the S3 protocol.

use api_s3::documents::Denial;
use api_s3::port::Error;
use http::StatusCode;

use super::Problem;

pub(crate) const DENIED: &str = "Your permissions or the bucket's policy do not allow this.";

/// The heading of an error page.
pub(crate) fn title(status: StatusCode) -> &'static str {
    match status {
        StatusCode::FORBIDDEN => "You do not have access",
        StatusCode::NOT_FOUND => "Not found",
        StatusCode::BAD_REQUEST => "This link is not valid",
        StatusCode::TOO_MANY_REQUESTS => "A limit is reached",
        StatusCode::SERVICE_UNAVAILABLE => "Try again in a moment",
        _ => "This page cannot be shown",
    }
}

/// Whether Object Lock caused the error. S3 has no error code of its own for that.
pub(crate) fn is_locked(error: &Error) -> bool {
    Denial::of(error) == Some(Denial::ObjectLock)
}

/// The cause and remedy of a request that conflicts with the state of a bucket, an object or the cluster.
pub(crate) fn conflict(error: &Error) -> String {
    let message = match error {
        Error::BucketAlreadyExists => "Another user has a bucket of this name. Choose another name.",
        Error::BucketAlreadyOwnedByYou => "You already have a bucket of this name.",
        Error::ReservedBucketName => {
            "This name is reserved for the path of the console or of the metrics. Choose another name."
        }
        Error::NoSuchUpload => "This upload has completed or was aborted.",
        Error::TooManyBuckets => "You have reached the limit on buckets. Delete one first.",
        Error::BucketNotEmpty => {
            "The bucket is not empty; old versions count too. Empty it on its Properties page first."
        }
        Error::QuotaExceeded => {
            "The storage quota is used up. Delete objects, old versions or incomplete uploads, or ask an operator for more."
        }
        Error::BudgetSpent => {
            "The monthly budget for reading this object is spent. An operator can raise it."
        }
        Error::ReadOnly => "The cluster is read-only until an operator allows writes again.",
        Error::IsDeleteMarker { .. } => {
            "This version records a deletion and has no content. Open an older one."
        }
        Error::InvalidVersion(_) => "This link names no valid version. Open the object from its folder.",
        Error::PreconditionFailed(_) | Error::ConditionalConflict | Error::OperationAborted => {
            "Another request changed this in the meantime. Reload the page and try again."
        }
        Error::CopySource(cause) => {
            return format!(
                "The original cannot be read. {}",
                Problem::from(Error::clone(cause)).message
            );
        }
        _ if is_locked(error) => {
            "Object Lock protects this version. Its page shows the retention or legal hold. To shorten or remove a \
             governance retention, choose to override it under “Edit retention”."
        }
        other => return other.to_string(),
    };
    message.to_owned()
}

/// Makes a plain denial name what the user tried to do.
pub(crate) fn name_attempt(action: &str, problem: Problem) -> Problem {
    let attempt = match action {
        _ if !problem.is_plain_denial => return problem,
        "delete" => "delete this object",
        "delete-folder" | "delete-selected" => "list the objects to delete",
        "undelete" | "restore" => "restore this object",
        "copy" | "copy-selected" => "copy this to that destination",
        "move" | "move-selected" => "move this to that destination",
        "abort-upload" => "abort this upload",
        "share-link" => "share this object",
        "object-tags" => "change this object's tags",
        "retention" => "set this retention",
        "legal-hold" => "change this object's legal hold",
        "versioning" => "change this bucket's versioning",
        _ => return problem,
    };
    Problem::new(
        problem.status,
        format!("You may not {attempt}. Ask the bucket's owner or an operator for access."),
    )
}

#[cfg(test)]
mod tests {
    use super::{Error, Problem, name_attempt};

    #[test]
    fn only_a_denial_names_the_attempt() {
        let denied = name_attempt("delete", Error::AccessDenied.into());
        assert!(denied.message.starts_with("You may not delete this object."));
        let missing = name_attempt("delete", Error::NoSuchBucket.into());
        assert_eq!(missing.message, "This bucket does not exist.");
    }

    #[test]
    fn a_copy_names_the_fault_of_its_source() {
        let problem = Problem::from(Error::CopySource(Box::new(Error::NoSuchVersion)));
        assert_eq!(
            problem.message,
            "The original cannot be read. This object does not exist."
        );
    }
}
